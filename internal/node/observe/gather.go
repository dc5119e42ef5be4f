package observe

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/internal/recorder"
)

// Cluster is the way to the reports of all nodes.
type Cluster struct {
	Serving   []int32 // the brokers that are asked
	Down      []int32
	Upgrading bool // Down has the other nodes, because some do not know the request
	// Controllers has the nodes with only the controller role. They are asked only for events.
	Controllers []int32
	// Ask returns the report of one node. It may return after ctx has ended.
	Ask func(ctx context.Context, node int32, q *Query) (*Report, error)
	// Leader returns the leader of a partition, or -1.
	Leader func(topic string, partition int32) int32
	// Go runs a func on a goroutine of its own.
	Go func(func())
	// Throttle limits the reports that are sorted and restricted at the same time. It may be nil.
	Throttle *Throttle
}

// A node that is paused must not delay a report for long. The coordinator of a group itself waits a
// second for the ends of partitions.
const (
	reportPatience = 2 * time.Second
	// RecordPatience is the longest wait for timestamps of records.
	RecordPatience = time.Second
)

// Gather returns the report of the cluster as a user may see it.
func (c *Cluster) Gather(ctx context.Context, q *Query, user Rights) *Report {
	all := &Report{At: time.Now(), Silent: slices.Clone(c.Down), Upgrading: c.Upgrading}
	local := *q
	local.Ages, local.Records = false, nil
	local.Buckets = q.Buckets && user.Cluster // other users cause no request to the bucket
	local.ProbeDisks = q.ProbeDisks && user.Cluster
	if q.Scrub != nil && !user.Alter {
		all.ScrubDenied, local.Scrub = true, nil
	}
	if local.Since <= 0 || local.Since > recorder.Remembered {
		local.Since = recorder.Remembered
	}
	if q.Events != nil {
		local.Events = new(*q.Events)
		local.Events.User = "" // see Events.finish
		all.Events = &Events{Silent: slices.Clone(c.Down)}
	}
	// Encoding the group names as JSON again can make the query six times as long as the client's.
	// A node closes the link on a query above MaxQuery, and the queries of other users share that
	// link. So the nodes are asked for all groups instead, and Select filters them below.
	if len(Request(&local)) > MaxQuery {
		local.GroupNames = nil
	}
	queries := map[int32][]*Query{}
	for _, node := range c.Serving {
		queries[node] = []*Query{&local}
	}
	if q.Events != nil && q.Events.NeedsControllers() {
		for _, node := range c.Controllers {
			queries[node] = []*Query{{Events: local.Events}}
		}
	}
	for _, node := range c.askAll(ctx, reportPatience, queries, all.add) {
		if slices.Contains(c.Serving, node) {
			all.Silent = append(all.Silent, node)
		}
		if all.Events != nil {
			all.Events.Silent = append(all.Events.Silent, node)
		}
	}
	all.Groups = q.Select(all.Groups)
	all.joinTelemetry()
	c.Throttle.Run(func() {
		all.sort()
		all.restrict(user)
		if all.Events != nil {
			all.Events.finish(q.Events, &user)
		}
	})
	if q.Ages {
		c.SetAges(ctx, all.Groups)
	}
	return all
}

// askAll asks the nodes at the same time, and calls take for each report that comes in time. It
// returns the nodes without a complete response.
func (c *Cluster) askAll(ctx context.Context, patience time.Duration, queries map[int32][]*Query, take func(node int32, r *Report)) (silent []int32) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	type result struct {
		node   int32
		report *Report // nil after an error
	}
	due, missing := 0, map[int32]int{}
	for node, list := range queries {
		due, missing[node] = due+len(list), len(list)
	}
	results := make(chan result, due)
	for node, list := range queries {
		c.Go(func() {
			for _, q := range list {
				report, _ := c.Ask(ctx, node, q) // the node counts as silent, whatever the reason
				results <- result{node, report}
			}
		})
	}
	for ; due > 0 && ctx.Err() == nil; due-- {
		select {
		case a := <-results:
			if a.report != nil {
				missing[a.node]--
				take(a.node, a.report)
			}
		case <-ctx.Done():
		}
	}
	for node, n := range missing {
		if n > 0 {
			silent = append(silent, node)
		}
	}
	return silent
}

