package netio

import (
	"testing"
	"time"
)

func TestALoopStopsYieldingToABusyProcess(t *testing.T) {
	const turn, ms = int64(turnTime / sharedTurns), int64(time.Millisecond)
	for name, c := range map[string]struct {
		yields      []int64 // their durations, repeated for ten seconds
		least, most int64   // percent of the turns that are followed by a yield
	}{
		"an idle core":              {[]int64{1000}, 100, 100},
		"consumers on the core":     {[]int64{turn, 3 * turn}, 100, 100},
		"rare pauses of the host":   {append(make([]int64, 100), 50*ms), 100, 100},
		"a busy process":            {[]int64{3 * ms}, 0, 1},
		"one that skips some turns": {[]int64{0, 0, 0, 2 * ms}, 0, 2},
	} {
		var y yields
		var turns, yielded int64
		for now := turn; now < 10_000*ms; now += turn {
			turns++
			if now >= y.nextAt {
				took := c.yields[yielded%int64(len(c.yields))]
				y.note(now, now+took)
				now += took
				yielded++
			}
		}
		if percent := 100 * yielded / turns; yielded == 0 || percent < c.least || percent > c.most {
			t.Errorf("%s: %d of %d turns end with a yield", name, yielded, turns)
		}
	}
}
