package txn

import "github.com/millrace/millrace/internal/base/budget"

// Memory limits the memory of transactional ids in all shards that share it. The sizes of maps and
// structs are estimates.
type Memory struct {
	Max   int
	usage budget.Usage
}

// Used returns the bytes of the active shards. Only they count for the limit.
func (m *Memory) Used() int { return int(m.usage.Active.Load()) }

// Copies returns the bytes of shards that are only replayed so far.
func (m *Memory) Copies() int { return int(m.usage.Standby.Load()) }

func newAccount(m *Memory) budget.Account { return budget.NewAccount(&m.usage, &m.Max) }

// Release returns the memory of the shard to the shared limit. Do not use the shard afterwards.
func (s *Shard) Release() { s.memory.Release() }

// Bytes returns the memory of the shard's transactional ids.
func (s *Shard) Bytes() int { return s.memory.Bytes() }

// Estimated sizes of structs and map entries, without the bytes of their strings.
const (
	idOverhead    = 256
	topicOverhead = 64
)

func idBytes(id string) int { return idOverhead + len(id) }
