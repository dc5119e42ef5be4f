package group

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/wire"
)

// The member epochs of a heartbeat that are no epochs.
const (
	joinEpoch  = 0
	leaveEpoch = -1
	awayEpoch  = -2 // a static member stops, and its slots are kept until its session ends
)

// epochMember is a member of an epochGroup. Each of its three records creates it, and it exists
// until all are tombstones.
type epochMember[D any] struct {
	group *epochGroup[D]
	id    string

	// The record of the member.
	memberInfo
	data  D
	hash  uint64 // hash of the member's part of the assignor's input
	bytes int    // memory of info and data

	target slots
	progress

	described, hasTarget, hasProgress bool // each flag says that one of the three records exists

	client *events.Client // sender of the heartbeat that has stored the member; nil after a replay

	unreported bool  // the client has not reported that it owns all assigned slots
	taking     bool  // the client has not reported anything since it got new slots
	session    timer // ends the session
	deadline   timer // ends the time for a revocation, or for a step of the classic protocol
}

// memberInfo is what all kinds store about a member.
type memberInfo struct {
	instance, rack       wire.NullString
	clientID, clientHost string
	rebalanceTimeoutMs   int32
	// classicSessionMs is the session time-out of a member that uses the classic protocol, else 0.
	classicSessionMs int32
}

func (i *memberInfo) size() int {
	return epochMemberOverhead + len(i.instance.Value) + len(i.rack.Value) + len(i.clientID) + len(i.clientHost)
}

// updated returns the info after a heartbeat. Null and -1 leave a field as it is.
func (i memberInfo) updated(c *Client, instance, rack wire.NullString, rebalanceTimeoutMs int32) memberInfo {
	i.clientID = c.ID
	i.clientHost = c.Host
	i.classicSessionMs = 0
	if instance.Valid {
		i.instance = instance
	}
	if rack.Valid {
		i.rack = rack
	}
	if rebalanceTimeoutMs != -1 {
		i.rebalanceTimeoutMs = rebalanceTimeoutMs
	}
	return i
}

// claim is the identity that a heartbeat claims.
type claim struct {
	member   string
	instance wire.NullString
	epoch    int32
	owned    slots // nil: the client does not say
}

// identify returns the member with an id, or the current member of a static instance.
func (g *epochGroup[D]) identify(id string, instance wire.NullString) (*epochMember[D], Refusal) {
	if !instance.Valid {
		if m := g.members[id]; m != nil {
			return m, Refusal{}
		}
		return nil, refuse(wire.UnknownMemberID, "Member %s is not a member of group %s.", id, g.id)
	}
	switch m := g.byInstance[instance.Value]; {
	case m == nil:
		return nil, refuse(wire.UnknownMemberID, "Instance id %s is unknown.", instance.Value)
	case m.id != id:
		return nil, refuse(wire.FencedInstanceID, "Static member %s with instance id %s was fenced by member %s.", id, instance.Value, m.id)
	default:
		return m, Refusal{}
	}
}

// admit checks a heartbeat that does not leave, and changes nothing. It returns nil for a new
// member. For a static member that returns, it returns the member that is away, which may have
// another id.
func (g *epochGroup[D]) admit(c *claim) (*epochMember[D], Refusal) {
	if c.epoch == joinEpoch {
		if m := g.byInstance[c.instance.Value]; c.instance.Valid && m != nil {
			if m.epoch != awayEpoch && m.classicSessionMs == 0 && m.id != c.member {
				holder := m.actor().client
				g.shard.note(g.id, g.shard.sender(), Event{Kind: events.MemberRefused, Affected: holder.ClientID,
					Cause: wire.UnreleasedInstanceID.String() + ": the static instance " + quoted(c.instance.Value) + " belongs to " + holder.Name()})
				return nil, refuse(wire.UnreleasedInstanceID,
					"Static member %s with instance id %s cannot join the group because the instance id is owned by %s member.",
					c.member, c.instance.Value, m.id)
			}
			return m, Refusal{}
		}
		if m := g.members[c.member]; m != nil {
			return m, Refusal{}
		}
		return nil, g.checkSize()
	}
	m, refusal := g.identify(c.member, c.instance)
	if m == nil || c.epoch == m.epoch {
		return m, refusal
	}
	how := "greater"
	if c.epoch < m.epoch {
		// The response with the new epoch may have been lost.
		if c.epoch == m.previousEpoch && (!g.types.exclusive || (c.owned != nil && c.owned.within(m.assigned))) {
			return m, Refusal{}
		}
		how = "smaller"
	}
	return nil, refuse(wire.FencedMemberEpoch, "The %s group member has a %s member epoch (%d) than the one known by the group coordinator (%d). "+
		"The member must abandon all its partitions and rejoin.", g.types.kind, how, c.epoch, m.epoch)
}

// checkSize refuses one more member in a full group.
func (g *epochGroup[D]) checkSize() Refusal {
	if most := g.config().MaxSize; len(g.members) >= most {
		return refuse(wire.GroupMaxSizeReached, "The %s group has reached its maximum capacity of %d members.", g.types.kind, most)
	}
	return Refusal{}
}

