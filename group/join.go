package group

import (
	"strings"

	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/wire"
)

// refusedJoin returns a response without a generation.
func refusedJoin(member string, code wire.Code) *JoinResponse {
	return &JoinResponse{Code: code, Generation: -1, Member: member}
}

// joined returns the response that describes the generation to a member.
func (g *classicGroup) joined(m *member) *JoinResponse {
	r := &JoinResponse{Generation: g.generation, ProtocolType: g.protocolType, ProtocolName: g.protocol, Leader: g.leader, Member: m.id}
	if m.id == g.leader {
		r.Members = make([]JoinedMember, len(g.members))
		for i, o := range g.members {
			r.Members[i] = JoinedMember{o.id, o.instance, o.metadata(g.protocol.Value)}
		}
	}
	return r
}

// Join adds a client to the next generation. done is called once, at once or from a later method
// call.
func (s *Shard) Join(now int64, r *JoinRequest, done func(*JoinResponse)) {
	if r.Group == "" {
		done(refusedJoin(r.Member, wire.InvalidGroupID))
		return
	}
	if session := int64(r.SessionTimeoutMs); session < s.options.MinSessionMs || session > s.options.MaxSessionMs {
		done(s.refuseJoin(r, r.Member, wire.InvalidSessionTimeout))
		return
	}
	if g := find[*consumerGroup](s, r.Group); g != nil && !g.isEmpty() {
		done(g.joinClassic(now, r))
		return
	}
	g := s.classic(r.Group)
	protocols := distinct(r.Protocols)
	if g == nil {
		other := s.groups[r.Group]
		switch {
		case other != nil && (!other.membership.isEmpty() || other.membership.kind() == Share):
			done(s.refuseJoin(r, "", wire.InconsistentGroupProtocol))
			return
		case r.Member != "":
			done(refusedJoin(r.Member, wire.UnknownMemberID))
			return
		case other == nil && !s.admitsGroup(r.Group, r.size(protocols)), other != nil && !s.admitsMember(r.Group, r.size(protocols)):
			done(refusedJoin("", wire.CoordinatorNotAvailable)) // clients repeat the request
			return
		}
		if other == nil {
			g = s.create(s.wall(now), r.Group)
		} else {
			other.membership.emitTombstones()
			g = other.becomeClassic(s.wall(now))
		}
		s.emitGroup(g.id, g.value())
	}
	more := r.size(protocols)
	room := s.admitsMember
	if m := g.byID[r.Member]; m != nil {
		more, room = protocolBytes(protocols)-protocolBytes(m.protocols), s.admitsGrowth
	}
	switch {
	case !room(g.id, more):
		done(refusedJoin(r.Member, wire.CoordinatorNotAvailable)) // clients repeat the request
	case !s.accepts(g, r.Member, more):
		if m := g.byID[r.Member]; m != nil {
			s.remove(g, m)
			if g.state != PreparingRebalance {
				s.prepare(now, g)
			}
		} else if p := g.pending[r.Member]; p != nil {
			s.removePending(g, p)
		}
		done(s.refuseJoin(r, "", wire.GroupMaxSizeReached))
	case r.Member == "":
		s.joinNew(now, g, r, protocols, done)
	default:
		s.joinKnown(now, g, r, protocols, done)
	}
}

// accepts reports whether the group has room for the member. While a group prepares a rebalance,
// the members with a waiting join count. So after the limit was lowered, the last ones to come are
// refused.
func (s *Shard) accepts(g *classicGroup, id string, more int) bool {
	if more > 0 && g.bytes+more > s.options.MaxGroupBytes {
		return false
	}
	m := g.byID[id]
	switch g.state {
	case PreparingRebalance:
		return (m != nil && m.join != nil) || g.joining < s.options.MaxSize
	case CompletingRebalance, Stable:
		return m != nil || len(g.members) < s.options.MaxSize
	}
	return true
}

// joinNew handles the first join of a client, also of a new client of a static instance.
func (s *Shard) joinNew(now int64, g *classicGroup, r *JoinRequest, protocols []Protocol, done func(*JoinResponse)) {
	if !g.supports(r.ProtocolType, protocols) {
		done(s.refuseJoin(r, "", wire.InconsistentGroupProtocol))
		return
	}
	name := r.ClientID
	if r.Instance.Valid {
		name = r.Instance.Value
	}
	id := name + "-" + s.options.NewID()
	if len(id) > maxMemberID {
		done(refusedJoin("", wire.UnknownServerError))
		return
	}
	if old := g.byInstance[r.Instance.Value]; r.Instance.Valid && old != nil {
		s.replace(now, g, old, id, r, protocols, done)
		return
	}
	if r.Instance.Valid || !r.RequireKnownMemberID {
		s.addMember(now, g, id, s.options.Sender().Reason, r, protocols, done)
		return
	}
	if len(g.pending) >= maxPending {
		done(refusedJoin("", wire.CoordinatorNotAvailable)) // clients repeat the request
		return
	}
	p := &pendingMember{group: g, id: id, reason: strings.Clone(events.Shorten(s.options.Sender().Reason))}
	p.session.Owner = p
	if g.pending == nil {
		g.pending = map[string]*pendingMember{}
	}
	g.pending[id] = p
	g.charge(p.size())
	s.timers.Plan(&p.session, now+int64(r.SessionTimeoutMs))
	done(refusedJoin(id, wire.MemberIDRequired))
}

