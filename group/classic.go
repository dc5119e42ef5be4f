package group

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/wire"
)

// classicGroup is a group whose members agree on generations with JoinGroup and SyncGroup.
type classicGroup struct {
	*group
	state      State
	previous   State
	stateSince int64 // wall time; -1: unknown
	generation int32

	protocolType wire.NullString // kept when the last member has left
	protocol     wire.NullString // protocol of this generation
	leader       string          // member id, or empty
	members      []*member       // members in the order of joining
	byID         map[string]*member
	byInstance   map[string]*member
	pending      map[string]*pendingMember
	votes        map[string]int // number of members that support a protocol
	joining      int            // members with a waiting join
	unsynced     int            // members that have not synced in this generation

	// subscribed has the topics of this generation's consumers, or nil if they are unknown.
	subscribed map[string]struct{}

	// rebalance ends the wait for joins in PreparingRebalance, and the wait for syncs in
	// CompletingRebalance and Stable.
	rebalance timer
	initial   bool  // the wait for joins began with an empty group
	delay     int64 // last step of an initial wait in ms
	remaining int64 // how much longer the initial wait may get
	grown     bool  // a member came during an initial wait

	unfinished int // records of an unfinished rebalance in this generation

	watch rebalanceWatch
}

// becomeClassic makes the group a classic one without members.
func (g *group) becomeClassic(since int64) *classicGroup {
	c := &classicGroup{group: g, previous: Dead, stateSince: since}
	c.rebalance.Owner = c
	g.become(c)
	return c
}

// classic returns a classic group, or nil.
func (s *Shard) classic(groupID string) *classicGroup { return find[*classicGroup](s, groupID) }

func (g *classicGroup) kind() Kind { return Classic }

func (g *classicGroup) listing() Listing {
	return Listing{Group: g.id, ProtocolType: g.protocolType.Value, State: g.state}
}

func (g *classicGroup) count() int { return len(g.members) }

func (g *classicGroup) isEmpty() bool { return g.state == Empty }

func (g *classicGroup) emitTombstones() { g.shard.emit(appendGroupKey(nil, g.id), nil) }

func (g *classicGroup) release() {
	timers := &g.shard.timers
	timers.Cancel(&g.rebalance)
	for _, m := range g.members {
		timers.Cancel(&m.session)
	}
	for _, p := range g.pending {
		timers.Cancel(&p.session)
	}
}

func (s *Shard) emitGroup(id string, v *groupValue) {
	key := appendGroupKey(make([]byte, 0, 4+len(id)), id)
	s.emit(key, appendGroupValue(make([]byte, 0, v.size()), v))
}

// value returns the group in the form of its record.
func (g *classicGroup) value() *groupValue {
	v := &groupValue{ProtocolType: g.protocolType.Value, Generation: g.generation, Protocol: g.protocol,
		Leader: wire.NullString{Value: g.leader, Valid: g.leader != ""}, StateSince: g.stateSince}
	for _, m := range g.members {
		v.Members = append(v.Members, memberValue{ID: m.id, Instance: m.instance, ClientID: m.clientID, ClientHost: m.clientHost,
			RebalanceTimeoutMs: m.rebalanceTimeoutMs, SessionTimeoutMs: m.sessionTimeoutMs,
			Subscription: m.metadata(g.protocol.Value), Assignment: m.assignment})
	}
	return v
}

func (g *classicGroup) turn(now int64, to State) {
	g.previous = g.state
	g.state = to
	g.stateSince = g.shard.wall(now)
}

// add adds a member.
func (g *classicGroup) add(m *member) {
	m.group = g
	if g.byID == nil {
		g.byID = map[string]*member{}
		g.byInstance = map[string]*member{}
		g.votes = map[string]int{}
	}
	if len(g.members) == 0 {
		g.protocolType.Valid = true
	}
	g.leader = cmp.Or(g.leader, m.id)
	g.members = append(g.members, m)
	g.byID[m.id] = m
	if m.instance.Valid {
		g.byInstance[m.instance.Value] = m
	}
	g.vote(m.protocols, 1)
	g.charge(m.size())
}

// vote adds (by is 1) or subtracts (by is -1) the protocols of a member.
func (g *classicGroup) vote(protocols []Protocol, by int) {
	for i := range protocols {
		name := protocols[i].Name
		if g.votes[name] += by; g.votes[name] == 0 {
			delete(g.votes, name)
		}
	}
}

// remove removes a member, and responds to its waiting requests with UNKNOWN_MEMBER_ID.
func (s *Shard) remove(g *classicGroup, m *member) {
	if g.state == PreparingRebalance && m.join == nil {
		g.watch.awaited, g.watch.step = m.actor(), missedJoinStep
	}
	m.respondToJoin(refusedJoin("", wire.UnknownMemberID))
	m.respondToSync(&SyncResponse{Code: wire.UnknownMemberID})
	s.synced(m)
	s.timers.Cancel(&m.session)
	g.charge(-m.size())
	g.vote(m.protocols, -1)
	at := slices.Index(g.members, m)
	g.members = slices.Delete(g.members, at, at+1)
	delete(g.byID, m.id)
	if m.instance.Valid {
		delete(g.byInstance, m.instance.Value)
	}
	if g.leader == m.id {
		g.leader = ""
		if len(g.members) > 0 {
			g.leader = g.members[0].id
		}
	}
}

