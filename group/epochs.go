package group

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Consumer, share and streams groups are one machine with three epochs:
//
//	members, subscriptions or topics change --> the group epoch rises          (raiseEpoch)
//	the assignor runs --> each member has a target, at the assignment epoch    (assign)
//	a member gives up what it must and gets what is free --> its member epoch  (reconcile)
//
// Heartbeats drive all three steps. There is no barrier: a member waits only for the slots that it
// is to get. A slot has one owner, because it is free only while no member's record lists it.
//
// All stored state changes by records. A decision calls write, which emits a record and applies it
// with the code of a replay. The state depends only on the last record of each key, so compaction
// may remove the others.
//
// A failover may keep only the first records of a decision. The hash in the group's record covers
// all inputs of the assignor, so the next heartbeat notices such a state and raises the epoch.

// epochGroup is the machine. A kind of group embeds it, and D is its data about a member.
type epochGroup[D any] struct {
	*group
	rules rules[D]
	types *recordTypes

	epoch       int32
	hash        uint64 // hash of the inputs of the assignor at this epoch
	targetEpoch int32  // the assignment epoch
	targetAt    int64  // wall time of the target; 0: unknown

	members    map[string]*epochMember[D]
	order      []*epochMember[D] // members, sorted by id
	byInstance map[string]*epochMember[D]
	holders    map[place][]holder[D] // only if types.exclusive
	memberHash uint64                // sum of the hashes of the members
	targeted   int                   // slots in all targets
	held       int                   // slots that members hold

	// The other fields are not stored.
	settings   Settings
	settingsAt int64 // index of the image that the settings are from, plus two; 0: none
	changedAt  int64 // when the group epoch last rose
	assignedAt int64 // when the last target was stored, or longAgo
	assigning  bool  // a worker computes a target
	// obstacle is the reason why the group gets no new target. It is tried again at retryAt.
	obstacle Refusal
	retryAt  int64
	released bool

	watch     rebalanceWatch
	explained bool // an event of the present decision is the cause of the next epoch
}

// longAgo is a monotonic time before all others.
const longAgo = -1 << 62

// firstEpoch is the epoch of a new group. It is not 0, because a member with epoch 0 is joining.
const firstEpoch = 1

// rules is the part of the machine that differs between the kinds. epochGroup has the methods that
// most kinds share, and a kind may override them.
type rules[D any] interface {
	epochMembership

	// fingerprint returns a hash of the inputs of the assignor, except those that setMember gets. It
	// is called at each heartbeat.
	fingerprint() uint64
	// plan prepares a run of the assignor for the members in epochGroup.order.
	plan() plan
	// subscribes reports whether a member still wants a set of slots.
	subscribes(m *epochMember[D], set string) bool
	// blocks reports whether another member's hold on a slot keeps m from getting it in a role.
	blocks(h holder[D], m *epochMember[D], wanted role) bool
	// next returns the progress of a member that has no revocation to confirm.
	next(m *epochMember[D], owned slots) progress
	// forget is called before the data of a member is replaced or removed.
	forget(m *epochMember[D])
	// tidyUp is called when members were removed, before the epoch rises.
	tidyUp()
	// departed is called afterwards. It may replace the membership.
	departed(now int64)
	// setName returns the name of the set of a slot, for people.
	setName(x slot) string

	// These methods return the values of records.
	epochValue(epoch int32, hash uint64) []byte
	memberValue(info memberInfo, data D) []byte
	targetValue(target slots) []byte
	progressValue(p *progress) []byte
}

// epochMembership is a membership that embeds an epochGroup.
type epochMembership interface {
	membership
	// apply applies a record of this kind of group. An impossible record changes nothing.
	apply(k *recordKey, value []byte) error
	// writeEpoch writes the record of the group.
	writeEpoch(epoch int32, hash uint64)
}

