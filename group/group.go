// Package group decides for the coordinator of groups: membership, assignments and committed
// offsets. It behaves like the group coordinator of Kafka 4.4, with the same error codes in the
// same order. Unlike Kafka, it also stores a classic rebalance in progress.
//
// A group has offsets and a membership of one [Kind]. Classic groups have generations (classic.go).
// The other kinds share one machine of epochs (epochs.go).
//
// A [Shard] holds all groups of one partition of __consumer_offsets. It is pure. It gets the time
// and random ids as arguments. After each call, TakeRecords returns the records to append to the
// offsets partition. Responses come as results or through funcs. The caller holds each response
// back until the records that were emitted before it are durable, so that no response reports a
// change that a crash can undo. If the records cannot become durable, the caller drops the shard
// and replays the partition into a new one. Nothing is rolled back here.
//
// docs/design/coordinators.md describes the design as a whole.
package group

import (
	"cmp"
	"strings"

	"github.com/millrace/millrace/internal/base/budget"
	"github.com/millrace/millrace/internal/base/ordered"
	"github.com/millrace/millrace/internal/base/schedule"
	"github.com/millrace/millrace/meta"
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
	OffsetsRetentionMs int64 // retention time for offsets that no member uses; 0: 7 days

	// Members limits the memory of all groups and members, Offsets that of all committed offsets.
	// Shards may share them. nil: 256 MiB and 1 GiB. Above either limit, new groups are refused.
	// Existing ones may take another quarter for their members and offsets.
	Members, Offsets *Memory

	// Image returns the topics and ACLs of the cluster. nil: there are none.
	Image func() *meta.Image
	// Settings returns the settings of a group that is not classic. It is called again when the index
	// of the image has changed. nil: the defaults.
	Settings func(kind Kind, groupID string) Settings
	// Assignors are those that consumer groups may use, of "uniform" and "range". The first one is the
	// default. Empty: both.
	Assignors []string
	// NoUpgrade and NoDowngrade forbid that a group with members changes from the classic protocol to
	// that of consumer groups, and back.
	NoUpgrade, NoDowngrade bool
	// Background runs work on another goroutine, and later calls done in place of a method of the
	// shard. It is for large assignments and for regular expressions. nil: both run at once.
	Background func(work func(), done func(now int64))
	// Counters counts members and assignments. Shards may share it. nil: the shard has its own.
	Counters *Counters
	// OnEvent gets the events of the groups. Like a response, an event is valid when the records
	// that were emitted before the end of the call are durable. nil: events are dropped.
	OnEvent func(Event)
	// Sender returns the origin of the request that the shard is deciding, for events. nil: it is
	// unknown.
	Sender func() Sender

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
	// maxMemberID is the longest member id that a response can carry.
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
	o.InitialRebalanceDelayMs = cmp.Or(o.InitialRebalanceDelayMs, 3000)
	o.InitialRebalanceDelayMs = max(o.InitialRebalanceDelayMs, 0)
	o.MinSessionMs = cmp.Or(o.MinSessionMs, 6000)
	o.MinSessionMs = max(o.MinSessionMs, 0)
	o.MaxSessionMs = cmp.Or(o.MaxSessionMs, 1800000)
	o.MaxSize = cmp.Or(o.MaxSize, 1<<31-1)
	o.MaxMetadataBytes = cmp.Or(o.MaxMetadataBytes, 4096)
	o.MaxMetadataBytes = max(o.MaxMetadataBytes, 0)
	o.MaxRecordBytes = cmp.Or(o.MaxRecordBytes, 1048460)
	o.MaxGroupBytes = cmp.Or(o.MaxGroupBytes, 16<<20)
	if o.Members == nil {
		o.Members = &Memory{Max: 256 << 20}
	}
	if o.Offsets == nil {
		o.Offsets = &Memory{Max: 1 << 30}
	}
	if o.Image == nil {
		none := meta.Empty()
		o.Image = func() *meta.Image { return none }
	}
	if o.Settings == nil {
		o.Settings = func(Kind, string) Settings { return Settings{} }
	}
	if o.Counters == nil {
		o.Counters = new(Counters)
	}
	if o.OnEvent == nil {
		o.OnEvent = func(Event) {}
	}
	if o.Sender == nil {
		o.Sender = func() Sender { return Sender{} }
	}
	o.Assignors = orDefaultAssignors(o.Assignors)
	o.OffsetsRetentionMs = cmp.Or(o.OffsetsRetentionMs, 7*24*60*60*1000)
	return o
}

// Shard holds all groups and committed offsets of one partition of __consumer_offsets. One
// goroutine at a time may call it. The funcs that it calls must not call it back. now is in ms
// and does not go back; see Options.Wall.
type Shard struct {
	options  Options
	groups   map[string]*group
	order    ordered.Set // the keys of groups
	timers   schedule.Queue[timerOwner]
	records  []Record
	position int64          // number of records that were replayed or emitted
	members  budget.Account // groups and members
	offsets  budget.Account
	// population counts the members of the groups with epochs, by kind.
	population [len(kindNames)]budget.Account
	// transactions has, by producer id, the partitions with an offset in its open transaction.
	transactions  map[int64]map[offsetID]struct{}
	deletedShares deletedShares
	topicUses     topicUses
	removed       removedTopics
	active        bool // Loaded was called, so the shard may emit records
}

// New returns an empty shard. Replay feeds it the records of its partition, and Loaded makes it
// active.
func New(o Options) *Shard {
	o = o.withDefaults()
	s := &Shard{options: o, groups: map[string]*group{}, transactions: map[int64]map[offsetID]struct{}{}, members: newAccount(o.Members),
		offsets: newAccount(o.Offsets), deletedShares: deletedShares{}, topicUses: topicUses{}}
	for kind := range s.population {
		s.population[kind] = budget.NewAccount(&o.Counters.kinds[kind].members, nil)
	}
	return s
}

// TakeRecords returns the records that were emitted since the last call, in order. The caller owns
// them.
func (s *Shard) TakeRecords() []Record {
	rs := s.records
	s.records = nil
	return rs
}

// group is one group: its offsets, and members of one kind. The kind can change while the offsets
// stay. A group that has only offsets is a classic one without a protocol type.
type group struct {
	shard      *Shard
	id         string
	membership membership
	bytes      int // approximate memory of the membership

	offsets  map[string]map[int32]*committed // offsets by topic and partition
	unstable unstableOffsets                 // offsets of open transactions
	// classicEnd is the position of the last tombstone of its classic membership, or 0
	// (older_releases.go).
	classicEnd int64
	// removalsApplied is the number of the last deletion of a topic that the offsets reflect.
	removalsApplied int64
	used            timeSpan // of commits and members; it is not stored (activity.go)
}

// create adds a classic group without members.
func (s *Shard) create(since int64, id string) *classicGroup {
	g := &group{shard: s, id: strings.Clone(id), removalsApplied: s.removed.count}
	s.groups[g.id] = g
	s.order.Add(g.id)
	s.members.Charge(groupBytes(g.id))
	return g.becomeClassic(since)
}

// become replaces the membership of the group. No response may be waiting.
func (g *group) become(m membership) {
	if g.membership != nil {
		g.membership.release()
	}
	g.charge(-g.bytes)
	g.membership = m
}

// drop removes the group from the shard. No response may be waiting.
func (s *Shard) drop(g *group) {
	g.become(nil)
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
	s.order.Delete(g.id)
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