func (s *Shard) removePending(g *classicGroup, p *pendingMember) {
	s.timers.Cancel(&p.session)
	g.charge(-p.size())
	delete(g.pending, p.id)
}

// check verifies that a request comes from a member, and from the current member of a static
// instance (KIP-345).
func (g *classicGroup) check(id string, instance wire.NullString) wire.Code {
	if instance.Valid {
		m := g.byInstance[instance.Value]
		if m == nil {
			return wire.UnknownMemberID
		}
		if m.id != id {
			return wire.FencedInstanceID
		}
	}
	if g.byID[id] == nil {
		return wire.UnknownMemberID
	}
	return wire.None
}

// supports reports whether a client with these protocols can join: all members must have one of
// them in common.
func (g *classicGroup) supports(protocolType string, protocols []Protocol) bool {
	if g.state == Empty {
		return protocolType != "" && len(protocols) > 0
	}
	if !g.protocolType.Valid || g.protocolType.Value != protocolType {
		return false
	}
	return slices.ContainsFunc(protocols, func(p Protocol) bool { return g.votes[p.Name] == len(g.members) })
}

// selectProtocol lets each member vote for its first protocol that all members support. The most
// votes win. Among equals the first vote wins.
func (g *classicGroup) selectProtocol() string {
	votes := map[string]int{}
	var order []string
	for _, m := range g.members {
		for i := range m.protocols {
			if name := m.protocols[i].Name; g.votes[name] == len(g.members) {
				if votes[name]++; votes[name] == 1 {
					order = append(order, name)
				}
				break
			}
		}
	}
	best := ""
	for _, name := range order {
		if votes[name] > votes[best] {
			best = name
		}
	}
	return best
}

// subscribe reads the topics of this generation's consumers. They remain unknown for other protocol
// types and for unreadable metadata.
func (g *classicGroup) subscribe() {
	g.subscribed = nil
	if g.protocolType.Value != consumerProtocol || (len(g.members) > 0 && !g.protocol.Valid) {
		return
	}
	topics := map[string]struct{}{}
	for _, m := range g.members {
		if !addSubscription(topics, m.metadata(g.protocol.Value)) {
			return
		}
	}
	g.subscribed = topics
}

// wants reports whether members may use the offsets of a topic. While the topics of consumers are
// unknown, it returns true.
func (g *classicGroup) wants(topic string) bool {
	if g.subscribed == nil {
		return g.protocolType.Value == consumerProtocol
	}
	_, ok := g.subscribed[topic]
	return ok
}

// rebalanceTimeoutMs returns the longest rebalance time-out of the members.
func (g *classicGroup) rebalanceTimeoutMs() int64 {
	longest := int32(0)
	for _, m := range g.members {
		longest = max(longest, m.rebalanceTimeoutMs)
	}
	return int64(longest)
}

func (g *classicGroup) allJoined() bool { return g.joining == len(g.members) && len(g.pending) == 0 }

// checkCommit verifies that a commit comes from a member of this generation, or from a consumer
// that uses no membership. Older producers do not know the member of their consumer. So a commit in
// a transaction is accepted without a member, also while the group rebalances. An accepted commit
// of a member extends its session.
func (g *classicGroup) checkCommit(now int64, r *CommitRequest) wire.Code {
	transactional := r.Producer != nil
	switch {
	case r.Generation < 0 && g.state == Empty:
		return wire.None
	case r.Generation < 0 && r.Member == "" && !r.Instance.Valid:
		if transactional {
			return wire.None
		}
		return wire.UnknownMemberID // the partitions belong to the members
	}
	if code := g.check(r.Member, r.Instance); code != wire.None {
		return code
	}
	if r.Generation != g.generation {
		return wire.IllegalGeneration
	}
	if transactional {
		return wire.None
	}
	if g.state == CompletingRebalance { // its partitions may already belong to another member
		return wire.RebalanceInProgress
	}
	g.shard.prolong(now, g.byID[r.Member])
	return wire.None
}

func (g *classicGroup) checkFetch(*FetchRequest) wire.Code { return wire.None }

func (g *classicGroup) checkDeleteOffsets() wire.Code {
	if g.state != Empty && g.protocolType.Value != consumerProtocol {
		return wire.NonEmptyGroup // the topics of the members are unknown
	}
	return wire.None
}

// retention lets no offset expire during a rebalance, nor while the topics of the members are
// unknown. It counts from the time at which the last member left.
func (g *classicGroup) retention() retention {
	r := retention{from: -1, ofGroup: true}
	r.ofOffsets = !g.protocolType.Valid || g.state == Empty || (g.state == Stable && g.protocolType.Value == consumerProtocol && g.subscribed != nil)
	if g.protocolType.Valid && g.state == Empty {
		r.from = g.stateSince
	}
	return r
}