func (r *Report) add(node int32, other *Report) {
	if r.Events != nil {
		r.Events.add(node, other.Events)
	}
	r.Nodes = append(r.Nodes, other.Nodes...)
	r.Topics = append(r.Topics, other.Topics...)
	r.Clients = append(r.Clients, other.Clients...)
	r.Slow = append(r.Slow, other.Slow...)
	r.Pauses = append(r.Pauses, other.Pauses...)
	r.Saturated = append(r.Saturated, other.Saturated...)
	r.Latency = append(r.Latency, other.Latency...)
	r.Groups = append(r.Groups, other.Groups...)
	r.Buckets = append(r.Buckets, other.Buckets...)
	r.TelemetryParts = append(r.TelemetryParts, other.TelemetryParts...)
	r.GroupsMissing = r.GroupsMissing || other.GroupsMissing
	r.IdleGroups += other.IdleGroups
}

// joinTelemetry replaces the parts of the nodes by the rows that are made from them.
func (r *Report) joinTelemetry() {
	var parts []diagnosis.Part
	for _, encoded := range r.TelemetryParts {
		var part diagnosis.Part
		if json.Unmarshal(encoded, &part) == nil { // otherwise the times of that node are shown as missing
			parts = append(parts, part)
		}
	}
	r.Subscribed = len(r.TelemetryParts) > 0
	r.Telemetry = diagnosis.Join(parts)
	r.TelemetryParts = nil
}

func (r *Report) sort() {
	slices.Sort(r.Silent)
	slices.SortFunc(r.Buckets, func(a, b Bucket) int { return cmp.Compare(a.Node, b.Node) })
	slices.SortFunc(r.Nodes, func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
	slices.SortFunc(r.Topics, func(a, b Topic) int { return cmp.Or(strings.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node)) })
	slices.SortFunc(r.Clients, func(a, b Client) int {
		return cmp.Or(strings.Compare(a.ID, b.ID), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Connection, b.Connection))
	})
	slices.SortStableFunc(r.Saturated, func(a, b SaturatedDisk) int { return cmp.Compare(a.Node, b.Node) })
	recorder.SortSlow(r.Slow)
	slices.SortFunc(r.Pauses, func(a, b recorder.Pause) int { return cmp.Compare(b.Length, a.Length) })
	slices.SortStableFunc(r.Latency, func(a, b recorder.Step) int { return cmp.Compare(a.At, b.At) })
	slices.SortFunc(r.Groups, func(a, b Group) int { return strings.Compare(a.Name, b.Name) })
	// Two nodes have a group for a moment while its coordinator changes.
	r.Groups = slices.CompactFunc(r.Groups, func(a, b Group) bool { return a.Name == b.Name })
}

// timestamps asks the leaders for the timestamps of records.
func (c *Cluster) timestamps(ctx context.Context, records []Record) (found []Record) {
	byLeader := map[int32][]Record{}
	for _, r := range records {
		if leader := c.Leader(r.Topic, r.Partition); slices.Contains(c.Serving, leader) {
			byLeader[leader] = append(byLeader[leader], r)
		}
	}
	queries := map[int32][]*Query{}
	for leader, list := range byLeader {
		for some := range slices.Chunk(list, MostRecords) {
			queries[leader] = append(queries[leader], &Query{Records: some})
		}
	}
	c.askAll(ctx, RecordPatience, queries, func(_ int32, r *Report) { found = append(found, r.Records...) })
	return found
}

// SetAges sets the age of the oldest unread record in each partition with a lag. The time may
// not suffice for all, so the groups with members come first.
func (c *Cluster) SetAges(ctx context.Context, groups []Group) {
	readers := map[Record][]*Committed{}
	var wanted []Record
	groups = slices.Clone(groups) // the copies share their partitions with the caller
	slices.SortStableFunc(groups, func(a, b Group) int { return min(b.Members, 1) - min(a.Members, 1) })
	for _, g := range groups {
		for _, t := range g.Topics {
			for i := range t.Partitions {
				p := &t.Partitions[i]
				at := (Record{Topic: t.Topic, Partition: p.Partition, Offset: p.Offset - p.Done})
				if p.Lag > 0 {
					if readers[at] = append(readers[at], p); len(readers[at]) == 1 {
						wanted = append(wanted, at)
					}
				}
			}
		}
	}
	now := time.Now()
	for _, r := range c.timestamps(ctx, wanted) {
		age := r.Age(now)
		r.Timestamp = 0
		for _, p := range readers[r] {
			p.Age = age
		}
	}
}

// Age returns the age of a record that was found. It is 0 without a record. It is never 0 with one,
// also if the clock of the producer is ahead.
func (r *Record) Age(now time.Time) time.Duration {
	if r.Timestamp == NoRecord {
		return 0
	}
	return time.Duration(max(now.UnixMilli()-r.Timestamp, 1)) * time.Millisecond
}
