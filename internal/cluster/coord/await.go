package coord

import "time"

// Simulation runs the shards one at a time, in an order of its own. They read the time from
// Options.Now only.
type Simulation struct {
	Go func(f func()) // starts f later
	// Wait returns after a call of happened has returned true. It is called inside of a func that
	// Go has started. happened is not called again afterwards.
	Wait func(happened func() bool)
}

// event is the reason why await has returned.
type event uint8

const (
	isReady event = iota
	isWoken
	isLate
)

// await blocks the goroutine of the shard until ready or wake has an element, which it takes, or
// until the timer fires at the time at, in ms. ready and timer may be nil.
func (s *shard) await(ready <-chan struct{}, timer *time.Timer, at int64) (e event) {
	if sim := s.runner.o.Simulation; sim != nil {
		sim.Wait(func() bool {
			switch {
			case len(ready) > 0:
				<-ready
				e = isReady
			case len(s.wake) > 0:
				<-s.wake
				e = isWoken
			case timer != nil && s.runner.o.Now() >= at:
				e = isLate
			default:
				return false
			}
			return true
		})
		return e
	}
	var late <-chan time.Time
	if timer != nil {
		late = timer.C
	}
	select {
	case <-ready:
		return isReady
	case <-s.wake:
		return isWoken
	case <-late:
		return isLate
	}
}

// after returns the time in ms after which await may return isLate.
func (s *shard) after(d time.Duration) int64 { return s.runner.o.Now() + d.Milliseconds() }
