package mover

import (
	"math"
	"testing"
	"time"
)

func TestThrottleHoldsTheRate(t *testing.T) {
	for _, rate := range []int64{0, 1, 1000, 50 << 20} {
		var pace throttle
		var copied int64
		start := time.Unix(1000, 0)
		for now := start; now.Sub(start) < 20*time.Second; {
			most, sleep := pace.allow(rate, now)
			if sleep > pause {
				t.Fatalf("rate %d: a sleep of %v hides a change of the rate", rate, sleep)
			}
			most = min(most, 1<<20)
			pace.debt = pace.debt + float64(most)
			copied = copied + most
			now = now.Add(sleep + time.Millisecond)
		}
		if copied < 19*rate || copied > 21*rate {
			t.Errorf("rate %d: %d bytes in 20 seconds", rate, copied)
		}
		pace.debt = 1 << 30
		if most, sleep := pace.allow(math.MaxInt64, start.Add(time.Minute)); most <= 0 || sleep != 0 {
			t.Errorf("without a limit: %d bytes after %v", most, sleep)
		}
	}
}
