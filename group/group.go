// Package group decides for the coordinator of classic consumer groups: membership, generations,
// assignments and committed offsets. It behaves like the group coordinator of Kafka 4.4, with the
// same error codes in the same order. Unlike Kafka, it also stores a rebalance in progress.
//
// A [Shard] holds all groups of one partition of __consumer_offsets. It is pure. It gets the time
// and random ids as arguments. After each call, TakeRecords returns the records to append to the
// offsets partition. Answers come as results or through funcs. The caller holds each answer back
// until the records that were emitted before it are durable, so that no answer reports a change
// that a crash can undo. If the records cannot become durable, the caller drops the shard and
// replays the partition into a new one. Nothing is rolled back here.
package group

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/base/budget"
	"github.com/millrace/millrace/internal/base/schedule"
	"github.com/millrace/millrace/wire"
)

// Options are the settings of a shard. The zero value has Kafka's defaults.
type Options struct {
	// InitialRebalanceDelayMs is how long a new group waits for more members. 0: 3,000; negative:
	// no delay.
	InitialRebalanceDelayMs int64
	MinSessionMs            int64 // shortest session time-out; 0: 6,000, negative: no limit
	MaxSessionMs            int64 // longest session time-out; 0: 1,800,000, negative: no limit
	MaxSize                 int   // members of a group; 0: 2,147,483,647
	// MaxMetadataBytes limits the metadata of a committed offset, in UTF-16 characters as in Kafka.
	// 0: 4,096; negative: none.
	MaxMetadataBytes int
	// MaxRecordBytes limits key and value of a group's record. 0: 1,048,460, which fits a batch of
	// the default max.message.bytes.
	MaxRecordBytes     int
	MaxGroupBytes      int   // memory of the members of a group; 0: 16 MiB
	OffsetsRetentionMs int64 // for offsets that no member uses; 0: 7 days

	// Members limits the memory of all groups and members, Offsets that of all committed offsets.
	// Shards may share them. nil: 256 MiB and 1 GiB. Above the limit, new groups, members and
	// offsets are refused. Existing ones continue, and members may grow by another quarter.
	Members, Offsets *Memory

	// NewID returns a random UUID as text of 36 characters, for member ids. It is required.
	NewID func() string
	// Wall returns ms since 1970, for the records and the retention of offsets. Time-outs use the
	// arguments called now, which should come from a monotonic clock. nil: now is used for both.
	Wall func() int64
}

const (
	// newMemberJoinMs limits the wait in the first join of a member, which cannot send heartbeats
	// yet. Nothing else would show that its client has gone.
	newMemberJoinMs = 5 * 60 * 1000
	// maxPending limits the ids of one group that were given to clients and not yet used.
	maxPending = 4096
	// maxMemberID is the longest member id that an answer can carry.
	maxMemberID = 1<<15 - 1
	// minRetryMs is the shortest time between two attempts of a rebalance that no member has
	// joined.
	minRetryMs = 1000
)

// wall returns the time since 1970 at the moment now.
func (s *Shard) wall(now int64) int64 {
	if s.options.Wall == nil {
		return now
	}
	return s.options.Wall()
}

func (o Options) withDefaults() Options {
	if o.InitialRebalanceDelayMs == 0 {
		o.InitialRebalanceDelayMs = 3000
	}
	o.InitialRebalanceDelayMs = max(o.InitialRebalanceDelayMs, 0)
	if o.MinSessionMs == 0 {
		o.MinSessionMs = 6000
	}
	o.MinSessionMs = max(o.MinSessionMs, 0)
	if o.MaxSessionMs == 0 {
		o.MaxSessionMs = 1800000
	}
	if o.MaxSize == 0 {
		o.MaxSize = 1<<31 - 1
	}
	if o.MaxMetadataBytes == 0 {
		o.MaxMetadataBytes = 4096
	}
	o.MaxMetadataBytes = max(o.MaxMetadataBytes, 0)
	if o.MaxRecordBytes == 0 {
		o.MaxRecordBytes = 1048460
	}
	if o.MaxGroupBytes == 0 {
		o.MaxGroupBytes = 16 << 20
	}
	if o.Members == nil {
		o.Members = &Memory{Max: 256 << 20}
	}
	if o.Offsets == nil {
		o.Offsets = &Memory{Max: 1 << 30}
	}
	if o.OffsetsRetentionMs == 0 {
		o.OffsetsRetentionMs = 7 * 24 * 60 * 60 * 1000
	}
	return o
}

