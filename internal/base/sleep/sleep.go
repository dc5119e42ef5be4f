// Package sleep lets goroutines of the request path wait with as few wake-ups of threads as
// possible.
//
// Go has two ways to wait, and each is expensive at some rate of events:
//   - A goroutine that parks gives up its processor (GOMAXPROCS). If that was the last busy one, the
//     monitor thread of the runtime sleeps, too. The next event wakes both, and often a third thread
//     that looks for work.
//   - A goroutine in a system call keeps its processor, and the next event wakes only its thread.
//     But the monitor takes the processor away if no other one is idle, or if the goroutine has not
//     yielded for 10 ms. Each time, the monitor then wakes 50 times in short intervals. Until then no
//     thread may be left for timers and for the sockets in Go's poller.
//
// So a goroutine with frequent events waits in a system call, on a processor that Reserve has added
// for this purpose, and yields in time. A goroutine with rare events parks. Without Reserve all of
// them park. The facts are from sysmon and retake in runtime/proc.go. Only speed depends on them.
package sleep

import (
	"runtime"
	"sync/atomic"
	"time"
)

const (
	// Events are frequent after shortRun waits in a row that each took less than shortWait.
	shortWait = 10 * time.Millisecond
	shortRun  = 8
	// yieldEvery is below the 10 ms for which the runtime lets a goroutine run.
	yieldEvery = 5 * time.Millisecond
	// forStreams and forWorkers are the processors that are reserved beside those of the event loops.
	// A node of three reads four streams.
	forStreams = 4
	forWorkers = 3
	// reserveDelay keeps the new processors out of the start of the program. They stop all goroutines
	// once, and each takes its own pages of memory, which cost a start of 12 ms about 2 ms.
	reserveDelay = 100 * time.Millisecond
)

var (
	cores atomic.Int32 // GOMAXPROCS before Reserve; 0 without it
	// These count the reserved processors on which no goroutine waits.
	spareInputs, spareSignals atomic.Int32

	began = time.Now()
)

// Reserve raises GOMAXPROCS shortly after the call, by one processor for each event loop and by a few
// more. Only a program that owns its process may call it. Further calls do nothing.
func Reserve() {
	n := runtime.GOMAXPROCS(0)
	if cores.CompareAndSwap(0, int32(n)) {
		time.AfterFunc(reserveDelay, func() {
			runtime.GOMAXPROCS(2*n + forStreams + forWorkers)
			spareInputs.Add(int32(n + forStreams))
			spareSignals.Add(forWorkers)
		})
	}
}

// Reserved reports whether Reserve was called, and so whether the program owns its process.
func Reserved() bool { return cores.Load() > 0 }

// Cores returns how many goroutines should compute at the same time: GOMAXPROCS without the reserved
// processors.
func Cores() int {
	if n := cores.Load(); n > 0 {
		return int(n)
	}
	return runtime.GOMAXPROCS(0)
}

// history has the recent waits of one goroutine. Times count from began.
type history struct {
	short   int // short waits in a row, up to shortRun
	since   time.Duration
	yielded time.Duration
}

// Frequent reports whether the last waits were short.
func (h *history) Frequent() bool { return h.short == shortRun }

// Yield lets other goroutines run, if that is due. It also makes an idle thread watch Go's poller.
// A goroutine calls it in place of a wait that it does not need.
func (h *history) Yield() {
	if h.since = time.Since(began); h.Frequent() && h.since-h.yielded >= yieldEvery {
		h.yielded = h.since
		runtime.Gosched()
	}
}

// begin starts a wait. It reports whether the goroutine may keep its processor. In that case
// the caller adds 1 to spare after its system call.
func (h *history) begin(spare *atomic.Int32) (keep bool) {
	h.Yield()
	if !h.Frequent() {
		return false
	}
	if spare.Add(-1) < 0 {
		spare.Add(1)
		return false
	}
	return true
}

// end ends a wait.
func (h *history) end() {
	h.short = min(h.short+1, shortRun)
	if time.Since(began)-h.since >= shortWait {
		h.short = 0
	}
}
