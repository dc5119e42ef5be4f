package cli

import (
	"time"

	"github.com/millrace/millrace/internal/base/notation"
	"github.com/millrace/millrace/internal/client"
)

// PositionHelp describes a position in the help of all commands that take one.
const PositionHelp = `start (earliest), end (latest), an offset, -N (N offsets before the end), or @TIME. TIME is
` + notation.MomentHelp

// AnnounceTime prints the time of a position, if the command changes data. It warns about a time in
// the future: no record is so new, so the position is the end of every partition.
func AnnounceTime(p client.Position, now time.Time, changes bool) {
	at, isTime := p.Time()
	if !isTime {
		return
	}
	shown, distance := at.UTC().Format("2006-01-02T15:04:05Z"), at.Sub(now).Abs().Round(time.Second).String()
	if _, offset := at.Zone(); offset != 0 {
		// The local time helps if the user did not expect UTC.
		shown += at.Format(" (15:04 MST)")
	}
	if days := int(at.Sub(now).Abs().Hours() / 24); days > 1 {
		distance = Counted(days, "day")
	}
	switch {
	case at.After(now.Add(time.Minute)): // the clocks of two machines may differ
		Tell("note: %s is in the future (in %s), so it means the end of every partition", shown, distance)
	case changes:
		Tell("TIME is %s, %s ago", shown, distance)
	}
}
