package format

import (
	"regexp"
	"strings"
	"sync"
)

// timestampParts matches the date, the hour and minute, the seconds, and the parts of the zone.
var timestampParts = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(\d{4}-\d\d-\d\d)[Tt ](\d\d:\d\d)(:\d\d(?:[.,]\d+)?)?(?: ?([Zz]|UTC|GMT)| ?([+-]\d\d)(?::?(\d\d))?)?$`)
})

// StandardTimestamp rewrites a timestamp as databases and logs print it, such as 2026-01-31 19:30:00+00,
// to the form of RFC 3339. It adds no zone, and returns any other text unchanged.
func StandardTimestamp(text string) string {
	parts := timestampParts().FindStringSubmatch(text)
	if parts == nil {
		return text
	}
	seconds, zone := strings.Replace(parts[3], ",", ".", 1), ""
	if seconds == "" {
		seconds = ":00"
	}
	switch {
	case parts[4] != "":
		zone = "Z"
	case parts[6] != "":
		zone = parts[5] + ":" + parts[6]
	case parts[5] != "":
		zone = parts[5] + ":00"
	}
	return parts[1] + "T" + parts[2] + seconds + zone
}
