package sleep

import (
	"runtime"
	"time"
)

// Yielder is for a goroutine that always waits in a system call, on the processor of a goroutine that
// has parked in its favour. The zero value is ready.
//
// The runtime's monitor takes the processor from a goroutine that has not yielded for 10 ms. It then
// polls every 20 us for some time, which wakes its thread about sixty times. Yielding in time costs
// much less, even if the goroutine has to interrupt a wait for it.
type Yielder struct{ yielded time.Duration }

// yielderEvery is just below the 10 ms for which the runtime lets a goroutine run, because each yield wakes
// another thread.
const yielderEvery = 8 * time.Millisecond

// Yield lets other goroutines run, if that is due. now is on any monotonic clock. It returns the
// timeout in ms for the next wait, after which the caller has to call it again.
func (y *Yielder) Yield(now time.Duration) (timeout int) {
	if now-y.yielded >= yielderEvery {
		y.yielded = now
		runtime.Gosched()
	}
	left := y.yielded + yielderEvery - now
	return int((left + time.Millisecond - 1) / time.Millisecond)
}
