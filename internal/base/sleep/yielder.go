package sleep

import (
	"runtime"
	"time"
)

// Yielder is for a goroutine that always waits in a system call, on the processor of a goroutine that
// has parked in its favour. The zero value is ready.
type Yielder struct{ yielded time.Duration }

// yielderEvery is just below the 10 ms for which the runtime lets a goroutine run, because each yield wakes
// another thread.
const yielderEvery = 8 * time.Millisecond

// Yield lets other goroutines run, if that is due. now is on any monotonic clock.
func (y *Yielder) Yield(now time.Duration) {
	if now-y.yielded >= yielderEvery {
		y.yielded = now
		runtime.Gosched()
	}
}
