package broker

import (
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/internal/cluster/sharelink"
	"github.com/millrace/millrace/internal/node/logends"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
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
	// Exceeded reports that there are more topics and partitions than were requested. Groups is
	// incomplete then.
	Exceeded bool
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
func (gl *groupLags) list(ctx context.Context, names []string, partitions bool, most int) (l GroupList) {
	names = slices.Sorted(slices.Values(names))
	running := gl.groups.Running()
	slices.Sort(running)
	for _, shard := range running {
		got, code := gl.groupsOf(ctx, shard, names, partitions, most)
		l.Groups = append(l.Groups, got.groups...)
		l.LeftOut = l.LeftOut + got.leftOut
		most = got.most
		for kind := range got.counts {
			for state, n := range got.counts[kind] {
				l.counts[kind][state] += n
			}
		}
		if code != wire.None && code != wire.NotCoordinator { // another broker has the groups
			l.Silent++
		}
	}
	if most < 0 {
		l.Exceeded = true
		return l
	}
	slices.SortFunc(l.Groups, func(a, b GroupStats) int { return strings.Compare(a.Name, b.Name) })
	gl.findProgress(ctx, l.Groups)
	gl.setLags(l.Groups)
	return l
}

// groupsOf collects the groups of a shard, or only those among some sorted names. After an error they
// are missing.
func (gl *groupLags) groupsOf(ctx context.Context, shard int32, names []string, partitions bool, most int) (all groupLook, code wire.Code) {
	all.most = most
	got := groupLook{most: most} // the task may still change it after ctx has ended
	filter := group.NewFilter(nil, nil)
	var listed []group.Listing // groups that are not taken yet
	from, atEnd := "", false
	step := func(s *group.Shard, _ int64) (more bool) {
		if len(listed) > 0 {
			got.counts[listed[0].Kind][listed[0].State]++
			if _, named := slices.BinarySearch(names, listed[0].Group); (named || len(names) == 0) && got.most >= 0 {
				got.take(s, listed[:1], partitions)
			}
			listed = listed[1:]
		} else {
			from = s.ListFrom(filter, from, &listed)
			atEnd = from == ""
		}
		return len(listed) > 0 || !atEnd
	}
	result := make(chan wire.Code, 1)
	gl.groups.SubmitTo(shard, coord.NewSteppedTask(0, step, func(code wire.Code) { result <- code }))
	select {
	case code = <-result:
	case <-ctx.Done():
		code = wire.RequestTimedOut
	}
	if code != wire.None {
		return all, code
	}
	return got, wire.None
}

// groupLook collects the groups of a shard.
type groupLook struct {
	groups  []GroupStats
	counts  groupCounts
	leftOut int
	most    int // remaining number of topics and partitions
}

// take adds the groups in list. It runs on the goroutine of the shard.
func (l *groupLook) take(s *group.Shard, list []group.Listing, partitions bool) {
	for _, is := range list {
		if is.Group == "" || len(is.Group) > longestGroup {
			l.leftOut++
			continue
		}
		g := GroupStats{Name: is.Group, State: is.State.String(), Members: s.Members(is.Group)}
		places, seen := map[string]int{}, 0
		add := func(topic string, partition int32, offset int64) bool {
			seen++
			place, ok := places[topic]
			if !ok {
				place = len(g.Topics)
				places[topic] = place
				g.Topics = append(g.Topics, GroupTopicStats{Topic: topic, Sum: OffsetStats{Partition: -1, Lag: -1}})
				l.most--
			}
			t := &g.Topics[place]
			t.Partitions = append(t.Partitions, OffsetStats{partition, offset, -1})
			if partitions {
				l.most--
			}
			return l.most >= 0 && seen <= offsetsOfGroup
		}
		s.EachOffset(is.Group, func(topic string, partition int32, offset int64) bool {
			return offset < 0 || add(topic, partition, offset) // consumers treat a negative offset as none
		})
		s.SharePartitions(is.Group, func(t *meta.Topic, partitions []int32) {
			for i := 0; i < len(partitions) && add(t.Name, partitions[i], share.NoOffset); i++ {
				g.shared = true
			}
		})
		switch {
		case l.most < 0:
			return
		case seen > offsetsOfGroup:
			l.leftOut++
		default:
			l.groups = append(l.groups, g)
		}
	}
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
