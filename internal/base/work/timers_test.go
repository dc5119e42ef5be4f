package work

import (
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Each timer fires once, in its millisecond or the next one. Cancelled timers never fire.
func TestTimersFireWhenDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := rand.New(rand.NewPCG(1, 2))
		ts := NewTimers()
		type shot struct {
			due, fired time.Duration
			cancelled  bool
			timer      Timer
		}
		start := time.Now()
		shots := make([]*shot, 500)
		for i := range shots {
			s := &shot{fired: -1}
			ms := r.Int64N(2000)
			s.due = time.Duration(ms) * time.Millisecond
			s.timer.Fire = func() {
				if s.fired >= 0 {
					t.Error("fired twice")
				}
				s.fired = time.Since(start)
			}
			shots[i] = s
			ts.Add(&s.timer, ms)
			if i%7 == 3 {
				victim := shots[r.IntN(i+1)]
				victim.cancelled = ts.Cancel(&victim.timer) || victim.cancelled
			}
		}
		time.Sleep(3 * time.Second)
		synctest.Wait()
		for i, s := range shots {
			switch {
			case s.cancelled && s.fired >= 0:
				t.Errorf("timer %d was cancelled and fired", i)
			case !s.cancelled && (s.fired < s.due || s.fired > s.due+3*time.Millisecond):
				t.Errorf("timer %d due after %v fired after %v", i, s.due, s.fired)
			}
		}
		ts.Stop()
	})
}

// Deadlines in the same millisecond fire together.
func TestTimersOfOneMillisecondFireTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := NewTimers()
		var fired atomic.Int32
		for range 100 {
			x := &Timer{Fire: func() { fired.Add(1) }}
			ts.Add(x, 500)
		}
		time.Sleep(400 * time.Millisecond)
		synctest.Wait()
		if fired.Load() != 0 {
			t.Fatalf("%d fired before the first deadline", fired.Load())
		}
		time.Sleep(200 * time.Millisecond)
		synctest.Wait()
		if fired.Load() != 100 {
			t.Fatalf("%d of 100 fired", fired.Load())
		}
		ts.Stop()
	})
}

func TestTimersFireAllAtShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := NewTimers()
		var fired atomic.Int32
		a, b := &Timer{Fire: func() { fired.Add(1) }}, &Timer{Fire: func() { fired.Add(1) }}
		ts.Add(a, 30_000)
		ts.FireAll()
		ts.Add(b, 30_000) // set by a fetch that parked at that moment
		time.Sleep(10 * time.Millisecond)
		synctest.Wait()
		if fired.Load() != 2 {
			t.Fatalf("%d of 2 fired", fired.Load())
		}
		ts.Stop()
	})
}

// Setting and cancelling a deadline allocates nothing.
func TestTimersAllocateNothing(t *testing.T) {
	ts := NewTimers()
	defer ts.Stop()
	x := &Timer{Fire: func() {}}
	if n := testing.AllocsPerRun(1000, func() {
		ts.Add(x, 30_000)
		ts.Cancel(x)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
