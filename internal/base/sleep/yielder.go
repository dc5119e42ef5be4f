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
type Yielder struct {
	yielded, called time.Duration // times of the last yield and the last call
	longWaitEnded   time.Duration
}

// yielderEvery is just below the 10 ms for which the runtime lets a goroutine run, because each yield wakes
// another thread.
const yielderEvery = 8 * time.Millisecond

// A timeout costs the kernel a timer for each wait. Only a wait of longWait or more can make a yield
// late, so waits have a timeout only for timedFor after such a wait.
const (
	longWait = 2 * time.Millisecond
	timedFor = 50 * time.Millisecond
)

// Yield lets other goroutines run, if that is due. now is on any monotonic clock. It returns the
// timeout in ms for the next wait, after which the caller has to call it again, or -1 for none.
func (y *Yielder) Yield(now time.Duration) (timeout int) {
	if now-y.called >= longWait {
		y.longWaitEnded = now
	}
	y.called = now
	if now-y.yielded >= yielderEvery {
		y.yielded = now
		runtime.Gosched()
	}
	if now-y.longWaitEnded > timedFor {
		return -1
	}
	left := y.yielded + yielderEvery - now
	return int((left + time.Millisecond - 1) / time.Millisecond)
}
