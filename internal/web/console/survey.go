package console

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
)

// partitionCard is a partition as the page gets it.
type partitionCard struct {
	Index    int32   `json:"index"`
	Leader   int32   `json:"leader"` // -1 without one
	Replicas []int32 `json:"replicas"`
	ISR      []int32 `json:"isr"`
	Adding   []int32 `json:"adding,omitempty"` // the new replicas of a move
}

func cardOf(p client.PartitionState) partitionCard {
	return partitionCard{p.Partition, p.Leader, p.Replicas, client.EmptyIfNil(p.ISR), p.Adding()}
}

// withMoves returns a func that makes the state of a partition, with its move if that adds
// replicas. The func asks a broker for the moves when it first meets a replica that is not in
// sync. A user who may not list them gets none.
func (c *call) withMoves(ctx context.Context, from kmsg.Requestor) func(topic string, partition, leader int32, replicas, inSync []int32) client.PartitionState {
	list := sync.OnceValue(func() map[client.PartitionName]client.Move {
		moves, _ := client.Moves(ctx, from) // after an error the list is empty
		return moves
	})
	return func(topic string, partition, leader int32, replicas, inSync []int32) client.PartitionState {
		p := client.PartitionState{PartitionName: client.PartitionName{Topic: topic, Partition: partition}, Leader: leader, Replicas: replicas, ISR: inSync}
		if len(inSync) != len(replicas) && len(list()[p.PartitionName].Adding) > 0 {
			p.Move = new(list()[p.PartitionName])
		}
		return p
	}
}

// topicState is a topic in the metadata.
type topicState struct {
	name       string
	internal   bool
	partitions []client.PartitionState // partitions in order
}

// ownBroker returns this node. The console prefers it, because another one may be paused.
func (c *call) ownBroker() kmsg.Requestor { return client.Retrying(c.cluster.Raw.SeedBrokers()[0]) }

// metadataFrom returns the topics that the user may describe, sorted by name.
func (c *call) metadataFrom(ctx context.Context, from kmsg.Requestor) ([]topicState, error) {
	response, err := from.Request(ctx, kmsg.NewPtrMetadataRequest())
	if err != nil {
		return nil, err
	}
	var all []topicState
	stateOf := c.withMoves(ctx, from)
	for _, t := range response.(*kmsg.MetadataResponse).Topics {
		if t.Topic == nil || len(t.Partitions) == 0 {
			continue
		}
		topic := topicState{name: *t.Topic, internal: t.IsInternal}
		for _, p := range t.Partitions {
			topic.partitions = append(topic.partitions, stateOf(topic.name, p.Partition, p.Leader, p.Replicas, p.ISR))
		}
		slices.SortFunc(topic.partitions, func(a, b client.PartitionState) int { return cmp.Compare(a.Partition, b.Partition) })
		all = append(all, topic)
	}
	slices.SortFunc(all, func(a, b topicState) int { return strings.Compare(a.name, b.name) })
	return all, nil
}

// Rates are measured between two reports of a session, if their distance is within these limits.
const (
	shortestInterval = 700 * time.Millisecond
	longestInterval  = 30 * time.Second
)

// traffic returns a report with the lags of groups, and the current rates. Rates.Nodes is nil
// while they are unknown. The caller must change neither.
func (c *call) traffic() (*observe.Report, observe.Rates) {
	report := c.observe(observe.Query{Nodes: true, Topics: true, Clients: true, Groups: true, SkipIdle: true, Ages: true, Buckets: true})
	s := c.session
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case c.ctx.Err() != nil: // the report is incomplete
	case s.earlier == nil || report.At.Sub(s.earlier.At) > longestInterval:
		s.earlier, s.rates = report, observe.Rates{}
	case report.At.Sub(s.earlier.At) >= shortestInterval:
		s.earlier, s.rates = report, observe.Between(s.earlier, report)
	}
	return report, s.rates
}

// earlierReport returns a recent result of traffic, or an empty report.
func (c *call) earlierReport() *observe.Report {
	c.session.mu.Lock()
	defer c.session.mu.Unlock()
	return cmp.Or(c.session.earlier, new(observe.Report))
}

// gapsOf returns the reason why the numbers of a report are incomplete, or nil.
func gapsOf(report *observe.Report) *problem {
	gaps := *report
	gaps.Restricted = false // the user sees all that it may see
	notes := client.ReportGaps(&gaps)
	if len(notes) == 0 {
		return nil
	}
	return &problem{Code: "incomplete", Message: "The numbers are incomplete: " + strings.Join(notes, "; ") + "."}
}

// progress is the lag of a group, in numbers and in words.
type progress struct {
	observe.Progress
	Verdict string `json:"verdict"`
}

func progressOf(p observe.Progress) *progress { return &progress{p, p.Verdict()} }

// progressIn returns the progress of a group, or nil if the report has no offset of it.
func progressIn(report *observe.Report, group string) *progress {
	if g := groupIn(report, group); g != nil && len(g.Topics) > 0 {
		return progressOf(g.Progress())
	}
	return nil
}

// groupIn returns a group of a report, or nil.
func groupIn(report *observe.Report, name string) *observe.Group {
	i, ok := slices.BinarySearchFunc(report.Groups, name, func(g observe.Group, name string) int { return strings.Compare(g.Name, name) })
	if !ok {
		return nil
	}
	return &report.Groups[i]
}

// firstOf returns at most n items, and the number of the others.
func firstOf[T any](all []T, n int) (some []T, more int) {
	n = min(n, len(all))
	return append([]T{}, all[:n]...), len(all) - n
}
