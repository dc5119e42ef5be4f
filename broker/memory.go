package broker

import (
	"github.com/millrace/millrace/internal/base/machine"
	"github.com/millrace/millrace/internal/config"
)

// memoryBudgets are the limits of the memory that clients can make a node use, in bytes.
type memoryBudgets struct {
	requests     int64 // frames and unsent responses; up to twice as much is in use
	members      int   // limit for the members of all groups
	offsets      int
	transactions int
	shares       int // limit for each of share sessions, share partitions and the share coordinator
	schemas      int
	cleanerKeys  int64
	producers    int64 // a count, for each log directory
}

const (
	// fullBudgetsAt is the memory that holds all budgets at their full size, with room for garbage.
	fullBudgetsAt = 4 << 30
	// leastBudgetsAt is the memory below which the budgets shrink no further.
	leastBudgetsAt = 128 << 20
)

// budgetsFor returns the budgets of a process that may use so much memory; 0 means any amount. A
// budget that the configuration sets keeps its size.
func budgetsFor(memory int64, c *config.Config) memoryBudgets {
	if memory <= 0 {
		memory = fullBudgetsAt
	}
	share := func(full int64) int64 { return full * min(max(memory, leastBudgetsAt), fullBudgetsAt) / fullBudgetsAt }
	b := memoryBudgets{
		requests:     c.Int64("queued.max.request.bytes"),
		members:      int(share(256 << 20)),
		offsets:      int(share(1 << 30)),
		transactions: int(share(256 << 20)),
		shares:       int(share(128 << 20)),
		schemas:      int(max(share(256<<20), 32<<20)),
		cleanerKeys:  c.Int64("log.cleaner.dedupe.buffer.size"),
		producers:    share(500_000),
	}
	if b.requests <= 0 {
		b.requests = max(share(128<<20), 16<<20)
	}
	if c.Source("log.cleaner.dedupe.buffer.size") == config.Default {
		b.cleanerKeys = share(b.cleanerKeys)
	}
	return b
}

// memoryBudgets returns the budgets of this node by its present settings.
func (n *common) memoryBudgets() memoryBudgets {
	return budgetsFor(machine.UsableMemory(n.options.MemoryLimit), n.config)
}
