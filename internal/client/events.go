package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/observe"
)

// Events returns the events of all nodes that match a filter. A broker of an earlier release drops
// the events of the others, so the observer tries the brokers until one knows them.
func (o *Observer) Events(ctx context.Context, f events.Filter) (*observe.Events, error) {
	defer func() { o.avoided = nil }()
	for {
		report, err := o.Ask(ctx, observe.Query{Events: &f})
		switch {
		case errors.Is(err, ErrNoReports) && o.avoided != nil:
			o.unsupported = false // they know other reports
			return nil, NewError(NoReports, "unsupported", "%s", unableToReport(o.avoided))
		case err != nil:
			return nil, err
		case report.Events != nil:
			return report.Events, nil
		}
		o.avoided = append(o.avoided, o.node)
		o.Close()
	}
}

// An EventFeed returns the events of a filter, and then those that are new or have occurred again.
type EventFeed struct {
	observer *Observer
	filter   events.Filter
	began    time.Time
	covered  time.Time         // start of the last query that all nodes have responded to; zero: none
	seen     map[eventID]int64 // counts of the events that were returned
}

type eventID struct {
	node         int32
	sequence, at int64 // the time tells the starts of a node apart
}

// feedOverlap is the time by which the queries of a feed overlap. It exceeds the time between an
// event and its arrival in the list of its node, plus that of a query.
const feedOverlap = 30 * time.Second

// EventFeed returns a feed that has asked nothing yet.
func (o *Observer) EventFeed(f events.Filter) *EventFeed {
	return &EventFeed{observer: o, filter: f, began: time.Now(), seen: map[eventID]int64{}}
}

// Next asks the nodes. The list of its result lacks the events that an earlier call has returned
// with the same count.
func (f *EventFeed) Next(ctx context.Context) (*observe.Events, error) {
	filter, now := f.filter, time.Now()
	if filter.Since > 0 {
		filter.Since = max(filter.Since, filter.Since+now.Sub(f.began)) // the sum may overflow
	}
	if recent := now.Sub(f.covered) + feedOverlap; !f.covered.IsZero() && (filter.Since == 0 || recent < filter.Since) {
		filter.Since = recent
	}
	got, err := f.observer.Events(ctx, filter)
	if err != nil {
		return nil, err
	}
	if len(got.Silent) == 0 {
		f.covered = now
	}
	before := f.seen
	f.seen = make(map[eventID]int64, len(got.List))
	for id, count := range before {
		if slices.Contains(got.Silent, id.node) {
			f.seen[id] = count
		}
	}
	got.List = slices.DeleteFunc(got.List, func(e events.Event) bool {
		id := eventID{e.Node, e.Sequence, e.At.UnixNano()}
		f.seen[id] = e.Count
		return e.Count <= before[id]
	})
	return got, nil
}

func unableToReport(nodes []int32) string {
	if len(nodes) == 1 {
		return "node " + text.Ranges(nodes) + " cannot report events, because it runs a release before 0.10.0"
	}
	return "nodes " + text.JoinNumbers(slices.Sorted(slices.Values(nodes))) + " cannot report events, because they run a release before 0.10.0"
}

// EventGaps returns a sentence for each reason why nodes are missing in a list of events.
func EventGaps(e *observe.Events) (notes []string) {
	switch {
	case len(e.Silent) == 1:
		notes = append(notes, "node "+text.Ranges(e.Silent)+" is down or does not respond")
	case len(e.Silent) > 1:
		notes = append(notes, "nodes "+text.JoinNumbers(e.Silent)+" are down or do not respond")
	}
	if len(e.Unable) > 0 {
		notes = append(notes, unableToReport(e.Unable))
	}
	return notes
}