func (g *epochGroup[D]) init(of *group, r rules[D], types *recordTypes) {
	*g = epochGroup[D]{group: of, rules: r, types: types, epoch: firstEpoch, targetEpoch: firstEpoch,
		members: map[string]*epochMember[D]{}, changedAt: longAgo, assignedAt: longAgo}
}

// Refusal is the error of a request. The zero value means success.
type Refusal struct {
	Code    wire.Code
	Message string
}

func refuse(code wire.Code, format string, args ...any) Refusal {
	return Refusal{code, fmt.Sprintf(format, args...)}
}

// noMemory makes a client repeat its request.
var noMemory = Refusal{wire.CoordinatorNotAvailable, "The coordinator has no memory left for groups or their offsets. " +
	"Delete unused groups with millrace group delete --match REGEX, or give the broker more memory."}

// Client is the sender of a heartbeat.
type Client struct {
	ID, Host string
	// MayDescribe reports whether the client may see a topic. A worker may call it after the request
	// gets its response. nil: it may see all.
	MayDescribe func(topic string) bool
}

// existing returns a group of a kind, without creating it.
func existing[T epochMembership](s *Shard, groupID string, kind Kind) (m T, refusal Refusal) {
	if s.groups[groupID] == nil {
		return m, refuse(wire.GroupIDNotFound, "Group %s not found.", groupID)
	}
	return open[T](s, groupID, kind, false, 0)
}

// open returns the group for a heartbeat. For a joining member it creates the group, or replaces a
// classic group without members. bytes is the memory that this member needs. A share group does not
// replace a classic one, because it would not use the offsets.
func open[T epochMembership](s *Shard, groupID string, kind Kind, joins bool, bytes int) (m T, refusal Refusal) {
	g := s.groups[groupID]
	if g != nil {
		if m, ok := g.membership.(T); ok {
			return m, refusal
		}
	}
	switch {
	case g == nil && !joins:
		return m, refuse(wire.GroupIDNotFound, "%s%s group %s not found.", strings.ToUpper(kind.String()[:1]), kind.String()[1:], groupID)
	case g != nil && (!joins || kind == Share || g.membership.kind() != Classic || !g.membership.isEmpty()):
		return m, refuse(wire.GroupIDNotFound, "Group %s is not a %s group.", groupID, kind)
	case g == nil && !s.admitsGroup(groupID, bytes), g != nil && !s.admitsMember(groupID, bytes):
		return m, noMemory
	case g == nil:
		g = s.create(-1, groupID).group
	default:
		g.endClassic()
	}
	epoch := int32(firstEpoch)
	if kind == Share {
		epoch = s.deletedShares.nextEpoch(groupID)
	}
	m = g.becomeKind(kind).(T)
	m.writeEpoch(epoch, 0)
	return m, refusal
}

// becomeKind gives the group a membership of a kind with epochs, without members.
func (g *group) becomeKind(kind Kind) (m epochMembership) {
	switch kind {
	case Consumer:
		m = newConsumerGroup(g)
	case Share:
		m = newShareGroup(g)
	case Streams:
		m = newStreamsGroup(g)
	}
	g.become(m)
	g.charge(epochGroupOverhead)
	return m
}

// image returns the cluster image. It may change between two calls.
func (s *Shard) image() *meta.Image { return s.options.Image() }

// config returns the settings of the group.
func (g *epochGroup[D]) config() *Settings {
	if at := g.shard.image().Index() + 2; at != g.settingsAt {
		g.settingsAt, g.settings = at, g.shard.options.Settings(g.types.kind, g.id).withDefaults()
	}
	return &g.settings
}