// Shard holds all groups and committed offsets of one partition of __consumer_offsets. One
// goroutine at a time may call it. The funcs that it calls must not call it back. now is in ms
// and does not go back; see Options.Wall.
type Shard struct {
	options  Options
	groups   map[string]*group
	timers   schedule.Queue[timerOwner]
	records  []Record
	position int64          // number of records that were replayed or emitted
	members  budget.Account // groups and members
	offsets  budget.Account
	// transactions has, by producer id, the partitions with an offset in its open transaction.
	transactions map[int64]map[offsetID]struct{}
}

// New returns an empty shard. Replay feeds it the records of its partition, and Loaded makes it
// active.
func New(o Options) *Shard {
	o = o.withDefaults()
	return &Shard{options: o, groups: map[string]*group{}, transactions: map[int64]map[offsetID]struct{}{}, members: newAccount(o.Members),
		offsets: newAccount(o.Offsets)}
}

// TakeRecords returns the records that were emitted since the last call, in order. The caller owns
// them.
func (s *Shard) TakeRecords() []Record {
	rs := s.records
	s.records = nil
	return rs
}

// group is one group with its offsets. A group without members may have only offsets. Then it has
// no protocol type.
type group struct {
	shard      *Shard
	id         string
	state      State
	previous   State
	stateSince int64 // wall time; -1: unknown
	generation int32

	protocolType wire.NullString // kept when the last member has left
	protocol     wire.NullString // of this generation
	leader       string          // member id, or empty
	members      []*member       // in the order of joining
	byID         map[string]*member
	byInstance   map[string]*member
	pending      map[string]*pendingMember
	votes        map[string]int // number of members that support a protocol
	joining      int            // members with a waiting join
	unsynced     int            // members that have not synced in this generation
	bytes        int            // approximate memory of members and pending members

	// subscribed has the topics of this generation's consumers, or nil if they are unknown.
	subscribed map[string]struct{}

	offsets  map[string]map[int32]*committed // by topic and partition
	unstable unstableOffsets                 // of open transactions

	// rebalance ends the wait for joins in PreparingRebalance, and the wait for syncs in
	// CompletingRebalance and Stable.
	rebalance timer
	initial   bool  // the wait for joins began with an empty group
	delay     int64 // last step of an initial wait in ms
	remaining int64 // how much longer the initial wait may get
	grown     bool  // a member came during an initial wait

	unfinished int // records of an unfinished rebalance in this generation
}

func (s *Shard) create(since int64, id string) *group {
	g := &group{shard: s, id: strings.Clone(id), previous: Dead, stateSince: since}
	g.rebalance.Owner = g
	s.groups[g.id] = g
	s.members.Charge(groupBytes(g.id))
	return g
}

// drop removes the group from the shard. No answer may be waiting.
func (s *Shard) drop(g *group) {
	s.timers.Cancel(&g.rebalance)
	for _, m := range g.members {
		s.timers.Cancel(&m.session)
	}
	for _, p := range g.pending {
		s.timers.Cancel(&p.session)
	}
	g.charge(-g.bytes)
	s.members.Charge(-groupBytes(g.id))
	for topic, offsets := range g.offsets {
		for p := range offsets {
			g.removeOffset(topic, p)
		}
		g.tidy(topic)
	}
	for topic, partitions := range g.unstable {
		for p := range partitions {
			g.removeUnstable(topic, p)
		}
	}
	delete(s.groups, g.id)
}

