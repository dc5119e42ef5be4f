package group

import (
	"bytes"

	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/wire"
)

// Sync asks for the assignment of a member. done is called once, at once or from a later method
// call.
func (s *Shard) Sync(now int64, r *SyncRequest, done func(*SyncResponse)) {
	if g := find[*consumerGroup](s, r.Group); g != nil {
		done(g.syncClassic(now, r))
		return
	}
	if code := s.checkSync(r); code != wire.None {
		done(&SyncResponse{Code: code})
		return
	}
	g := s.classic(r.Group)
	m := g.byID[r.Member]
	s.synced(m)
	if g.state == Stable {
		done(g.assigned(m))
		return
	}
	// the connection of an earlier sync was given up
	m.respondToSync(&SyncResponse{Code: wire.RebalanceInProgress})
	m.sync = done
	if m.id == g.leader {
		s.assign(now, g, r.Assignments)
	}
}

// checkSync returns None if the group waits for syncs or has an assignment, and else the error.
func (s *Shard) checkSync(r *SyncRequest) wire.Code {
	if r.Group == "" {
		return wire.InvalidGroupID
	}
	g := s.classic(r.Group)
	if g == nil || g.state == Empty {
		return wire.UnknownMemberID
	}
	if code := g.check(r.Member, r.Instance); code != wire.None {
		return code
	}
	switch {
	case r.Generation != g.generation:
		return wire.IllegalGeneration
	case differ(r.ProtocolType, g.protocolType) || differ(r.ProtocolName, g.protocol):
		return wire.InconsistentGroupProtocol
	case g.state == PreparingRebalance:
		return wire.RebalanceInProgress
	}
	return wire.None
}

func differ(a, b wire.NullString) bool { return a.Valid && b.Valid && a.Value != b.Value }

func (g *classicGroup) assigned(m *member) *SyncResponse {
	return &SyncResponse{ProtocolType: g.protocolType, ProtocolName: g.protocol, Assignment: m.assignment}
}

// assign stores the assignments of the leader and ends the rebalance. Members without an assignment
// get an empty one. Unknown member ids are ignored.
func (s *Shard) assign(now int64, g *classicGroup, assignments []Assignment) {
	for _, m := range g.members {
		m.assign(nil)
	}
	for _, a := range assignments {
		if m := g.byID[a.Member]; m != nil {
			m.assign(a.Data) // a view until the group is stored
		}
	}
	if !s.fits(g, g.value()) || !s.admitsGrowth(g.id, 1) {
		s.note(g.id, g.byID[g.leader].actor(), Event{Kind: events.MemberRefused,
			Cause: "its assignment is too large for the record of the group or for the memory of the coordinator, so the rebalance begins again"})
		s.refuseSyncs(now, g, wire.UnknownServerError)
		s.prepare(now, g)
		return
	}
	for _, m := range g.members {
		m.assignment = bytes.Clone(m.assignment)
	}
	s.emitGroup(g.id, g.value()) // with the start time of the generation, as in Kafka
	g.turn(now, Stable)
	g.noteRebalanced(now, &g.watch)
	for _, m := range g.members {
		if m.sync != nil {
			m.respondToSync(g.assigned(m))
			s.prolong(now, m)
		}
	}
}

// refuseSyncs responds to all waiting syncs with an error. The sessions of their members start
// again, because they were not checked meanwhile.
func (s *Shard) refuseSyncs(now int64, g *classicGroup, code wire.Code) {
	for _, m := range g.members {
		m.assign(nil)
		if m.respondToSync(&SyncResponse{Code: code}) {
			s.prolong(now, m)
		}
	}
}

// expireSyncs removes the members that have joined the generation but have not synced. The others
// rebalance.
func (s *Shard) expireSyncs(now int64, g *classicGroup) {
	if g.unsynced == 0 {
		return
	}
	timeoutMs := g.rebalanceTimeoutMs()
	for _, m := range append([]*member(nil), g.members...) {
		if m.unsynced {
			s.note(g.id, m.actor(), timedOutEvent("send SyncGroup", timeoutMs))
			s.remove(g, m)
		}
	}
	s.prepare(now, g)
	s.emitDeparture(g)
}
