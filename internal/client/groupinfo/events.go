package groupinfo

import (
	"context"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/events"
)

// shownEvents is the number of events at the end of a description.
const shownEvents = 5

// LastEvents returns the newest events of the groups by their names. It returns none if the brokers
// cannot report any, because the description is complete without them.
func LastEvents(ctx context.Context, cl *client.Cluster, names []string) map[string][]events.Event {
	f := events.Filter{Kinds: []string{events.OfGroups, events.OfOffsets}}
	if len(names) == 1 {
		f.Group = events.Shorten(names[0])
	}
	observer := cl.Observer()
	defer observer.Close()
	got, err := observer.Events(ctx, f)
	if err != nil {
		return nil
	}
	all := map[string][]events.Event{}
	for _, e := range got.List {
		all[e.Group] = append(all[e.Group], e)
	}
	last := map[string][]events.Event{}
	for _, name := range names {
		if list := all[events.Shorten(name)]; list != nil && name != "" {
			last[name] = list[max(len(list)-shownEvents, 0):]
		}
	}
	return last
}
