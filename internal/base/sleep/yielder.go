package sleep

import (
	"runtime"
	"time"
	_ "unsafe" // for go:linkname
)

// Yielder is for a goroutine that always waits in a system call, on the processor of a goroutine that
// has parked in its favour. The zero value is ready.
type Yielder struct{ yielded, woke time.Duration }

// wakeEvery is the interval at which a Yielder makes sure that an idle thread watches Go's poller and
// the timers.
const wakeEvery = 25 * time.Millisecond

// Yield lets other goroutines run, if that is due. now is on any monotonic clock.
func (y *Yielder) Yield(now time.Duration) {
	switch {
	case now-y.woke >= wakeEvery:
		y.yielded, y.woke = now, now
		runtime.Gosched()
	case now-y.yielded >= time.Millisecond:
		y.yielded = now
		goyield()
	}
}

// goyield is runtime.Gosched without the wake-up of another thread. The runtime promises to keep this
// name and signature (go.dev/issue/67401).
//
//go:linkname goyield runtime.goyield
func goyield()