// store writes the record of a member, and returns the member. old is the result of admit, and is
// replaced if it has another id. more is the memory that the kind needs for the change.
func (g *epochGroup[D]) store(old *epochMember[D], id string, info memberInfo, data D, more int) (*epochMember[D], Refusal) {
	s, value := g.shard, g.rules.memberValue(info, data)
	more += info.size() + len(id)
	fits := s.admitsMember
	if old != nil {
		more, fits = more-old.size()-len(old.id), s.admitsGrowth
	}
	switch size := len(g.id) + len(id) + len(value); {
	case size > s.options.MaxRecordBytes:
		return nil, refuse(wire.InvalidRequest, "The member takes %d bytes in its record, more than the limit of %d. Subscribe to fewer topics.",
			size, s.options.MaxRecordBytes)
	case more > 0 && g.bytes-g.slotBytes()+more > s.options.MaxGroupBytes:
		return nil, refuse(wire.GroupMaxSizeReached, "The members of a group may take %d bytes of memory. Use fewer members, or smaller subscriptions.",
			s.options.MaxGroupBytes)
	case !fits(g.id, more):
		return nil, noMemory
	}
	var before *epochMember[D] // a copy, because the records change old
	if old != nil {
		before = new(*old)
	}
	if old == nil || old.id == id {
		g.write(g.types.member, id, value)
	} else {
		// The slots of a static member pass to its new client.
		target, p := old.target, old.progress
		p.epoch, p.previousEpoch = joinEpoch, joinEpoch
		g.remove(old)
		g.write(g.types.member, id, value)
		g.write(g.types.target, id, g.rules.targetValue(target))
		g.write(g.types.progress, id, g.rules.progressValue(&p))
	}
	m := g.members[id]
	m.client = s.options.Sender().Client
	g.noteStored(before, m)
	return m, Refusal{}
}

// leave handles a heartbeat with leaveEpoch or awayEpoch.
func (g *epochGroup[D]) leave(now int64, c *claim) Refusal {
	m, refusal := g.identify(c.member, c.instance)
	switch {
	case m == nil:
	case c.epoch == leaveEpoch:
		g.noteCause(m.actor(), Event{Kind: events.Left, Cause: "left"})
		g.fence(now, m)
	default:
		g.shard.note(g.id, m.actor(), Event{Kind: events.Left,
			Cause: "left, and the static instance " + quoted(m.instance.Value) + " keeps its partitions until its session expires"})
		// The next client of the instance starts at epoch 0, and may commit with every epoch.
		p := progress{epoch: awayEpoch, previousEpoch: m.previousEpoch, phase: m.phase, assigned: slices.Clone(m.assigned)}
		for i := range p.assigned {
			p.assigned[i].epoch = 0
		}
		g.writeProgress(m, &p)
		g.shard.timers.Cancel(&m.deadline)
	}
	return refusal
}

// fence removes members and raises the epoch. The membership may be another one afterwards.
func (g *epochGroup[D]) fence(now int64, members ...*epochMember[D]) {
	for _, m := range members {
		g.remove(m)
	}
	g.rules.tidyUp()
	g.raiseEpoch(now)
	g.rules.departed(now)
}

// remove writes the tombstones of a member.
func (g *epochGroup[D]) remove(m *epochMember[D]) {
	for _, recordType := range [...]int16{g.types.progress, g.types.target, g.types.member} {
		g.write(recordType, m.id, nil)
	}
}

// prolong starts the session of a member again.
func (g *epochGroup[D]) prolong(now int64, m *epochMember[D]) {
	g.shard.timers.Plan(&m.session, now+g.sessionMs(m))
}

func (g *epochGroup[D]) sessionMs(m *epochMember[D]) int64 {
	if m.classicSessionMs != 0 {
		return int64(m.classicSessionMs)
	}
	return g.config().SessionTimeoutMs
}

// reportIsBehind reports whether the first report after new slots lacks them. The client may be
// confirming an earlier assignment, and take them next. So this report must not free them.
func (m *epochMember[D]) reportIsBehind(owned slots) bool {
	if !m.taking || owned == nil {
		return false
	}
	m.taking = false
	return !m.assigned.within(owned)
}

// startDeadline gives a member its rebalance time-out, unless that runs already.
func (g *epochGroup[D]) startDeadline(now int64, m *epochMember[D]) {
	if !m.deadline.Planned() {
		g.shard.timers.Plan(&m.deadline, now+int64(m.rebalanceTimeoutMs))
	}
}

func (g *epochGroup[D]) stopTimers(m *epochMember[D]) {
	g.shard.timers.Cancel(&m.session)
	g.shard.timers.Cancel(&m.deadline)
}

// expire removes a member that has missed the end of its session, or its deadline.
func (m *epochMember[D]) expire(s *Shard, now int64) {
	s.options.Counters.kinds[m.group.types.kind].expired.Add(1)
	m.group.noteExpiry(m)
	m.group.fence(now, m)
}

// member returns a member for one of its records, and creates it if necessary.
func (g *epochGroup[D]) member(id string) *epochMember[D] {
	m := g.members[id]
	if m == nil {
		m = &epochMember[D]{group: g, id: id}
		m.session.Owner, m.deadline.Owner = m, m
		g.members[id] = m
		g.order = slices.Insert(g.order, g.indexOf(id), m)
		g.charge(len(id))
		g.shard.population[g.types.kind].Charge(1)
	}
	return m
}

// dropIfGone removes a member without records.
func (g *epochGroup[D]) dropIfGone(m *epochMember[D]) {
	if m.described || m.hasTarget || m.hasProgress {
		return
	}
	g.stopTimers(m)
	delete(g.members, m.id)
	at := g.indexOf(m.id)
	g.order = slices.Delete(g.order, at, at+1)
	g.charge(-len(m.id))
	g.shard.population[g.types.kind].Charge(-1)
}

func (g *epochGroup[D]) indexOf(id string) int {
	at, _ := slices.BinarySearchFunc(g.order, id, func(m *epochMember[D], id string) int { return strings.Compare(m.id, id) })
	return at
}
