package broker

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/node/observe"
)

// The coordinator of a group samples its lag, so that rates are known when somebody asks for them.

const (
	// reportedOffsets limits the topics and partitions of all groups in the report of a node.
	reportedOffsets = 500_000
	// idleOffsets is the part of reportedOffsets for groups that are not active, if a query has
	// SkipIdle. It keeps the cost of reports and samples independent of the number of abandoned groups.
	idleOffsets = 20_000
	// omittedPerOffset is the number of groups that can be ranked in the time for sampling one offset.
	omittedPerOffset = 5
	// offsetsPerSample is the number of offsets for each observe.SampleEvery between two samples. A
	// node with more of them samples less often, so that its share of the CPU time does not grow.
	offsetsPerSample = 5000
)

// sample adds a sample to the history of the groups of a report, and returns the time until the next
// one. It also passes the groups to sampled.
func (gl *groupLags) sample(ctx context.Context, sampled func([]observe.Group)) time.Duration {
	if len(gl.groups.Running()) == 0 {
		return observe.SampleEvery
	}
	list, groups := gl.collectRates(ctx, reportedGroups(&observe.Query{SkipIdle: true}), 0)
	sampled(groups)
	offsets := list.Omitted / omittedPerOffset
	for _, g := range groups {
		for _, t := range g.Topics {
			offsets += len(t.Partitions)
		}
	}
	return observe.SampleEvery * time.Duration(1+offsets/offsetsPerSample)
}

// withRates returns the groups that this broker coordinates, also with their rates. With names, it
// returns only those groups. The list has all partitions, which count towards most only if partitions
// is set.
func (gl *groupLags) withRates(ctx context.Context, names []string, partitions bool, most int, history time.Duration) (GroupList, []observe.Group) {
	return gl.collectRates(ctx, everyGroup(names, partitions, most), history)
}

func (gl *groupLags) collectRates(ctx context.Context, q *groupQuery, history time.Duration) (list GroupList, groups []observe.Group) {
	gl.throttle.Run(func() {
		ctx, done := context.WithTimeout(ctx, groupPatience)
		defer done()
		began := time.Now()
		list = gl.collect(ctx, q)
		groups = gl.observed(&list)
		gl.history.Update(groups, began, time.Now(), history)
	})
	return list, groups
}

// observed returns the groups of a list in the form of a report, in the same order.
func (gl *groupLags) observed(list *GroupList) []observe.Group {
	groups := make([]observe.Group, len(list.Groups))
	for i, g := range list.Groups {
		groups[i] = observe.Group{Name: g.Name, State: g.State, Members: g.Members}
		for _, t := range g.Topics {
			topic := observe.GroupTopic{Topic: t.Topic, Partitions: make([]observe.Committed, 0, len(t.Partitions))}
			for _, p := range t.Partitions {
				c := observe.Committed{Partition: p.Partition, Offset: p.Offset, Lag: p.Lag, Done: t.done[p.Partition]}
				if end, ok := t.endsBelowCommit[p.Partition]; ok {
					c.Offset = end // the offsets beyond it are neither written nor read records
				}
				if p.Lag != 0 {
					c.Age = -1
				}
				if p.Lag >= 0 || t.Sum.Lag < 0 { // as in the sum, a partition without a leader is ignored
					topic.Partitions = append(topic.Partitions, c)
				}
			}
			if gl.image().TopicByName(t.Topic) != nil {
				groups[i].Topics = append(groups[i].Topics, topic)
			}
		}
	}
	return groups
}

// reportedGroups returns the query for the groups of a report.
func reportedGroups(asked *observe.Query) *groupQuery {
	q := &groupQuery{names: asked.GroupNames, withMembers: asked.WithMembers, partitions: true, leastCost: 1}
	q.choice.Most, q.choice.MostIdle = reportedOffsets, reportedOffsets
	if asked.SkipIdle {
		q.choice.MostIdle = idleOffsets
	}
	return q
}

// report is reporter.Options.Groups.
func (gl *groupLags) report(ctx context.Context, q *observe.Query, r *observe.Report) {
	var history time.Duration
	if q.History {
		history = q.Since
	}
	wanted := reportedGroups(q)
	list, groups := gl.collectRates(ctx, wanted, history)
	r.Groups, r.IdleGroups = groups, wanted.choice.OmittedIdle
	r.GroupsMissing = wanted.choice.OmittedActive > 0 || list.Silent > 0
}

// GroupsInTime returns the result of ListGroups, and the same groups with their rates. SetAges
// completes them.
func (v View) GroupsInTime(partitions bool, most int) (GroupList, []observe.Group) {
	list, groups := v.n.lags.withRates(context.Background(), nil, partitions, most, 0)
	if !partitions {
		list.dropPartitions()
	}
	return list, groups
}

// SetAges sets the ages of the oldest unread records. The leaders read them from their logs. The
// call waits for them for at most a second.
func (v View) SetAges(groups []observe.Group) { v.n.reporter.SetAges(groups) }