// joinKnown handles the join of a client that has a member id.
func (s *Shard) joinKnown(now int64, g *classicGroup, r *JoinRequest, protocols []Protocol, done func(*JoinResponse)) {
	if !g.supports(r.ProtocolType, protocols) {
		done(s.refuseJoin(r, r.Member, wire.InconsistentGroupProtocol))
		return
	}
	if p := g.pending[r.Member]; p != nil {
		if r.Instance.Valid { // only ids without an instance can be pending
			done(refusedJoin("", wire.UnknownServerError))
			return
		}
		s.removePending(g, p)
		reason := p.reason
		if second := s.options.Sender().Reason; reason == "" && !strings.Contains(second, p.id) { // Java only says that it has got this id
			reason = second
		}
		s.addMember(now, g, p.id, reason, r, protocols, done)
		return
	}
	if code := g.check(r.Member, r.Instance); code != wire.None {
		done(s.refuseJoin(r, r.Member, code))
		return
	}
	m := g.byID[r.Member]
	switch g.state {
	case CompletingRebalance:
		// The client repeats its join, because the response may have been lost.
		if m.matches(protocols) {
			done(g.joined(m))
			return
		}
	case Stable:
		// A leader joins again to change the assignment, for example after a topic got more
		// partitions.
		if m.id != g.leader && m.matches(protocols) {
			done(g.joined(m))
			return
		}
	}
	m.client = s.options.Sender().Client
	g.noteRejoin(m, protocols)
	s.update(g, m, r, protocols)
	m.waitToJoin(done)
	s.prepareOrComplete(now, g)
}

func (s *Shard) addMember(now int64, g *classicGroup, id, reason string, r *JoinRequest, protocols []Protocol, done func(*JoinResponse)) {
	m := &member{id: id, instance: cloneNull(r.Instance), clientID: strings.Clone(r.ClientID), clientHost: strings.Clone(r.ClientHost),
		sessionTimeoutMs: r.SessionTimeoutMs, rebalanceTimeoutMs: r.RebalanceTimeoutMs, protocols: copyProtocols(protocols), isNew: true}
	m.session.Owner = m
	m.client = s.options.Sender().Client
	if g.state == PreparingRebalance && g.previous == Empty {
		g.grown = true
	}
	if len(g.members) == 0 {
		g.protocolType.Value = strings.Clone(r.ProtocolType)
	}
	g.add(m)
	e := joinedEvent(m.instance)
	e.Reason = reason
	g.noteWithReason(m.actor(), e)
	m.waitToJoin(done)
	s.timers.Plan(&m.session, now+newMemberJoinMs)
	s.prepareOrComplete(now, g)
}

func cloneNull(n wire.NullString) wire.NullString {
	return wire.NullString{Value: strings.Clone(n.Value), Valid: n.Valid}
}

// update stores the data that a member sends with its join.
func (s *Shard) update(g *classicGroup, m *member, r *JoinRequest, protocols []Protocol) {
	if !m.matches(protocols) {
		g.charge(-m.size())
		g.vote(m.protocols, -1)
		m.protocols = copyProtocols(protocols)
		g.vote(m.protocols, 1)
		g.charge(m.size())
	}
	m.sessionTimeoutMs, m.rebalanceTimeoutMs = r.SessionTimeoutMs, r.RebalanceTimeoutMs
}

// replace gives a static member the id of its new client. If its protocols are the same, the
// generation and its assignment stay.
func (s *Shard) replace(now int64, g *classicGroup, m *member, id string, r *JoinRequest, protocols []Protocol, done func(*JoinResponse)) {
	leader, old := g.leader, m.actor()
	m.respondToJoin(refusedJoin(m.id, wire.FencedInstanceID))
	m.respondToSync(&SyncResponse{Code: wire.FencedInstanceID})
	delete(g.byID, m.id)
	if g.leader == m.id {
		g.leader = id
	}
	g.charge(len(id) - len(m.id))
	m.id = id
	m.isNew = false
	s.synced(m)
	g.byID[id] = m
	s.update(g, m, r, protocols)
	s.prolong(now, m)
	m.client = s.options.Sender().Client
	g.noteRequest(m.actor(), replacedEvent(m.instance.Value, old))

	if g.state == Stable && g.selectProtocol() == g.protocol.Value && s.fits(g, g.value()) {
		g.subscribe()
		s.emitGroup(g.id, g.value())
		resp := g.joined(m)
		if r.CanSkipAssignment {
			resp.SkipAssignment = m.id == g.leader
		} else {
			// Older clients cannot skip the assignment. They do when another member appears as
			// leader.
			resp.Leader, resp.Members = leader, nil
		}
		done(resp)
		return
	}
	// In CompletingRebalance the leader may know the old id and would assign partitions to it.
	m.waitToJoin(done)
	s.prepareOrComplete(now, g)
}

