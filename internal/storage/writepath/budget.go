package writepath

import (
	"sync/atomic"

	"github.com/millrace/millrace/internal/storage/threshold"
)

// The budget is the largest number of new bytes of one log that a write of the journal takes.
const (
	// FullBudget holds the five requests of 16 KiB that a Java producer has in flight. For more bytes
	// a sync of the log's own file costs little more CPU time than their second copy.
	FullBudget = 96 << 10
	// LeastBudget applies while the bandwidth of the disk is the limit. A sync of fewer bytes writes
	// more in metadata and repeated blocks than the journal does.
	LeastBudget = 12 << 10
)

// leastGain is the factor by which the rate of appends must rise in a trial. The least budget costs
// more CPU time and more requests, so an equal rate is no reason for it.
const leastGain = 1.1

// Times in ns.
const (
	// usualDelay is what a write may take beyond the fastest one before it counts as delayed.
	usualDelay = 500e3
	// The least budget holds for shortestHold, and twice as long after each further trial. A trial
	// that fails has delayed the producers, so the next one waits for longestHold.
	shortestHold = 8e9
	longestHold  = 128e9
)

// Budget limits the bytes that are written twice.
//
// The disk may be the limit if the writes of the journal are delayed for a third of the time, in two
// intervals between reviews. Delays count from the fastest write, so flushes that are always slow are
// no such sign. The budget then shrinks on trial, for one interval. A disk that limits bytes now takes
// more appends, and the budget stays small. Otherwise the full budget returns: the disk limits
// requests, or the delays come from other work on the machine.
//
// The zero value is ready. Any goroutine may call Bytes, and one at a time the other methods.
type Budget struct {
	shrunk atomic.Bool

	fastest  int64 // duration of the fastest write; 0: none yet
	delayed  int64 // sum of the delays since the last review
	reviewed int64 // time of the last review
	appended int64 // argument of the last review

	wasLimited bool    // the writes were delayed before the last review
	fullRate   float64 // bytes per ns before the running trial; 0: there is none
	failedRate float64 // fullRate of the last trial if it has failed; otherwise 0
	hold       int64   // duration of the last hold; 0: the disk has kept up since
	heldUntil  int64
}

// Bytes returns the budget.
func (b *Budget) Bytes() int64 {
	if b.shrunk.Load() {
		return threshold.Bytes(LeastBudget)
	}
	return threshold.Bytes(FullBudget)
}

// Wrote notes the duration of a write of the journal in ns.
func (b *Budget) Wrote(took int64) {
	if took = max(took, 1); b.fastest == 0 || took < b.fastest {
		b.fastest = took
	}
	b.delayed += max(took-b.fastest-usualDelay, 0)
}

// Review sets the budget. The owner calls it about once a second. now is in ns, and appended is the
// number of bytes that all logs on the disk have got so far.
func (b *Budget) Review(now, appended int64) {
	elapsed := now - b.reviewed
	if elapsed <= 0 {
		return
	}
	rate, limited := float64(appended-b.appended)/float64(elapsed), 3*b.delayed >= elapsed
	b.reviewed = now
	b.appended = appended
	b.delayed = 0
	again := b.wasLimited || b.hold > 0
	b.wasLimited = limited
	if b.failedRate > 0 && rate > 2*b.failedRate { // the trial says nothing about this load
		b.failedRate = 0
		b.hold, b.heldUntil = 0, 0
	}
	switch {
	case b.fullRate > 0:
		b.hold = min(max(2*b.hold, shortestHold), longestHold)
		b.failedRate = 0
		if rate < leastGain*b.fullRate {
			b.failedRate = b.fullRate
			b.hold = longestHold
			b.shrunk.Store(false)
		}
		b.fullRate, b.heldUntil = 0, now+b.hold
	case now < b.heldUntil:
	case b.shrunk.Load():
		b.shrunk.Store(false)
	case limited && again && rate > 0:
		b.fullRate = rate
		b.shrunk.Store(true)
	default:
		b.hold = 0
	}
}
