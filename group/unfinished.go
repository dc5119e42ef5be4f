package group

import "slices"

// A rebalance in progress is stored, so that the next coordinator continues it. Kafka stores only
// its result. After a failover it refuses the members of an unfinished generation, and it waits a
// whole session for members that have left.
//
// Kafka's record has no field for the state of a group. So the record of an unfinished rebalance
// has one more member, the marker. Loaded removes it and starts a rebalance. A coordinator that
// does not know the marker does the same, because the session of the marker ends at once.
const (
	markerID        = "millrace-rebalance" // the id of a real member ends with a UUID
	markerSessionMs = 1

	// maxUnfinished limits the records of one generation. Each has all members, so a record for each
	// member that leaves would cost the square of the group's size.
	maxUnfinished = 16
)

// emitUnfinished stores a rebalance in progress.
func (s *Shard) emitUnfinished(g *classicGroup) {
	if g.unfinished == maxUnfinished {
		return
	}
	g.unfinished++
	if v := g.unfinishedValue(); s.fits(g, v) {
		s.emitGroup(g.id, v)
	}
}

// emitDeparture stores that members are gone, if the group still waits for the joins of others. A
// group that was empty has no stored members.
func (s *Shard) emitDeparture(g *classicGroup) {
	if g.state == PreparingRebalance && g.previous != Empty {
		s.emitUnfinished(g)
	}
}

// unfinishedValue returns the record of a group that rebalances. It leaves out members whose first
// join has no response, because their clients may not know their ids.
func (g *classicGroup) unfinishedValue() *groupValue {
	v := g.value()
	v.Members = slices.DeleteFunc(v.Members, func(m memberValue) bool { return g.byID[m.ID].isNew })
	marker := memberValue{ID: markerID, SessionTimeoutMs: markerSessionMs, RebalanceTimeoutMs: markerSessionMs}
	if len(v.Members) > 0 {
		marker.Subscription = v.Members[0].Subscription // tools decode that of each member
	}
	v.Members = append(v.Members, marker)
	if leader := g.byID[g.leader]; leader == nil || leader.isNew {
		v.Leader.Value, v.Leader.Valid = v.Members[0].ID, true
	}
	return v
}
