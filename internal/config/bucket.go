package config

import (
	"fmt"
	"strings"
)

const (
	// Bucket is the setting with the URL of the bucket.
	Bucket         = "millrace.bucket"
	tieringEnabled = "remote.log.storage.system.enable"
)

func (st *state) hasBucket() bool {
	return st.set[Bucket].text != "" || strings.EqualFold(st.adopted[tieringEnabled], "true")
}

// bucket makes Kafka's switch for tiered storage agree with millrace.bucket.
func (l *loader) bucket(st *state, get func(string) string) {
	_, isSet := l.set[tieringEnabled]
	switch has, enabled := get(Bucket) != "", strings.EqualFold(get(tieringEnabled), "true"); {
	case has && !isSet:
		l.set[tieringEnabled] = value{"true", l.set[Bucket].where, l.set[Bucket].source}
	case has && !enabled:
		l.fail(tieringEnabled, "it is false, but %s is set: remove one of the two", Bucket)
	case !has && enabled && st.controllerOnly: // the brokers have the bucket
	case !has && enabled:
		l.fail(tieringEnabled, "tiered storage needs a bucket: set %s=s3://name/prefix; Kafka's plug-ins and their buckets cannot be used", Bucket)
	case !has:
		for _, name := range []string{"cache.bytes", "checksum", "credentials", "delete.delay.ms", "endpoint", "region"} {
			if v := l.set[Bucket+"."+name]; v.text != "" {
				l.warn("%s: %s.%s: it has no effect without %s", v.where, Bucket, name, Bucket)
			}
		}
	}
}

// settleTiering replaces the special values of a tiered topic by the limits for which they stand.
// It returns Kafka's message for the first mistake, and leaves settings with which no record is
// deleted early. set has the topic's own settings.
func (t *TopicConfig) settleTiering(set map[string]string, hasBucket bool) error {
	if !t.Tiered {
		return nil
	}
	var mistakes []string
	if !hasBucket {
		mistakes = append(mistakes, "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.")
	}
	if t.CleanupCompact {
		mistakes = append(mistakes, "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list.")
		t.CleanupCompact = false
	}
	settle := func(unit string, total int64, local, lag *int64) {
		found := settleLimits(unit, total, local, lag, t.CopyDisabled)
		// A topic is not refused for a conflict that comes only from the broker's defaults.
		if t.CopyDisabled || set["retention."+unit]+set["local.retention."+unit]+set["remote.copy.lag."+unit] != "" {
			mistakes = append(mistakes, found...)
		}
	}
	settle("bytes", t.RetentionBytes, &t.LocalRetentionBytes, &t.CopyLagBytes)
	settle("ms", t.RetentionMs, &t.LocalRetentionMs, &t.CopyLagMs)
	if len(mistakes) > 0 {
		return refused(mistakes[0])
	}
	return nil
}

// settleLimits does that for the settings that end with one unit.
func settleLimits(unit string, total int64, local, lag *int64, copyDisabled bool) (mistakes []string) {
	invalid := func(name string, value int64, format string, args ...any) {
		mistakes = append(mistakes, fmt.Sprintf("Invalid value %d for configuration %s.%s: %s", value, name, unit, fmt.Sprintf(format, args...)))
	}
	total = max(total, -1)
	switch {
	case *local == -2:
	case total >= 0 && *local == -1:
		invalid("local.retention", *local, "Value must not be -1 as retention.%s value is set as %d.", unit, total)
	case total >= 0 && *local > total:
		invalid("local.retention", *local, "Value must not be more than retention.%s property value: %d", unit, total)
	case copyDisabled && *local != total:
		mistakes = append(mistakes, fmt.Sprintf("When `remote.log.copy.disable` is set to true, the `local.retention.%s` and `retention.%s` must be set to "+
			"the identical value because there will be no more logs copied to the remote storage.", unit, unit))
	}
	if *local == -2 || len(mistakes) > 0 {
		*local = total
	}
	if *local >= 0 && *lag > *local {
		invalid("remote.copy.lag", *lag, "Value must not exceed local.retention.%s (effective value: %d)", unit, *local)
		*lag = -1
	}
	if *lag == -1 {
		*lag = *local
	}
	return mistakes
}