// charge counts memory of members. bytes is negative when it is released.
func (g *group) charge(bytes int) {
	g.bytes += bytes
	g.shard.members.Charge(bytes)
}

func (s *Shard) emit(key, value []byte) {
	s.records = append(s.records, Record{Key: key, Value: value})
	s.position++
}

func (s *Shard) emitGroup(id string, v *groupValue) {
	key := appendGroupKey(make([]byte, 0, 4+len(id)), id)
	s.emit(key, appendGroupValue(make([]byte, 0, v.size()), v))
}

// value returns the group in the form of its record.
func (g *group) value() *groupValue {
	v := &groupValue{ProtocolType: g.protocolType.Value, Generation: g.generation, Protocol: g.protocol,
		Leader: wire.NullString{Value: g.leader, Valid: g.leader != ""}, StateSince: g.stateSince}
	for _, m := range g.members {
		v.Members = append(v.Members, memberValue{ID: m.id, Instance: m.instance, ClientID: m.clientID, ClientHost: m.clientHost,
			RebalanceTimeoutMs: m.rebalanceTimeoutMs, SessionTimeoutMs: m.sessionTimeoutMs,
			Subscription: m.metadata(g.protocol.Value), Assignment: m.assignment})
	}
	return v
}

func (g *group) turn(now int64, to State) {
	g.previous, g.state, g.stateSince = g.state, to, g.shard.wall(now)
}

// add adds a member.
func (g *group) add(m *member) {
	m.group = g
	if g.byID == nil {
		g.byID, g.byInstance, g.votes = map[string]*member{}, map[string]*member{}, map[string]int{}
	}
	if len(g.members) == 0 {
		g.protocolType.Valid = true
	}
	if g.leader == "" {
		g.leader = m.id
	}
	g.members = append(g.members, m)
	g.byID[m.id] = m
	if m.instance.Valid {
		g.byInstance[m.instance.Value] = m
	}
	g.vote(m.protocols, 1)
	g.charge(m.size())
}

// vote adds (by is 1) or subtracts (by is -1) the protocols of a member.
func (g *group) vote(protocols []Protocol, by int) {
	for i := range protocols {
		name := protocols[i].Name
		if g.votes[name] += by; g.votes[name] == 0 {
			delete(g.votes, name)
		}
	}
}

// remove removes a member, and answers its waiting requests with UNKNOWN_MEMBER_ID.
func (s *Shard) remove(g *group, m *member) {
	m.answerJoin(refusedJoin("", wire.UnknownMemberID))
	m.answerSync(&SyncResponse{Code: wire.UnknownMemberID})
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

func (s *Shard) removePending(g *group, p *pendingMember) {
	s.timers.Cancel(&p.session)
	g.charge(-p.size())
	delete(g.pending, p.id)
}

// check verifies that a request comes from a member, and from the current member of a static
// instance (KIP-345).
func (g *group) check(id string, instance wire.NullString) wire.Code {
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
func (g *group) supports(protocolType string, protocols []Protocol) bool {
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
func (g *group) selectProtocol() string {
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
func (g *group) subscribe() {
	g.subscribed = nil
	if g.protocolType.Value != consumerProtocol || len(g.members) > 0 && !g.protocol.Valid {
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
func (g *group) wants(topic string) bool {
	if g.subscribed == nil {
		return g.protocolType.Value == consumerProtocol
	}
	_, ok := g.subscribed[topic]
	return ok
}

// rebalanceTimeoutMs returns the longest rebalance time-out of the members.
func (g *group) rebalanceTimeoutMs() int64 {
	longest := int32(0)
	for _, m := range g.members {
		longest = max(longest, m.rebalanceTimeoutMs)
	}
	return int64(longest)
}

func (g *group) allJoined() bool { return g.joining == len(g.members) && len(g.pending) == 0 }
