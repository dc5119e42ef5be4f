package broker

import (
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// groupQuery says which groups are collected.
type groupQuery struct {
	names       []string // empty: any name
	withMembers bool     // only groups with members
	partitions  bool     // partitions count towards the limits, and not only topics
	leastCost   int      // what a group without offsets counts towards the limits
	choice      observe.Choice
}

// everyGroup returns a query in which idle groups get all the room that active ones leave. Groups
// without offsets cost nothing, so they displace no lag.
func everyGroup(names []string, partitions bool, most int) *groupQuery {
	return &groupQuery{names: names, partitions: partitions, choice: observe.Choice{Most: most, MostIdle: most}}
}

// collect ranks the groups of all shards first, and then reads the offsets of only the chosen ones.
func (gl *groupLags) collect(ctx context.Context, q *groupQuery) (l GroupList) {
	running := gl.groups.Running()
	slices.Sort(running)
	failed := func(code wire.Code) bool {
		if code != wire.None && code != wire.NotCoordinator { // another broker has the groups
			l.Silent++
		}
		return code != wire.None
	}
	// The shards are ranked in turn, so that later ones can pass over most of their idle groups. A
	// silent shard leaves time for the others, and for reading the offsets.
	rankedBy := time.Now().Add(timeLeft(ctx) * 2 / 3)
	named := gl.byShard(q.names)
	for i, shard := range running {
		v := &groupSurvey{query: q, shard: shard, leastRank: q.choice.LeastRank, names: named[shard]}
		if len(q.names) > 0 && len(v.names) == 0 {
			continue
		}
		patience := time.Until(rankedBy) / time.Duration(min(len(running)-i, 2))
		if patience <= 0 {
			l.Silent++
			continue
		}
		one, cancel := context.WithTimeout(ctx, patience)
		if !failed(gl.submit(shard, v.step, true)(one)) {
			v.addTo(&l, &q.choice)
		}
		cancel()
	}
	chosen := map[int32][]observe.Candidate{}
	for _, c := range q.choice.Finish() {
		chosen[c.Shard] = append(chosen[c.Shard], c)
	}
	l.Omitted = q.choice.OmittedActive + q.choice.OmittedIdle
	l.Exceeded = l.Omitted > 0
	read := make([][]GroupStats, len(chosen))
	var waits []func(context.Context) wire.Code
	for shard, rest := range chosen {
		into := &read[len(waits)]
		waits = append(waits, gl.submit(shard, func(s *group.Shard, _ int64) (more bool) {
			if is, exists := s.Lookup(rest[0].Name); exists {
				*into = append(*into, readGroup(s, is, rest[0]))
			}
			rest = rest[1:]
			return len(rest) > 0
		}, false))
	}
	for i, wait := range waits {
		if !failed(wait(ctx)) {
			l.Groups = append(l.Groups, read[i]...)
		}
	}
	slices.SortFunc(l.Groups, func(a, b GroupStats) int { return strings.Compare(a.Name, b.Name) })
	gl.findProgress(ctx, l.Groups)
	gl.setLags(l.Groups)
	return l
}

func timeLeft(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return time.Until(deadline)
	}
	return groupPatience
}

// byShard returns distinct names by their partition of __consumer_offsets.
func (gl *groupLags) byShard(names []string) map[int32][]string {
	named := map[int32][]string{}
	if t := gl.image().TopicByName(meta.OffsetsTopic); t != nil {
		for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
			shard := coord.Partition(name, int32(len(t.Partitions)))
			named[shard] = append(named[shard], name)
		}
	}
	return named
}

