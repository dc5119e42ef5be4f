package group

import (
	"slices"

	"github.com/millrace/millrace/wire"
)

// A consumer group may have members with the classic protocol, so an application can change its
// protocol by a rolling restart. The coordinator translates:
//
//	JoinGroup   a heartbeat with the subscription and the owned partitions; the generation is the
//	            member epoch, and no member is the leader
//	SyncGroup   returns the assigned partitions
//	Heartbeat   REBALANCE_IN_PROGRESS when the member has a step to make
//
// The first member with the new protocol upgrades a classic group. The group is downgraded when the
// last one has left, and the classic members have one epoch, which becomes the generation. A member
// with another epoch would get ILLEGAL_GENERATION, and lose its partitions without a commit.

// upgrade makes a consumer group of a classic group with members. They keep their partitions, and
// their generation becomes their epoch.
func (s *Shard) upgrade(now int64, c *classicGroup) Refusal {
	cannot := func(why string) Refusal {
		return refuse(wire.GroupIDNotFound, "Cannot upgrade classic group %s to consumer group because %s.", c.id, why)
	}
	switch {
	case s.options.NoUpgrade:
		return cannot("online upgrade is disabled")
	case c.protocolType.Value != consumerProtocol:
		return cannot("the group does not use the consumer embedded protocol")
	case len(c.members) > s.options.Settings(Consumer, c.id).withDefaults().MaxSize:
		return cannot("the group size exceeds the consumer group maximum size")
	}
	type converted struct {
		id    string
		value []byte
		owned slots
	}
	var members []converted
	epoch := max(c.generation, firstEpoch)
	im := s.image()
	bytes := 0
	for _, m := range c.members {
		if m.isNew {
			continue // it owns nothing, and joins again
		}
		sub, ok := readSubscription(m.protocols[0].Metadata)
		assigned, userData, readable := readAssignment(m.assignment)
		switch {
		case !ok || !readable:
			return cannot("the embedded consumer protocol is malformed")
		case userData:
			return cannot("an unsupported custom assignor is in use. Please refer to the documentation or switch to a default assignor " +
				"before re-attempting the upgrade")
		case c.state != Stable:
			// A cooperative member keeps its partitions during a rebalance.
			assigned = append(assigned, sub.owned...)
		}
		info := memberInfo{instance: m.instance, rack: sub.rack, clientID: m.clientID, clientHost: m.clientHost,
			rebalanceTimeoutMs: m.rebalanceTimeoutMs, classicSessionMs: max(m.sessionTimeoutMs, 1)}
		x := converted{m.id, consumerMemberValue(info, consumerData{topics: noTopics.updated(sub.topics), protocols: m.protocols}),
			slotsOfNames(im, assigned, c.generation)}
		if len(c.id)+len(m.id)+max(len(x.value), x.owned.recordBytes())+64 > s.options.MaxRecordBytes {
			return cannot("a member is too large for a record")
		}
		members, bytes = append(members, x), bytes+len(x.owned)*(targetSlotBytes+heldSlotBytes)
	}
	if !s.admitsGrowth(c.id, bytes) {
		return noMemory
	}
	wasStable := c.state == Stable
	c.endClassic()
	for _, m := range c.members {
		m.respondToJoin(refusedJoin(m.id, wire.RebalanceInProgress))
		m.respondToSync(&SyncResponse{Code: wire.RebalanceInProgress})
	}
	g := c.becomeKind(Consumer).(*consumerGroup)
	g.writeEpoch(epoch, 0)
	g.writeTargetEpoch(now, epoch)
	for _, x := range members {
		g.write(g.types.member, x.id, x.value)
		g.write(g.types.target, x.id, g.targetValue(x.owned))
		g.writeProgress(g.members[x.id], &progress{epoch: c.generation, previousEpoch: c.generation, assigned: x.owned})
		g.prolong(now, g.members[x.id])
	}
	if wasStable && g.hasCompleteAssignment() {
		// The assignor need not run, so a static member changes its protocol without a rebalance.
		g.writeEpoch(epoch, g.fingerprint()+g.memberHash)
	}
	return Refusal{}
}

// hasCompleteAssignment reports whether each subscribed partition has exactly one owner, and no
// member has any other. A client has computed the assignment of a classic group, and may have
// missed a new partition or subscription.
func (g *consumerGroup) hasCompleteAssignment() bool {
	im, partitions := g.shard.image(), 0
	for name := range g.wanted {
		if t := im.TopicByName(name); t != nil {
			partitions += len(t.Partitions)
		}
	}
	for _, m := range g.order {
		for _, x := range m.assigned {
			if t := im.TopicByID(topicID(x.set)); t == nil || t.Partition(x.partition) == nil || !m.data.topics.has(t.Name) {
				return false
			}
		}
	}
	return len(g.holders) == partitions && g.held == partitions
}