// fits reports whether a record of the group is small enough for the partition.
func (s *Shard) fits(g *classicGroup, v *groupValue) bool {
	return 4+len(g.id)+v.size() <= s.options.MaxRecordBytes
}

// prepareOrComplete starts a rebalance. If one is in progress, it checks whether all members have
// joined. A group that was empty keeps waiting for new members.
func (s *Shard) prepareOrComplete(now int64, g *classicGroup) {
	if g.state != PreparingRebalance {
		s.prepare(now, g)
	} else if g.previous != Empty && g.allJoined() {
		s.complete(now, g)
	}
}

// prepare starts a rebalance. Members with a waiting sync are told to join again at once, the
// others by their next heartbeat.
func (s *Shard) prepare(now int64, g *classicGroup) {
	if g.state == CompletingRebalance {
		s.refuseSyncs(now, g, wire.RebalanceInProgress)
	}
	for _, m := range g.members {
		s.synced(m)
	}
	g.watch.begin(now)
	g.initial = g.state == Empty
	g.turn(now, PreparingRebalance)
	if g.initial {
		g.grown = false
		g.delay = s.options.InitialRebalanceDelayMs
		g.remaining = max(g.rebalanceTimeoutMs()-g.delay, 0)
		s.timers.Plan(&g.rebalance, now+g.delay)
	} else if g.allJoined() {
		s.complete(now, g)
	} else {
		s.timers.Plan(&g.rebalance, now+g.rebalanceTimeoutMs())
	}
}

// expire handles the end of a wait.
func (g *classicGroup) expire(s *Shard, now int64) {
	switch {
	case g.state == CompletingRebalance || g.state == Stable:
		s.expireSyncs(now, g)
	case g.initial && g.grown && g.remaining != 0:
		g.grown = false
		delay := min(s.options.InitialRebalanceDelayMs, g.remaining)
		g.remaining = max(g.remaining-g.delay, 0)
		g.delay = delay
		s.timers.Plan(&g.rebalance, now+delay)
	default:
		s.complete(now, g)
	}
}

// complete ends the wait for joins and starts the next generation. Dynamic members that have not
// joined are removed. A static member stays until its session ends.
func (s *Shard) complete(now int64, g *classicGroup) {
	s.timers.Cancel(&g.rebalance)
	g.initial = false
	timeoutMs := g.rebalanceTimeoutMs()
	for _, m := range append([]*member(nil), g.members...) {
		if m.join != nil {
			continue
		}
		s.note(g.id, m.actor(), timedOutEvent("rejoin", timeoutMs))
		g.watch.awaited, g.watch.step = m.actor(), missedJoinStep
		if !m.instance.Valid {
			s.remove(g, m)
		}
	}
	if !g.electLeader() && len(g.members) > 0 {
		s.timers.Plan(&g.rebalance, now+max(g.rebalanceTimeoutMs(), minRetryMs))
		return
	}
	g.generation++
	g.unfinished = 0
	if len(g.members) == 0 {
		g.protocol = wire.NullString{}
		g.subscribe()
		g.turn(now, Empty)
		g.watch = rebalanceWatch{}
		s.emitGroup(g.id, g.value())
		return
	}
	g.protocol = wire.NullString{Value: g.selectProtocol(), Valid: true}
	g.subscribe()
	g.turn(now, CompletingRebalance)
	for _, m := range g.members {
		m.isNew = false
	}
	s.emitUnfinished(g)
	for _, m := range g.members {
		m.mustSync()
		s.prolong(now, m)
		if m.join != nil {
			m.respondToJoin(g.joined(m))
		}
	}
	s.timers.Plan(&g.rebalance, now+g.rebalanceTimeoutMs())
}

// electLeader keeps the leader if it has joined, or else takes the first member that has. It
// returns false if there is none.
func (g *classicGroup) electLeader() bool {
	if m := g.byID[g.leader]; m != nil && m.join != nil {
		return true
	}
	for _, m := range g.members {
		if m.join != nil {
			g.leader = m.id
			return true
		}
	}
	return false
}