// submit runs steps on the goroutine of a shard. If wait returns an error, the steps may still run,
// so the caller must not read their results. With early, wait returns after the last step. Otherwise
// it also waits until the state that the steps have seen is committed, which may take several fsyncs.
func (gl *groupLags) submit(shard int32, step func(*group.Shard, int64) (more bool), early bool) (wait func(context.Context) wire.Code) {
	result := make(chan wire.Code, 2) // an early result, and the response
	gl.groups.SubmitTo(shard, coord.NewSteppedTask(0, func(s *group.Shard, now int64) bool {
		more := step(s, now)
		if early && !more {
			result <- wire.None
		}
		return more
	}, func(code wire.Code) { result <- code }))
	return func(ctx context.Context) wire.Code {
		select {
		case code := <-result:
			return code
		case <-ctx.Done():
		}
		if len(result) > 0 {
			return <-result
		}
		return wire.RequestTimedOut
	}
}

// groupSurvey counts and ranks the groups of one shard.
type groupSurvey struct {
	query     *groupQuery
	shard     int32
	leastRank int64    // see observe.Choice
	names     []string // named groups that are not visited yet
	from      string   // for Shard.ActivityFrom

	candidates       []observe.Candidate
	counts           groupCounts
	leftOut, omitted int
}

// step visits a few groups. It runs on the goroutine of the shard.
func (v *groupSurvey) step(s *group.Shard, now int64) (more bool) {
	if len(v.names) > 0 {
		if is, exists := s.Lookup(v.names[0]); exists && (!v.query.withMembers || s.Members(is.Group) > 0) {
			v.visit(is, s.Activity(now, is.Group))
		}
		v.names = v.names[1:]
		return len(v.names) > 0
	}
	least := v.leastRank
	if v.query.withMembers {
		least = math.MaxInt64
	}
	v.from = s.ActivityFrom(now, least, v.from, func(is group.Listing, a group.Activity) {
		if !v.query.withMembers || (a.Active && s.Members(is.Group) > 0) {
			v.visit(is, a)
		}
	})
	return v.from != ""
}

func (v *groupSurvey) visit(is group.Listing, a group.Activity) {
	v.counts[is.Kind][is.State]++
	switch {
	case is.Group == "" || len(is.Group) > longestGroup || a.Partitions > offsetsOfGroup:
		v.leftOut++
	case !a.Active && a.Rank < v.leastRank:
		v.omitted++
	default:
		c := observe.Candidate{Name: is.Group, Shard: v.shard, Active: a.Active, Rank: a.Rank, Cost: max(a.Topics, v.query.leastCost)}
		if v.query.partitions {
			c.Cost += a.Partitions
		}
		v.candidates = append(v.candidates, c)
	}
}

func (v *groupSurvey) addTo(l *GroupList, choice *observe.Choice) {
	l.LeftOut += v.leftOut
	choice.OmittedIdle += v.omitted
	for kind := range v.counts {
		for state, n := range v.counts[kind] {
			l.counts[kind][state] += n
		}
	}
	for _, c := range v.candidates {
		choice.Add(c)
	}
}

// readGroup returns a group with its offsets. It runs on the goroutine of the shard.
func readGroup(s *group.Shard, is group.Listing, c observe.Candidate) GroupStats {
	g := GroupStats{Name: is.Group, State: is.State.String(), Members: s.Members(is.Group), Active: c.Active, Rank: c.Rank}
	places := map[string]int{}
	add := func(topic string, partition int32, offset int64) {
		place, ok := places[topic]
		if !ok {
			place = len(g.Topics)
			places[topic] = place
			g.Topics = append(g.Topics, GroupTopicStats{Topic: topic, Sum: OffsetStats{Partition: -1, Lag: -1}})
		}
		t := &g.Topics[place]
		t.Partitions = append(t.Partitions, OffsetStats{partition, offset, -1})
	}
	s.EachOffset(is.Group, func(topic string, partition int32, offset int64) bool {
		if offset >= 0 { // consumers treat a negative offset as none
			add(topic, partition, offset)
		}
		return true
	})
	s.SharePartitions(is.Group, func(t *meta.Topic, partitions []int32) {
		for _, partition := range partitions {
			add(t.Name, partition, share.NoOffset)
			g.shared = true
		}
	})
	return g
}
