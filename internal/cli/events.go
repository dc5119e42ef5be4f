package cli

import (
	"strings"
	"time"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/events"
)

// EventTime returns a local time, with the date unless it is today's.
func EventTime(at time.Time) string {
	at = at.Local()
	if at.Format(time.DateOnly) == time.Now().Format(time.DateOnly) {
		return at.Format(time.TimeOnly)
	}
	return at.Format(time.DateTime)
}

// EventLines returns one line for each event: its time, kind, object, client and cause. The lines
// are not wrapped, so that grep finds a whole event.
func EventLines(list []events.Event) string {
	var rows [][]string
	for i := range list {
		e := &list[i]
		var subject []string
		for _, part := range []string{e.Object.String(), eventClient(e)} {
			if part != "" {
				subject = append(subject, part+": ")
			}
		}
		sentence := strings.Join(subject, "") + e.Text()
		if e.Count > 1 {
			sentence += "; " + text.Counted(e.Count, "time") + " since " + EventTime(e.At)
		}
		rows = append(rows, []string{EventTime(e.Last), string(e.Kind), sentence})
	}
	return table(rows, 0)
}

// eventClient returns the client that a line begins with. The client of a rebalance is only its
// slowest member, which the text names at its end.
func eventClient(e *events.Event) string {
	if e.Kind == events.Rebalanced {
		return ""
	}
	c := e.Client
	if c.Principal == "" || c.Principal == "User:ANONYMOUS" {
		return c.Name()
	}
	return c.Name() + " as " + text.Printable(c.Principal)
}