// hashOf returns a hash of texts that is the same on all nodes. Sums of such hashes are good hashes
// of sets.
func hashOf(number uint64, texts ...string) uint64 {
	h := fnv.New64a()
	for _, text := range texts {
		h.Write([]byte(text))
		h.Write([]byte{0})
	}
	// FNV is almost linear in its last bytes. The finalizer of SplitMix64 is not.
	x := h.Sum64() + number*0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// raiseEpoch raises the group epoch if an input of the assignor has changed. A group without
// members needs no assignor, so it is at its target at once.
func (g *epochGroup[D]) raiseEpoch(now int64) {
	hash := g.rules.fingerprint() + g.memberHash
	if hash == g.hash {
		g.explained = false
		return
	}
	g.writeEpoch(g.epoch+1, hash)
	g.watchEpoch(now)
	g.explained = false
	g.changedAt = now
	if len(g.members) == 0 {
		g.writeTargetEpoch(now, g.epoch)
		g.assignedAt, g.obstacle = longAgo, Refusal{}
	}
}

// step does all that a heartbeat of a member causes after its data is stored. owned has the slots
// that the client reports, or is nil. resubscribed tells that the member may have given up sets. It
// returns whether the client must be told its assignment.
//
// The assignment is repeated until the client has reported it, because a client may drop slots of a
// topic that it does not know yet.
func (g *epochGroup[D]) step(now int64, m *epochMember[D], owned slots, resubscribed bool) (tell bool) {
	g.raiseEpoch(now)
	g.assign(now)
	before := m.assigned
	g.reconcile(now, m, owned, resubscribed)
	g.prolong(now, m)
	if !before.same(m.assigned) {
		m.unreported = g.types.exclusive // the others report nothing
		return true
	}
	if m.unreported && owned != nil && m.assigned.within(owned) {
		m.unreported = false
	}
	return m.unreported
}

func (g *epochGroup[D]) kind() Kind { return g.types.kind }

func (g *epochGroup[D]) count() int { return len(g.members) }

func (g *epochGroup[D]) isEmpty() bool { return len(g.members) == 0 }

func (g *epochGroup[D]) state() State {
	switch {
	case len(g.members) == 0:
		return Empty
	case g.epoch > g.targetEpoch:
		return Assigning
	case slices.ContainsFunc(g.order, func(m *epochMember[D]) bool { return !g.atTarget(m) }):
		return Reconciling
	}
	return Stable
}

func (g *epochGroup[D]) atTarget(m *epochMember[D]) bool {
	return m.phase == settled && m.epoch == g.targetEpoch
}

func (g *epochGroup[D]) listing() Listing {
	return Listing{Group: g.id, ProtocolType: g.types.kind.String(), State: g.state(), Kind: g.types.kind}
}

func (g *epochGroup[D]) tidyUp() {}

func (g *epochGroup[D]) departed(int64) {}

// loaded starts all timers again. It mends decisions that a failover has cut short: it removes the
// rest of a member, and has a member without a target assigned.
func (g *epochGroup[D]) loaded(now int64) {
	for _, m := range slices.Clone(g.order) {
		if !m.described {
			g.remove(m)
			continue
		}
		if !m.hasTarget && g.targetEpoch >= g.epoch {
			g.hash = 0
		}
		g.prolong(now, m)
		g.watchRevocation(now, m)
	}
}

func (g *epochGroup[D]) release() {
	g.released = true
	g.shard.population[g.types.kind].Charge(-len(g.members))
	for _, m := range g.order {
		g.stopTimers(m)
	}
}

func (g *epochGroup[D]) setName(x slot) string {
	if t := g.shard.image().TopicByID(topicID(x.set)); t != nil {
		return t.Name
	}
	return topicID(x.set).String()
}

func (g *epochGroup[D]) print(b *strings.Builder) {
	fmt.Fprintf(b, "%s: %s %s epoch=%d target=%d\n", g.id, g.types.kind, g.rules.listing().State, g.epoch, g.targetEpoch)
	for _, m := range g.order {
		fmt.Fprintf(b, "  %s", m.id)
		if m.instance.Valid {
			fmt.Fprintf(b, " instance=%s", m.instance.Value)
		}
		if m.classicSessionMs != 0 {
			b.WriteString(" classic")
		}
		fmt.Fprintf(b, " %s target=%s\n", m.progress.text(g.rules.setName), m.target.text(g.rules.setName))
	}
}
