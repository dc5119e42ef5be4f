package group

import "github.com/millrace/millrace/internal/base/budget"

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
