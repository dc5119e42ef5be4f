package group

import "github.com/millrace/millrace/wire"

// Heartbeat extends the session of a member. It returns REBALANCE_IN_PROGRESS when the member has
// to join again.
func (s *Shard) Heartbeat(now int64, r *HeartbeatRequest) wire.Code {
	if r.Group == "" {
		return wire.InvalidGroupID
	}
	g := s.classic(r.Group)
	if g == nil {
		if g := find[*consumerGroup](s, r.Group); g != nil {
			return g.heartbeatClassic(now, r)
		}
		return wire.UnknownMemberID
	}
	if code := g.check(r.Member, r.Instance); code != wire.None {
		return code
	}
	if r.Generation != g.generation {
		return wire.IllegalGeneration
	}
	s.prolong(now, g.byID[r.Member])
	if g.state == PreparingRebalance {
		return wire.RebalanceInProgress
	}
	return wire.None
}

func (s *Shard) prolong(now int64, m *member) {
	s.timers.Plan(&m.session, now+int64(m.sessionTimeoutMs))
}

// expire ends the session of a member. A member that waits for a response cannot send heartbeats,
// so it stays, except in its first join.
func (m *member) expire(s *Shard, now int64) {
	if !m.isNew && (m.join != nil || m.sync != nil) {
		return
	}
	g := m.group
	if m.isNew {
		s.note(g.id, m.actor(), timedOutEvent("get a response to its first join", newMemberJoinMs))
	} else {
		s.note(g.id, m.actor(), sessionExpiredEvent(int64(m.sessionTimeoutMs)))
	}
	s.remove(g, m)
	if g.state == PreparingRebalance {
		s.completeIfJoined(now, g)
	} else {
		s.prepare(now, g)
	}
	s.emitDeparture(g)
}

// expire removes an id that no client has used.
func (p *pendingMember) expire(s *Shard, now int64) {
	s.removePending(p.group, p)
	s.completeIfJoined(now, p.group)
}

// completeIfJoined ends the wait for joins when no member is missing, also the initial wait of an
// empty group.
func (s *Shard) completeIfJoined(now int64, g *classicGroup) {
	if g.state == PreparingRebalance && g.allJoined() {
		s.complete(now, g)
	}
}

// Leave removes members from their group.
func (s *Shard) Leave(now int64, r *LeaveRequest) *LeaveResponse {
	if r.Group == "" {
		return &LeaveResponse{Code: wire.InvalidGroupID}
	}
	if g := find[*consumerGroup](s, r.Group); g != nil {
		return g.leaveClassic(now, r)
	}
	g := s.classic(r.Group)
	resp := &LeaveResponse{Members: make([]LeftMember, len(r.Members))}
	left := false
	for i, l := range r.Members {
		code := wire.UnknownMemberID
		if g != nil {
			code = s.leave(g, l)
		}
		resp.Members[i] = LeftMember{l.Member, l.Instance, code}
		left = left || code == wire.None
	}
	if left && g.state != Empty {
		s.prepareOrComplete(now, g)
		s.emitDeparture(g)
	}
	return resp
}

func (s *Shard) leave(g *classicGroup, l LeavingMember) wire.Code {
	if l.Member == "" { // an operator names the instance
		m := g.byInstance[l.Instance.Value]
		if !l.Instance.Valid || m == nil {
			return wire.UnknownMemberID
		}
		g.noteLeave(m.actor(), l)
		s.remove(g, m)
		return wire.None
	}
	if p := g.pending[l.Member]; p != nil {
		s.removePending(g, p)
		return wire.None
	}
	if code := g.check(l.Member, l.Instance); code != wire.None {
		return code
	}
	m := g.byID[l.Member]
	g.noteLeave(m.actor(), l)
	s.remove(g, m)
	return wire.None
}
