package writepath

import "sync/atomic"

// The budget is the largest number of new bytes of one log that a write of the journal takes.
const (
	// FullBudget holds the five requests of 16 KiB that a Java producer has in flight. For more bytes
	// a sync of the log's own file costs little more CPU time than their second copy.
	FullBudget = 128 << 10
	// LeastBudget applies while the disk is the limit. A sync of fewer bytes writes about as much in
	// metadata and repeated blocks as the journal does, and in twice as many requests.
	LeastBudget = 32 << 10
)

// Times in ns.
const (
	budgetWindow = 500e6 // writes are judged together for this time
	budgetHold   = 5e9   // time with LeastBudget before FullBudget is tried again
	// usualDelay is what a write may take beyond the fastest one before it counts as delayed.
	usualDelay = 500e3
)

// Budget limits the bytes that are written twice. It shrinks when the bandwidth of the disk is the
// limit: then the writes of the journal are delayed for a third of the time. Delays count from the
// fastest write, so a disk whose flushes are always slow keeps the full budget. There the journal
// saves the most. The zero value is ready.
type Budget struct {
	shrunk atomic.Bool

	// The following fields belong to the caller of Wrote and Renew.

	fastest   int64 // duration of the fastest write; 0: none yet
	began     int64 // start of the window
	delayed   int64 // sum of the delays in the window
	heldUntil int64
}

// Bytes returns the budget. Any goroutine may call it.
func (b *Budget) Bytes() int64 {
	if b.shrunk.Load() {
		return LeastBudget
	}
	return FullBudget
}

// Wrote notes a write of the journal by its times in ns.
func (b *Budget) Wrote(began, ended int64) {
	took := max(ended-began, 1)
	if b.fastest == 0 || took < b.fastest {
		b.fastest = took
	}
	if began-b.began >= budgetWindow {
		b.began, b.delayed = began, 0
	}
	if b.delayed += max(took-b.fastest-usualDelay, 0); 3*b.delayed >= budgetWindow {
		b.heldUntil = ended + budgetHold
		b.shrunk.Store(true)
	}
	b.Renew(ended)
}

// Renew restores the full budget if no write was delayed for long enough. The owner calls it from
// time to time, because with the least budget there may be no write at all.
func (b *Budget) Renew(now int64) {
	if b.shrunk.Load() && now >= b.heldUntil {
		b.shrunk.Store(false)
	}
}
