package deadline

import (
	"math"
	"testing"
	"time"
)

func TestAfterStaysWithinTime(t *testing.T) {
	for _, c := range []struct{ at, span, want int64 }{
		{5, 3, 8},
		{5, -3, 2},
		{5, math.MaxInt64, math.MaxInt64},
		{math.MaxInt64, 1, math.MaxInt64},
		{-5, math.MinInt64, math.MinInt64},
		{-5, math.MaxInt64, math.MaxInt64 - 5},
		{5, math.MinInt64, math.MinInt64 + 5},
	} {
		if got := After(c.at, c.span); got != c.want {
			t.Errorf("%d after %d is %d, not %d", c.span, c.at, got, c.want)
		}
	}
}

func TestMillisecondsDoNotOverflow(t *testing.T) {
	if got := Milliseconds(1500); got != 1500*time.Millisecond {
		t.Errorf("1500 ms are %s", got)
	}
	if got := Milliseconds(math.MaxInt64); got < 290*365*24*time.Hour {
		t.Errorf("for ever is %s", got)
	}
}
