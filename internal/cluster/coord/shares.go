package coord

import (
	"errors"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// ShareOptions are the settings of the share coordinator.
type ShareOptions struct {
	Options
	// Share has the settings of the shards. Its Memory is required. NewShares sets Wall.
	Share share.Options
	// Go runs the deletion of old records, which waits for the disk.
	Go func(job func())
}

// Shares is this broker's part of the share coordinator, which keeps the states of share partitions
// in __share_group_state.
type Shares struct {
	coordinator[share.Shard]
	options ShareOptions
}

// NewShares returns Shares without shards. A shard starts when it is first used, or by Load.
func NewShares(o ShareOptions) *Shares {
	s := &Shares{options: o}
	s.init(meta.ShareStateTopic, s, o.Options)
	s.options.Share.Wall = s.o.Wall
	return s
}

// TopicsRemoved does the same as Groups.TopicsRemoved. There must be at least one topic.
func (s *Shares) TopicsRemoved(topics []*meta.Topic) {
	s.tellActive(func() *Task[share.Shard] {
		rest := topics
		return NewSteppedTask(0, func(states *share.Shard, _ int64) bool {
			states.TopicRemoved(rest[0].ID)
			rest = rest[1:]
			return len(rest) > 0
		}, noResponse)
	})
}

func (s *Shares) taken(part int) bool {
	m := s.options.Share.Memory
	return m.Used()+m.Copies() > m.Max/part
}

func (s *Shares) copies() int { return s.options.Share.Memory.Copies() }

func (s *Shares) newState(shard *shard) state {
	return &shareState{Shard: share.NewShard(s.options.Share), options: &s.options, shard: shard}
}

// shareState is a share.Shard whose log is cut after each checkpoint. It has no timers.
type shareState struct {
	*share.Shard
	options *ShareOptions
	shard   *shard
}

func (s *shareState) Loaded(int64)    { s.Shard.Loaded() }
func (s *shareState) Deadline() int64 { return -1 }
func (s *shareState) Advance(int64)   {}
func (s *shareState) machine() any    { return s.Shard }

func (s *shareState) isLarge(string) bool { return false }

func (s *shareState) replay(_ int64, key, value []byte) error { return s.Replay(key, value) }

// endTransaction does nothing, because nobody writes markers into __share_group_state.
func (s *shareState) endTransaction(int64, bool) {}

func (s *shareState) emit(r *round) {
	s.shard.memory.set(s.Bytes(), 0)
	checkpoint := s.Checkpoint()
	for _, x := range s.TakeRecords() {
		r.add(keyValue{Key: x.Key, Value: x.Value})
	}
	if !checkpoint {
		return
	}
	end := s.shard.end // the snapshots of the checkpoint get later offsets
	r.afterDurable(true, func(code wire.Code) {
		if code == wire.None {
			s.options.Go(func() { s.deleteBefore(end) })
		}
	})
}

// deleteBefore deletes the records below an offset. After a failure the next checkpoint does that.
func (s *shareState) deleteBefore(offset int64) {
	_, err := s.shard.partition.DeleteRecords(offset)
	if err != nil && !errors.Is(err, wire.NotLeaderOrFollower) {
		s.shard.log.Warn("old states of share partitions could not be deleted", "offset", offset, "err", err)
	}
}
