package groupinfo

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
)

// Progress is the lag of a group in time. Unknown values are null.
type Progress struct {
	AgeMs        *int64   `json:"age_ms"`         // age of the oldest unread record
	In           *float64 `json:"in_per_second"`  // records written to the partitions of the group
	Out          *float64 `json:"out_per_second"` // records committed
	Trend        *string  `json:"trend"`
	CaughtUpInMs *int64   `json:"caught_up_in_ms"`
	// WithoutCommit counts the records in assigned partitions without a committed offset. They are
	// not part of the lag, because auto.offset.reset of the consumers decides whether they are
	// read.
	WithoutCommit int64            `json:"records_without_commit"`
	Known         observe.Progress `json:"-"`
}

// Timer finds the lag of groups in time. A broker of Millrace knows ages and rates. For other
// brokers the timer measures the rates between its calls.
type Timer struct {
	cl       *client.Cluster
	observer *client.Observer
	lags     observe.Lags
}

// NewTimer returns a timer, which the caller closes.
func NewTimer(cl *client.Cluster) *Timer { return &Timer{cl: cl, observer: cl.Observer()} }

// Close closes the connection of the timer.
func (t *Timer) Close() { t.observer.Close() }

// Add sets the Progress of groups for the partitions that they have, and the age in each partition.
// After an error the values that only the broker knows are missing.
func (t *Timer) Add(ctx context.Context, groups []Description) error {
	own := make([]observe.Group, len(groups))
	var withMembers, others []string
	for i := range groups {
		own[i] = observed(&groups[i])
		switch {
		case len(own[i].Topics) == 0:
		case len(groups[i].Members) > 0:
			withMembers = append(withMembers, groups[i].Name)
		default:
			others = append(others, groups[i].Name)
		}
	}
	now := time.Now()
	t.lags.Update(own, now, now, 0)
	reported, err := t.askAges(ctx, append(withMembers, others...))
	for i := range groups {
		groups[i].setProgress(&own[i], reported[groups[i].Name])
	}
	if errors.Is(err, client.ErrNoReports) {
		return nil
	}
	return err
}

// askAges returns the reported topics of groups. It asks in batches, because a report of all groups can
// be too large. A report that lacks a coordinator or an unfenced broker has probably waited for it.
// When such reports have together taken one timeout, the remaining batches are given up.
func (t *Timer) askAges(ctx context.Context, names []string) (map[string][]observe.GroupTopic, error) {
	reported := make(map[string][]observe.GroupTopic, len(names))
	var waited time.Duration
	err := t.cl.InBatches(ctx, names, func(batch []string) error {
		if waited >= t.cl.Timeout {
			return context.DeadlineExceeded
		}
		began := time.Now()
		report, err := t.observer.Ask(ctx, observe.Query{Groups: true, Ages: true, GroupNames: batch})
		if err != nil {
			return err
		}
		if report.GroupsMissing || slices.ContainsFunc(report.Silent, t.observer.IsListed) {
			waited += time.Since(began)
		}
		for _, g := range report.Groups {
			reported[g.Name] = g.Topics
		}
		return nil
	})
	return reported, err
}

// observed returns the partitions with a lag, in their order.
func observed(d *Description) observe.Group {
	g := observe.Group{Name: d.Name}
	for _, p := range d.Partitions {
		if p.Lag == nil || p.End == nil {
			continue
		}
		if len(g.Topics) == 0 || g.Topics[len(g.Topics)-1].Topic != p.Topic {
			g.Topics = append(g.Topics, observe.GroupTopic{Topic: p.Topic})
		}
		t := &g.Topics[len(g.Topics)-1]
		t.Partitions = append(t.Partitions,
			observe.Committed{Partition: p.Partition, Offset: *p.End - *p.Lag, Lag: *p.Lag, Age: -time.Duration(min(*p.Lag, 1))})
	}
	return g
}

// setProgress completes the result of observed with the report of the broker.
func (d *Description) setProgress(own *observe.Group, reported []observe.GroupTopic) {
	ages := client.Partitions[time.Duration]{}
	for _, t := range reported {
		for _, p := range t.Partitions {
			ages.Set(t.Topic, p.Partition, p.Age)
		}
	}
	for i := range own.Topics {
		t := &own.Topics[i]
		// The rates of the broker cover all partitions of a topic.
		if j := slices.IndexFunc(reported, func(r observe.GroupTopic) bool { return r.Topic == t.Topic }); j >= 0 &&
			len(reported[j].Partitions) == len(t.Partitions) && reported[j].Recent.Over > 0 {
			t.Recent, t.Longer = reported[j].Recent, reported[j].Longer
		}
		for j := range t.Partitions {
			p := &t.Partitions[j]
			if age, ok := ages[t.Topic][p.Partition]; ok && p.Lag > 0 {
				p.Age = age
			}
		}
	}
	d.Progress = Progress{Known: own.Progress()}
	for i := range d.Partitions {
		p := &d.Partitions[i]
		switch age, ok := ages[p.Topic][p.Partition]; {
		case p.Lag == nil && p.Committed == nil && p.End != nil:
			d.WithoutCommit += *p.End - *p.Start
		case p.Lag == nil || !ok || age < 0:
		case *p.Lag == 0:
			p.AgeMs = new(int64(0))
		default:
			p.AgeMs = new(age.Milliseconds())
		}
	}
	known := d.Known
	if known.Age >= 0 {
		d.AgeMs = new(known.Age.Milliseconds())
	}
	if known.Over > 0 {
		d.In, d.Out = &known.In, &known.Out
	}
	if known.Trend != "" {
		d.Trend = new(string(known.Trend))
	}
	if known.Trend == observe.CatchingUp {
		d.CaughtUpInMs = new(known.CaughtUpIn.Milliseconds())
	}
}
