package group

import (
	"math"

	"github.com/millrace/millrace/meta"
)

// A group without members stays active for a grace period after its last commit or member. The
// period grows with the time for which the group has worked. Otherwise a burst of groups that were
// used once would displace a consumer that commits at long intervals, or that has just failed.
const (
	graceFactor = 20
	// longestGraceMs is twice the time that the alert for a stalled group needs.
	longestGraceMs = 30 * 60 * 1000
)

// Activity tells a monitor whether a group is in use, and how large it is.
type Activity struct {
	// Active reports that the group has members, or is in its grace period.
	Active bool
	// Rank is higher for a group that should be preferred. It is the wall time in ms at which the
	// grace period ends. Groups with members are above all others, the oldest first.
	Rank int64
	// Topics and Partitions count committed offsets that are not negative, or the states of a share
	// group.
	Topics, Partitions int
}

// Activity returns the activity of a group.
func (s *Shard) Activity(now int64, groupID string) (a Activity) {
	if g := s.groups[groupID]; g != nil {
		a = g.activity(s.wall(now))
		g.addSize(&a)
	}
	return a
}

// ActivityFrom is one step of a walk over all groups, like ListFrom. Counting is most of the cost of a
// visit, so Topics and Partitions are 0 for a group that is idle and has a rank below leastRank.
func (s *Shard) ActivityFrom(now, leastRank int64, from string, visit func(Listing, Activity)) (next string) {
	wall := s.wall(now)
	return s.walk(from, func(g *group) int {
		a := g.activity(wall)
		if a.Active || a.Rank >= leastRank {
			g.addSize(&a)
		}
		visit(g.membership.listing(), a)
		return a.Partitions
	})
}

func (g *group) addSize(a *Activity) {
	g.applyRemovals()
	for _, partitions := range g.offsets {
		before := a.Partitions
		for _, c := range partitions {
			if c.offset >= 0 {
				a.Partitions++
			}
		}
		if a.Partitions > before {
			a.Topics++
		}
	}
	g.shard.SharePartitions(g.id, func(_ *meta.Topic, partitions []int32) {
		a.Topics++
		a.Partitions += len(partitions)
	})
}

// activity ranks the group. It remembers that it has seen members, because a share group commits
// nothing.
func (g *group) activity(wall int64) (a Activity) {
	if g.membership.count() > 0 {
		g.used.add(wall)
		a.Active, a.Rank = true, math.MaxInt64-g.used.first
		return a
	}
	used := g.used
	used.add(g.membership.emptySince())
	last := min(used.last, wall) // the clock of an earlier coordinator may have been ahead
	a.Rank = last + min(max(last-used.first, 0)*graceFactor, longestGraceMs)
	a.Active = a.Rank > wall
	return a
}

// timeSpan has the first and the last of some wall times in ms, or zeros.
type timeSpan struct{ first, last int64 }

// add extends the span. It ignores an unknown time, which is 0 or -1.
func (t *timeSpan) add(wall int64) {
	if wall > 0 && (t.first == 0 || wall < t.first) {
		t.first = wall
	}
	t.last = max(t.last, wall)
}

func (g *classicGroup) emptySince() int64 {
	if !g.protocolType.Valid { // the group has never had a member
		return -1
	}
	return g.stateSince
}

func (g *epochGroup[D]) emptySince() int64 { return g.targetAt }
