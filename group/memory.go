package group

import (
	"github.com/millrace/millrace/internal/base/budget"
	"github.com/millrace/millrace/internal/capacity"
)

// Memory limits the memory of groups or offsets in all shards that share it. The sizes of maps and
// structs are estimates.
type Memory struct {
	Max   int
	usage budget.Usage
}

// Used returns the bytes of the active shards. Only they count for the limit.
func (m *Memory) Used() int { return int(m.usage.Active.Load()) }

// Copies returns the bytes of shards that are only replayed so far.
func (m *Memory) Copies() int { return int(m.usage.Standby.Load()) }

// Taken returns the sum of Used and Copies.
func (m *Memory) Taken() int { return m.Used() + m.Copies() }

func newAccount(m *Memory) budget.Account { return budget.NewAccount(&m.usage, &m.Max) }

// Release returns the memory of the shard to the shared limits. Do not use the shard afterwards.
func (s *Shard) Release() {
	s.members.Release()
	s.offsets.Release()
	for kind := range s.population {
		s.population[kind].Release()
	}
}

// Bytes returns the memory of the shard's groups with their members, and that of its offsets.
func (s *Shard) Bytes() (members, offsets int) { return s.members.Bytes(), s.offsets.Bytes() }

// admitsGroup reports whether there is room for a new group whose members need the given number of
// bytes, and notes a refusal. The offsets need room, too. Otherwise each new group would first join,
// and then commit into the reserve of the existing groups.
func (s *Shard) admitsGroup(groupID string, bytes int) bool {
	switch {
	case !s.members.FitsNew(groupBytes(groupID) + bytes):
		s.noteLimit(groupID, capacity.Groups, "a new group")
	case !s.offsets.FitsNew(offsetOverhead):
		s.noteLimit(groupID, capacity.Offsets, "a new group")
	default:
		return true
	}
	return false
}

// admitsMember reports whether an existing group has room for a new member, and notes a refusal.
func (s *Shard) admitsMember(groupID string, bytes int) bool {
	fits := s.members.FitsAddition(bytes)
	if !fits {
		s.noteLimit(groupID, capacity.Groups, "a new member")
	}
	return fits
}

// admitsGrowth reports whether the subscriptions or assignments of existing members may grow, and
// notes a refusal.
func (s *Shard) admitsGrowth(groupID string, bytes int) bool {
	fits := s.members.FitsGrowth(bytes)
	if !fits {
		s.noteLimit(groupID, capacity.Groups, "a larger subscription or assignment")
	}
	return fits
}

// fitsOffset reports whether there is room for the first offset of a group in a partition.
func (s *Shard) fitsOffset(isNewGroup bool, bytes int) bool {
	if isNewGroup {
		return s.offsets.FitsNew(bytes)
	}
	return s.offsets.FitsAddition(bytes)
}

func (s *Shard) noteLimit(groupID string, limit *capacity.Limit, what string) {
	s.note(groupID, s.sender(), limit.Refusal(what))
}

// Estimated sizes of structs and map entries, without the bytes of their strings.
const (
	groupOverhead    = 512
	memberOverhead   = 512
	pendingOverhead  = 256
	protocolOverhead = 64
	topicOverhead    = 128
	offsetOverhead   = 128
	// unstableOverhead is at least that of an offset and of its topic, so that a commit marker needs
	// no more memory.
	unstableOverhead = 512

	epochGroupOverhead  = 512
	epochMemberOverhead = 512
	topicListOverhead   = 128
	topicNameOverhead   = 64
	targetSlotBytes     = 32
	heldSlotBytes       = 128 // a held slot, including its entry among the holders
)

func groupBytes(id string) int { return groupOverhead + len(id) }
