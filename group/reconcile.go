package group

import (
	"fmt"
	"slices"
)

// progress is how far a member has come towards its target.
//
//	settled, waiting --it holds slots outside of its target--> revoking, at the same epoch
//	revoking --the client reports none of them--> as from settled
//	settled, waiting --otherwise--> at the assignment epoch, with the free slots of its target:
//	                                waiting if other members hold some, else settled
//
// The epoch stays during a revocation, so the next owner of a slot has a higher one (KAFKA-19974).
type progress struct {
	epoch, previousEpoch int32
	phase                phase
	assigned             slots
	revoked              slots // slots that the member holds until its client confirms the revocation
}

// phase is the state of a member. The numbers are those in the records of consumer groups.
type phase int8

const (
	settled  phase = iota // Kafka's STABLE
	revoking              // UNREVOKED_PARTITIONS
	waiting               // UNRELEASED_PARTITIONS
)

func (p *progress) text(name func(slot) string) string {
	text := fmt.Sprintf("epoch=%d %s assigned=%s", p.epoch, [...]string{"settled", "revoking", "waiting"}[p.phase], p.assigned.text(name))
	if len(p.revoked) > 0 {
		text += " revoked=" + p.revoked.text(name)
	}
	return text
}

// place is a slot in any role.
type place struct {
	set       string
	partition int32
}

// holder is a member that has a slot assigned, or has not confirmed its revocation.
type holder[D any] struct {
	member *epochMember[D]
	role   role
}

// reconcile moves a member one step towards its target.
func (g *epochGroup[D]) reconcile(now int64, m *epochMember[D], owned slots, resubscribed bool) {
	if g.atTarget(m) && !resubscribed {
		return
	}
	var p progress
	switch {
	case m.phase == revoking && mayOwn(owned, m.revoked):
		// A newer target has to wait. Only sets that the member has given up are added.
		if !resubscribed {
			return
		}
		keep, lost := g.split(m, m.assigned)
		p = progress{epoch: m.epoch, phase: revoking, assigned: keep, revoked: m.revoked.union(lost)}
	default:
		p = g.rules.next(m, owned)
	}
	if p.epoch == m.epoch && p.phase == m.phase && p.assigned.same(m.assigned) && p.revoked.same(m.revoked) {
		return
	}
	p.previousEpoch = m.epoch
	wasRevoking := m.phase == revoking
	g.writeProgress(m, &p)
	g.watchProgress(now, m, wasRevoking)
	if m.classicSessionMs == 0 {
		g.shard.timers.Cancel(&m.deadline)
		g.watchRevocation(now, m)
	}
}

// watchRevocation limits the time for a revocation. The deadline of a classic member begins when it
// is told to join.
func (g *epochGroup[D]) watchRevocation(now int64, m *epochMember[D]) {
	if len(m.revoked) > 0 && m.classicSessionMs == 0 {
		g.startDeadline(now, m)
	}
}

// mayOwn reports whether a client that reports owned may still use one of the slots.
func mayOwn(owned, some slots) bool { return len(some) > 0 && (owned == nil || some.overlaps(owned)) }

// split divides the assigned slots of a member into those that it may keep, and the others.
func (g *epochGroup[D]) split(m *epochMember[D], allowed slots) (keep, lost slots) {
	for run := range m.assigned.runs() {
		subscribed := g.rules.subscribes(m, run[0].set)
		for _, x := range run {
			if subscribed && allowed.has(x) {
				keep = append(keep, x)
			} else {
				lost = append(lost, x)
			}
		}
	}
	return keep, lost
}

func (g *epochGroup[D]) next(m *epochMember[D], owned slots) progress {
	keep, lost := g.split(m, m.target)
	if g.types.exclusive && mayOwn(owned, lost) {
		return progress{epoch: m.epoch, phase: revoking, assigned: keep, revoked: lost}
	}
	p := progress{epoch: g.targetEpoch}
	var free slots
	for run := range m.target.runs() {
		if !g.rules.subscribes(m, run[0].set) {
			continue
		}
		for _, x := range run {
			switch {
			case keep.has(x):
			case g.isFree(x, m):
				x.epoch = p.epoch
				free = append(free, x)
			default:
				p.phase = waiting
			}
		}
	}
	p.assigned = keep.union(free)
	return p
}

// isFree reports whether no other member keeps m from getting a slot.
func (g *epochGroup[D]) isFree(x slot, m *epochMember[D]) bool {
	return !slices.ContainsFunc(g.holders[place{x.set, x.partition}], func(h holder[D]) bool {
		return h.member != m && g.rules.blocks(h, m, x.role)
	})
}

func (g *epochGroup[D]) blocks(holder[D], *epochMember[D], role) bool { return true }

// hold adds the slots of a member to the holders.
func (g *epochGroup[D]) hold(m *epochMember[D], some slots) {
	if g.holders == nil && len(some) > 0 {
		g.holders = map[place][]holder[D]{}
	}
	for _, x := range some {
		at := place{x.set, x.partition}
		g.holders[at] = append(g.holders[at], holder[D]{m, x.role})
	}
}

// letGo is the inverse of hold.
func (g *epochGroup[D]) letGo(m *epochMember[D], some slots) {
	for _, x := range some {
		at := place{x.set, x.partition}
		if rest := slices.DeleteFunc(g.holders[at], func(h holder[D]) bool { return h == holder[D]{m, x.role} }); len(rest) > 0 {
			g.holders[at] = rest
		} else {
			delete(g.holders, at)
		}
	}
	if len(g.holders) == 0 {
		g.holders = nil // a map does not shrink
	}
}