func (g *consumerGroup) departed(now int64) { g.downgrade(now, nil, true) }

// mayDowngrade reports whether the group has only classic members, and may become a classic group.
func (g *consumerGroup) mayDowngrade() bool {
	o := &g.shard.options
	return g.classics > 0 && g.classics == len(g.members) && !o.NoDowngrade && len(g.members) <= o.MaxSize
}

// downgrade makes a classic group of a group that has only classic members, unless that would fail
// the next request of a member. The caller tries again after each JoinGroup and SyncGroup. joiner is
// the member whose JoinGroup has no response yet, or nil. The members rebalance if rebalance is
// set, or if one is not at its target. A group that does not fit the record of a classic group
// stays as it is.
func (g *consumerGroup) downgrade(now int64, joiner *consumerMember, rebalance bool) {
	if !g.mayDowngrade() {
		return
	}
	s := g.shard
	generation := g.order[0].epoch
	protocol := g.commonProtocol(g.order[0].data.protocols)
	if slices.ContainsFunc(g.order, func(m *consumerMember) bool {
		// A SyncGroup repeats the protocol that the member was told, which is its first one.
		maySync := m != joiner && m.deadline.Planned()
		return m.epoch != generation || (maySync && m.data.protocols[0].Name != protocol)
	}) {
		return
	}
	v := &groupValue{ProtocolType: consumerProtocol, Generation: generation, Protocol: wire.Str(protocol),
		Leader: wire.Str(g.order[0].id), StateSince: s.wall(now)}
	for _, m := range g.order {
		v.Members = append(v.Members, memberValue{ID: m.id, Instance: m.instance, ClientID: m.clientID, ClientHost: m.clientHost,
			RebalanceTimeoutMs: m.rebalanceTimeoutMs, SessionTimeoutMs: m.classicSessionMs,
			Subscription: (&member{protocols: m.data.protocols}).metadata(protocol), Assignment: g.classicAssignment(m)})
	}
	if protocol == "" || 4+len(g.id)+v.size() > s.options.MaxRecordBytes || v.check() != nil {
		return
	}
	rebalance = rebalance || g.state() != Stable
	g.emitTombstones()
	s.emitGroup(g.id, v)
	c := restoreClassic(g.group, v)
	c.loaded(now)
	if rebalance {
		s.prepare(now, c)
		s.emitUnfinished(c)
	}
}

// commonProtocol returns the first of some protocols that all classic members support, or "".
func (g *consumerGroup) commonProtocol(protocols []Protocol) string {
	for i := range protocols {
		if g.protocols[protocols[i].Name] == g.classics {
			return protocols[i].Name
		}
	}
	return ""
}

// classicAssignment returns the assigned partitions in the version of the member's subscription.
func (g *consumerGroup) classicAssignment(m *consumerMember) []byte {
	return appendAssignment(nil, m.data.protocols[0].Metadata, g.shard.image(), m.assigned)
}

// joinClassic responds to a JoinGroup at once, because the member waits for no other one.
func (g *consumerGroup) joinClassic(now int64, r *JoinRequest) *JoinResponse {
	s, protocols := g.shard, distinct(r.Protocols)
	if (s.options.NoUpgrade && s.options.NoDowngrade) || r.ProtocolType != consumerProtocol || g.commonProtocol(protocols) == "" {
		return s.refuseJoin(r, "", wire.InconsistentGroupProtocol)
	}
	id, old := r.Member, g.members[r.Member]
	if id == "" {
		id = s.options.NewID()
	}
	var refusal Refusal
	switch static := g.byInstance[r.Instance.Value]; {
	case r.Instance.Valid && r.Member != "":
		old, refusal = g.identify(r.Member, r.Instance)
	case r.Instance.Valid && static != nil:
		old = static
	case old == nil:
		refusal = g.checkSize()
	}
	sub, ok := readSubscription(protocols[0].Metadata)
	switch {
	case refusal.Code != wire.None:
		return s.refuseJoin(r, "", refusal.Code)
	case r.Member == "" && !r.Instance.Valid && r.RequireKnownMemberID:
		return refusedJoin(id, wire.MemberIDRequired)
	case !ok:
		return s.refuseJoin(r, "", wire.InconsistentGroupProtocol)
	}
	info := memberInfo{instance: r.Instance, rack: sub.rack, clientID: r.ClientID, clientHost: r.ClientHost,
		rebalanceTimeoutMs: r.RebalanceTimeoutMs, classicSessionMs: max(r.SessionTimeoutMs, 1)}
	changesProtocol := old != nil && old.classicSessionMs == 0
	upToDate, subscribed := g.hash == g.fingerprint()+g.memberHash, g.subscriptionHash()
	m, refusal := g.storeConsumer(old, id, info, consumerData{topics: noTopics.updated(sub.topics), protocols: protocols})
	if m == nil {
		return s.refuseJoin(r, "", refusal.Code)
	}
	if hash := g.fingerprint() + g.memberHash; upToDate && hash != g.hash && subscribed == g.subscriptionHash() && g.mayDowngrade() {
		// Only the vote for an assignor is gone. A classic group has no use for it, so as in Kafka the
		// epoch stays and the members keep their partitions.
		g.writeEpoch(g.epoch, hash)
	}
	g.step(now, m, slotsOfNames(s.image(), sub.owned, 0), true)
	s.timers.Plan(&m.deadline, now+int64(m.rebalanceTimeoutMs)) // deadline for its sync
	resp := &JoinResponse{Generation: m.epoch, Member: m.id, ProtocolType: wire.Str(consumerProtocol), ProtocolName: wire.Str(m.data.protocols[0].Name)}
	// Only a static member that replaces the last one with the new protocol causes no rebalance.
	g.downgrade(now, m, !changesProtocol)
	if g.released {
		resp.ProtocolName = s.classic(g.id).protocol
	}
	return resp
}

