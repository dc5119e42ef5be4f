package host

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

const (
	// timerInterval is the sleep of the measuring thread. At 5 ms it needs 1 % of a processor on a
	// machine with slow timers. Hiccups of at least this length are always detected.
	timerInterval = 5 * time.Millisecond

	slot     = 100 * time.Millisecond
	maxSlots = 1 << 16 // number of slots kept, enough for 1 h 45 min
)

// Hiccups measures how late a thread wakes up that only sleeps. Every other thread of the machine,
// including those of the broker and the generator, suffers the same delays.
//
// The thread reads a periodic timer. The kernel returns the number of expirations when the thread
// runs again. That separates delays of the machine from delays of the Go scheduler, with a
// precision of one timerInterval.
type Hiccups struct {
	quit atomic.Bool
	done sync.WaitGroup

	mu    sync.Mutex
	start time.Time // start time of the first slot
	slots []time.Duration
	begun time.Time // start of the window
	found Lateness
}

// Lateness holds the measurements of a window.
type Lateness struct {
	// Histogram is in microseconds. A hiccup counts once for each timerInterval it covers, because
	// it delays all records due meanwhile.
	Histogram *hdrhistogram.Histogram
	Longest   time.Duration
	Elapsed   time.Duration
	Lost      time.Duration // total time of hiccups of at least Hiccup
	LostLong  time.Duration // total time of hiccups of at least LongHiccup
}

func newLateness() Lateness {
	return Lateness{Histogram: hdrhistogram.New(1, time.Minute.Microseconds(), 3)}
}

// StartHiccups starts the measurement and its window. Mark starts a new window.
func StartHiccups() *Hiccups {
	now := time.Now()
	h := &Hiccups{start: now, begun: now, found: newLateness()}
	h.done.Go(h.run)
	return h
}

// Mark starts a new window.
func (h *Hiccups) Mark() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.begun, h.found = time.Now(), newLateness()
}

// Stop ends the window. It must be called once.
func (h *Hiccups) Stop() Lateness {
	h.quit.Store(true)
	h.done.Wait()
	h.found.Elapsed = time.Since(h.begun)
	return h.found
}

// Worst returns the longest hiccup between two times, with a resolution of 0.1 s. It also covers
// times before the window.
func (h *Hiccups) Worst(from, to time.Time) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	var worst time.Duration
	for i := max(0, int(from.Sub(h.start)/slot)); i < len(h.slots) && h.start.Add(time.Duration(i)*slot).Before(to); i++ {
		worst = max(worst, h.slots[i])
	}
	return worst
}

func (h *Hiccups) note(at time.Time, late time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	us := min(max(late.Microseconds(), 1), time.Minute.Microseconds())
	// the value is within the bounds
	_ = h.found.Histogram.RecordCorrectedValue(us, timerInterval.Microseconds())
	h.found.Longest = max(h.found.Longest, late)
	if late >= Hiccup {
		h.found.Lost += late
	}
	if late >= LongHiccup {
		h.found.LostLong += late
	}
	i := int(at.Sub(h.start) / slot)
	for len(h.slots) <= i && len(h.slots) < maxSlots {
		h.slots = append(h.slots, 0)
	}
	if i < len(h.slots) {
		h.slots[i] = max(h.slots[i], late)
	}
}
