package broker

import (
	"context"
	"math"
	"time"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/internal/cluster/sharelink"
	"github.com/millrace/millrace/internal/node/logends"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/meta"
)

// OffsetStats has a committed offset of a group, or the sum of several.
type OffsetStats struct {
	Partition int32
	Offset    int64
	// Lag is the number of records from Offset to the end for consumers. It is never negative,
	// except for -1 if the end is unknown.
	Lag int64
}

// GroupTopicStats has the committed offsets of a group for one topic.
type GroupTopicStats struct {
	Topic      string
	Sum        OffsetStats
	Partitions []OffsetStats // nil if they were not requested

	endsBelowCommit map[int32]int64 // the ends of partitions whose committed offset is beyond them
	done            map[int32]int64 // finished records behind each start offset; only for a share group
}

// GroupStats has one group that this broker coordinates.
type GroupStats struct {
	Name    string
	State   string
	Members int
	Topics  []GroupTopicStats
	// LagAge is the age of the oldest log end that was used for a lag. It is 0 if all leaders have
	// responded.
	LagAge time.Duration
	// Active and Rank are those of group.Activity.
	Active bool
	Rank   int64

	shared bool // a share group with states, whose offsets the share coordinators have
}

// GroupKindStats has the counters of all consumer, all share or all streams groups of a broker.
type GroupKindStats struct {
	Kind        string
	Members     int64
	Assignments int64 // target assignments since the start
	Expired     int64 // members that were removed after a time-out, since the start
}

// MemoryStats has the bytes that are in use, and their limit.
type MemoryStats struct{ Used, Limit int }

// addStats sets the counters and the memory of groups.
func (p *groupProtocols) addStats(s *NodeStats) {
	for _, kind := range []group.Kind{group.Consumer, group.Share, group.Streams} {
		s.GroupKinds = append(s.GroupKinds, GroupKindStats{kind.String(), p.counters.Members(kind), p.counters.Assignments(kind), p.counters.Expired(kind)})
	}
	s.GroupMemory, s.OffsetMemory = MemoryStats{p.members.Used(), p.members.Max}, MemoryStats{p.offsets.Used(), p.offsets.Max}
}

// GroupActivity has the rebalances and expiries of the groups that a broker coordinates.
type GroupActivity struct {
	Rebalances     map[string]int64 // completed rebalances since the start, by the type of the group
	ExpiredOffsets int64            // committed offsets that have expired since the start
	Rebalancing    []string         // up to 100 groups that keep rebalancing
}

// GroupActivity returns the current counters.
func (v View) GroupActivity() GroupActivity {
	totals := v.n.churn.Totals()
	a := GroupActivity{Rebalances: totals.Rebalances, ExpiredOffsets: totals.ExpiredOffsets}
	for _, g := range v.n.churn.Rebalancing() {
		a.Rebalancing = append(a.Rebalancing, g.Last.Group)
	}
	return a
}

// Limits of a call to Groups.
const (
	// groupPatience is the time for all shards together.
	groupPatience  = 3 * time.Second
	offsetsOfGroup = 1 << 16 // committed offsets of one group
	longestGroup   = 255     // bytes of a group's name
)

// GroupList has the groups that this broker coordinates.
type GroupList struct {
	Groups []GroupStats // groups, sorted by name
	// LeftOut counts groups that are omitted because of a long name or too many offsets.
	LeftOut int
	// Exceeded reports that there are more topics and partitions than were requested. Groups then
	// lacks Omitted groups, those that have been idle for the longest time.
	Exceeded bool
	Omitted  int
	// Silent counts the partitions of __consumer_offsets whose coordinator has not responded, for
	// example because it is loading. Their groups are missing.
	Silent int

	counts groupCounts
}

// groupCounts counts groups by type and state.
type groupCounts [group.Streams + 1][group.NotReady + 1]int

// Count returns the number of groups with a type and a state. It includes those that Groups lacks
// because of LeftOut or Exceeded.
func (l *GroupList) Count(kind group.Kind, state group.State) int {
	if int(kind) >= len(l.counts) || int(state) >= len(l.counts[kind]) {
		return 0
	}
	return l.counts[kind][state]
}

// ListGroups returns the groups that this broker coordinates. Topics and partitions count towards
// the limit most. The call asks other brokers for the ends of their partitions, and waits for them
// for at most a second.
func (v View) ListGroups(partitions bool, most int) GroupList {
	ctx, done := context.WithTimeout(context.Background(), groupPatience)
	defer done()
	l := v.n.lags.list(ctx, nil, partitions, most)
	if !partitions {
		l.dropPartitions()
	}
	return l
}

func (l *GroupList) dropPartitions() {
	for _, g := range l.Groups {
		for j := range g.Topics {
			g.Topics[j].Partitions = nil
		}
	}
}

// Groups returns the result of ListGroups in parts. whole reports that no group is missing, except
// for those in leftOut.
func (v View) Groups(partitions bool, most int) (groups []GroupStats, leftOut int, whole bool) {
	l := v.ListGroups(partitions, most)
	return l.Groups, l.LeftOut, !l.Exceeded && l.Silent == 0
}

// groupLags computes the lags of the groups that this broker coordinates, and keeps their history.
type groupLags struct {
	image    func() *meta.Image
	groups   *coord.Groups
	shares   *sharelink.Link
	ends     logends.Finder
	history  observe.Lags
	throttle *observe.Throttle
}

// list does the work of View.ListGroups, but always returns the partitions. With names, it
// collects only those groups.
func (gl *groupLags) list(ctx context.Context, names []string, partitions bool, most int) GroupList {
	return gl.collect(ctx, everyGroup(names, partitions, most))
}

// setLags computes the lags of groups from their offsets.
func (gl *groupLags) setLags(groups []GroupStats) {
	ends := map[logends.Partition]logends.End{}
	for i := range groups {
		for _, t := range groups[i].Topics {
			for _, o := range t.Partitions {
				ends[logends.Partition{Topic: t.Topic, Index: o.Partition}] = logends.End{}
			}
		}
	}
	gl.ends.FindOrRecall(ends)
	for i := range groups {
		g := &groups[i]
		for j := range g.Topics {
			g.LagAge = max(g.LagAge, g.Topics[j].sum(ends))
		}
	}
}

// sum adds up the partitions. If the end of a partition is unknown, the total lag is unknown, too:
// an autoscaler would take an incomplete sum for less work. A partition without a leader and
// without a known end is ignored.
func (t *GroupTopicStats) sum(ends map[logends.Partition]logends.End) (age time.Duration) {
	t.Sum.Lag = -1
	whole, lag := true, int64(0)
	for i := range t.Partitions {
		o := &t.Partitions[i]
		t.Sum.Offset += min(o.Offset, math.MaxInt64-t.Sum.Offset)
		end := ends[logends.Partition{Topic: t.Topic, Index: o.Partition}]
		switch end.Offset {
		case logends.NoLeader:
		case logends.Unknown:
			whole = false
		default:
			if o.Offset > end.Offset { // clients may commit any offset
				if t.endsBelowCommit == nil {
					t.endsBelowCommit = map[int32]int64{}
				}
				t.endsBelowCommit[o.Partition] = end.Offset
			}
			o.Lag = max(end.Offset-o.Offset, 0)
			lag += o.Lag
			t.Sum.Lag = lag
			age = max(age, end.Age)
		}
	}
	if !whole {
		t.Sum.Lag = -1
	}
	return age
}