// subscriptionHash covers the members and their topics, but not the choice of the assignor.
func (g *consumerGroup) subscriptionHash() uint64 {
	return g.topicsHash(g.shard.image()) + g.regexHash + g.memberHash
}

// classicMember returns the member of a SyncGroup or Heartbeat.
func (g *consumerGroup) classicMember(id string, instance wire.NullString, generation int32) (*consumerMember, wire.Code) {
	switch m, refusal := g.identify(id, instance); {
	case m == nil:
		return nil, refusal.Code
	case m.classicSessionMs == 0:
		return nil, wire.UnknownMemberID
	case m.epoch != generation:
		return nil, wire.IllegalGeneration
	default:
		return m, wire.None
	}
}

func (g *consumerGroup) syncClassic(now int64, r *SyncRequest) *SyncResponse {
	m, code := g.classicMember(r.Member, r.Instance, r.Generation)
	if m == nil {
		return &SyncResponse{Code: code}
	}
	if differ(r.ProtocolType, wire.Str(consumerProtocol)) || differ(r.ProtocolName, wire.Str(m.data.protocols[0].Name)) {
		return &SyncResponse{Code: wire.InconsistentGroupProtocol}
	}
	g.shard.timers.Cancel(&m.deadline)
	g.prolong(now, m)
	if m.epoch < g.targetEpoch && m.phase != revoking {
		g.startDeadline(now, m) // deadline for its join
		return &SyncResponse{Code: wire.RebalanceInProgress}
	}
	resp := &SyncResponse{ProtocolType: r.ProtocolType, ProtocolName: r.ProtocolName, Assignment: g.classicAssignment(m)}
	g.downgrade(now, nil, true)
	return resp
}

// heartbeatClassic also runs the assignor, because the group may have no other members.
func (g *consumerGroup) heartbeatClassic(now int64, r *HeartbeatRequest) wire.Code {
	m, code := g.classicMember(r.Member, r.Instance, r.Generation)
	if m == nil {
		return code
	}
	g.prolong(now, m)
	g.raiseEpoch(now)
	g.assign(now)
	if m.epoch < g.targetEpoch || m.phase == revoking || (m.phase == waiting && g.next(m, nil).phase != waiting) {
		g.startDeadline(now, m) // deadline for its join
		return wire.RebalanceInProgress
	}
	return wire.None
}

// leaveClassic removes members of both protocols, because operators remove members by LeaveGroup.
func (g *consumerGroup) leaveClassic(now int64, r *LeaveRequest) *LeaveResponse {
	resp := &LeaveResponse{Members: make([]LeftMember, len(r.Members))}
	var leaving []*consumerMember
	seen := map[*consumerMember]bool{}
	for i, l := range r.Members {
		id := l.Member
		if static := g.byInstance[l.Instance.Value]; id == "" && l.Instance.Valid && static != nil {
			id = static.id
		}
		m, refusal := g.identify(id, l.Instance)
		resp.Members[i] = LeftMember{l.Member, l.Instance, refusal.Code}
		if m != nil && !seen[m] {
			leaving, seen[m] = append(leaving, m), true
			g.explained = true
			g.noteLeave(m.actor(), l)
		}
	}
	if len(leaving) > 0 {
		g.fence(now, leaving...)
	}
	return resp
}
