package coord

import (
	"cmp"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/base/deadline"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Limits of memory that clients can make the broker use for groups.
const (
	maxExpireMs    = 1 << 40   // longest time between two searches for expired offsets: 35 years
	maxMemberBytes = 256 << 20 // groups and their members in all shards
	// maxOffsetBytes limits the committed offsets in all shards. Copies of partitions that other
	// brokers lead may use the rest of both limits.
	maxOffsetBytes = 1 << 30
)

// GroupOptions are the settings of the group coordinator.
type GroupOptions struct {
	Options
	Group group.Options

	// Exists reports whether a topic exists, with this id unless it is zero. A newly loaded shard
	// removes the offsets of other topics, because it may have missed their deletion. nil: all
	// exist.
	Exists   func(topic string, id wire.UUID) bool
	ExpireMs int64 // time between two searches for expired offsets; 0: 600,000
	// Go runs long computations of the shards, such as large assignments. It must not block. nil: they
	// run inside the decision that needs them.
	Go func(work func())
}

// Groups is this broker's part of the group coordinator, which keeps groups and their offsets in
// __consumer_offsets.
type Groups struct {
	coordinator[group.Shard]
	options GroupOptions
}

// NewGroups returns Groups without shards. A shard starts when it is first used, or by Load.
func NewGroups(o GroupOptions) *Groups {
	o.ExpireMs = cmp.Or(o.ExpireMs, 600_000)
	o.ExpireMs = min(o.ExpireMs, maxExpireMs)
	if o.Group.Members == nil {
		o.Group.Members = &group.Memory{Max: maxMemberBytes}
	}
	if o.Group.Offsets == nil {
		o.Group.Offsets = &group.Memory{Max: maxOffsetBytes}
	}
	o.Group.Wall = o.Wall
	g := &Groups{options: o}
	g.init(meta.OffsetsTopic, g, o.Options)
	return g
}

// TopicsRemoved tells all active shards that topics were deleted. Copies find out when they become
// active. It does not block.
func (g *Groups) TopicsRemoved(topics []*meta.Topic) {
	g.tellActive(func() *Task[group.Shard] {
		unmarked := topics
		return NewSteppedTask(0, func(s *group.Shard, _ int64) bool {
			for _, t := range unmarked { // all in the first step, so that no later request sees their offsets
				s.MarkTopicRemoved(t.Name, t.ID)
			}
			unmarked = nil
			return s.RemoveMarked()
		}, noResponse)
	})
}

func (g *Groups) taken(part int) bool {
	m, o := g.options.Group.Members, g.options.Group.Offsets
	return m.Taken() > m.Max/part || o.Taken() > o.Max/part
}

func (g *Groups) copies() int {
	return g.options.Group.Members.Copies() + g.options.Group.Offsets.Copies()
}

func (g *Groups) newState(s *shard) state {
	state, o := &groupState{options: &g.options, shard: s}, g.options.Group
	o.OnEvent, o.Sender = s.keepEvent, s.currentSender
	if g.options.Go != nil {
		o.Background = func(work func(), done func(now int64)) {
			g.options.Go(func() {
				work()
				state.resume(s, done)
			})
		}
	}
	state.Shard = group.New(o)
	return state
}

// resume calls f in a round of the shard, unless the shard has dropped this state meanwhile.
func (s *groupState) resume(in *shard, f func(now int64)) {
	t := &Task[group.Shard]{Respond: noResponse}
	t.Decide = func(current *group.Shard, now int64) {
		if current == s.Shard {
			f(now)
		}
		t.Ready()
	}
	in.putOwn(t.asJob())
}

// groupState is a group.Shard that searches for expired offsets from time to time.
type groupState struct {
	*group.Shard
	options  *GroupOptions
	shard    *shard
	expireAt int64
	expiring bool // a search for expired offsets is in progress
}

func (s *groupState) Loaded(now int64) {
	s.expireAt = deadline.After(now, s.options.ExpireMs)
	s.Shard.Loaded(now)
	if exists := s.options.Exists; exists != nil {
		s.RemoveGoneTopics(exists)
	}
}

func (s *groupState) Deadline() int64 {
	if at := s.Shard.Deadline(); at >= 0 {
		return min(at, s.expireAt)
	}
	return s.expireAt
}

func (s *groupState) Advance(now int64) {
	s.Shard.Advance(now)
	if s.expireAt <= now {
		s.expireAt = deadline.After(now, s.options.ExpireMs)
		if !s.expiring {
			s.expiring = true
			s.shard.beginSteps(NewWalk(s.expireFrom, noResponse).asJob())
		}
	}
}

// expireFrom is a step of the search for expired offsets.
func (s *groupState) expireFrom(_ *group.Shard, now int64, from string) (next string) {
	if may := s.options.MayExpire; may == nil || may() {
		next = s.ExpireFrom(now, from)
	}
	s.expiring = next != ""
	return next
}

func (s *groupState) isLarge(groupID string) bool { return s.MemberBytes(groupID) > guestGroup }

func (s *groupState) replay(producerID int64, key, value []byte) error {
	if producerID >= 0 {
		return s.ReplayTransactional(producerID, key, value)
	}
	return s.Replay(key, value)
}

func (s *groupState) endTransaction(producerID int64, commit bool) {
	s.EndTransaction(producerID, commit)
}

func (s *groupState) machine() any { return s.Shard }

func (s *groupState) emit(r *round) {
	s.shard.memory.set(s.Bytes())
	for _, x := range s.TakeRecords() {
		r.add(keyValue{Key: x.Key, Value: x.Value, producer: x.Producer})
	}
}
