package upkeep

import (
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"
)

// The cleaner observes its rate for all bytes that it reads and writes. Without a rate it does not
// wait.
func TestThrottleKeepsToItsRate(t *testing.T) {
	for _, test := range []struct {
		rate   float64
		at     time.Duration // shortest expected time
		atMost time.Duration
	}{{1e6, 250 * time.Millisecond, 300 * time.Millisecond}, {math.MaxFloat64, 0, 0}} {
		synctest.Test(t, func(t *testing.T) {
			p := pacer{throttle: &throttle{stop: make(chan struct{})}, rate: func() float64 { return test.rate }}
			began := time.Now()
			for range 300 {
				if err := p.pace(1000); err != nil {
					t.Fatal(err)
				}
			}
			if took := time.Since(began); took < test.at || took > test.atMost {
				t.Errorf("300 kB at %g bytes a second took %v", test.rate, took)
			}
		})
	}
	stop := make(chan struct{})
	close(stop)
	p := pacer{throttle: &throttle{stop: stop}, rate: func() float64 { return 1 }}
	if err := p.pace(1 << 20); !errors.Is(err, errStopping) {
		t.Errorf("after the end: %v", err)
	}
}

// A cleaning rests three times as long as it worked or was delayed, up to a limit.
func TestCleaningLeavesMostOfAProcessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pacer{throttle: &throttle{stop: make(chan struct{})}, rate: func() float64 { return math.MaxFloat64 }}
		pace := func(worked time.Duration, bytes int) (rested time.Duration) {
			time.Sleep(worked) // in the bubble: work that takes so long
			before := time.Now()
			if err := p.pace(bytes); err != nil {
				t.Fatal(err)
			}
			return time.Since(before)
		}
		pace(0, lookBytes) // its time begins to count
		for _, c := range []struct {
			worked, rested time.Duration
			bytes          int
		}{
			{time.Millisecond, 3 * time.Millisecond, lookBytes},
			{200 * time.Microsecond, 0, lookBytes},
			{400 * time.Microsecond, 1800 * time.Microsecond, lookBytes}, // with the 200 before
			{time.Millisecond, 0, lookBytes - 1},
			{0, 3 * time.Millisecond, 1},
			{time.Second, longestRest, lookBytes},
		} {
			if got := pace(c.worked, c.bytes); got != c.rested {
				t.Errorf("after %v and %d bytes it rests %v, want %v", c.worked, c.bytes, got, c.rested)
			}
		}
	})
}

// An operator who raises the limit does not have to wait for the end of a long pause.
func TestAHigherRateEndsTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		p := pacer{throttle: &throttle{stop: make(chan struct{})}, rate: func() float64 {
			if time.Since(began) < time.Minute {
				return 1
			}
			return math.MaxFloat64
		}}
		if err := p.pace(lookBytes); err != nil || time.Since(began) != time.Minute {
			t.Errorf("the wait has ended after %v: %v", time.Since(began), err)
		}
	})
}
