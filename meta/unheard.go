package meta

import "slices"

// With min.insync.replicas=1, a replica that leaves the ISR is not eligible, because the others may
// commit without it. After a crash of all nodes the members leave one by one, as they register or
// are fenced, so only the last one would stay eligible, and it may be the one that never returns.
//
// So if the controller has heard none of the remaining members, all leave the ISR in one change. A
// member that still runs cannot commit without the others then, and reports its log like them.
// It has not restarted, so that report needs no confirmation and ends the election.
//
// A member that leaves before the last one becomes a suspect. Two suspects elect the better of
// their logs. One does not lead alone, because its disk may have lost records that the last one
// has.

// leastUnheard is the smallest ISR in which two members can confirm each other without the last
// one.
const leastUnheard = 3

// keepEligible applies this rule to a change that removes brokers from the ISR.
func (c *change) keepEligible(leaving []int32, s *Sessions) {
	members := c.was.ISR
	if len(members) == 0 && len(c.comparison.Suspects) > 0 { // an earlier change has removed them
		members = pick(minus(c.was.ELR, c.comparison.Suspects...), c.im.active)
	} else if len(members) < leastUnheard {
		return
	}
	staying := minus(members, leaving...)
	isHeard := func(id int32) bool { return s.hasHeard(c.im.Broker(id)) }
	if c.im.Level() < LateReplicaLevel || c.minISR() > 1 || len(staying) == 0 || !overlap(members, leaving) {
		return
	}
	if len(c.was.ISR) > 0 && slices.ContainsFunc(staying, isHeard) {
		return
	}
	c.isr = nil
	c.comparison.Unrestarted = slices.Concat(c.comparison.Unrestarted, c.was.ISR)
	c.comparison.Doubted = slices.Concat(c.comparison.Doubted, members)
	c.comparison.Suspects = slices.Concat(c.comparison.Suspects, minus(members, staying...))
}

// hasHeard reports whether this incarnation has sent a heartbeat to this process, and is not known
// to have ended. Unlike live it ignores the time, so a pause of the controller does not change it.
func (s *Sessions) hasHeard(b *Broker) bool {
	return b != nil && s.brokers[b.ID] != nil && s.brokers[b.ID].epoch == b.Epoch
}

// AwaitsFirstHeartbeat reports whether this process has only just started, and a broker that it has
// not heard yet may be running. Fencing another broker now could empty an ISR, and so interrupt a
// leader that works. The wait ends before the sessions of the unheard brokers expire.
func (s *Sessions) AwaitsFirstHeartbeat(im *Image, now int64) (awaits bool) {
	s.excuseOwnPause(now)
	im.EachBroker(func(b *Broker) bool {
		awaits = !b.Fenced && !s.ended[b.ID] && !s.hasHeard(b)
		return !awaits
	})
	return awaits && now-s.began < s.timeout*2/3
}
