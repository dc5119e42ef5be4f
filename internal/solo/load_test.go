package solo

import (
	"testing"
	"time"
)

const ms, us = time.Millisecond, time.Microsecond

func TestOverload(t *testing.T) {
	type round struct{ idle, work, stall time.Duration }
	steady := func(r round) func(int) round { return func(int) round { return r } }
	for name, c := range map[string]struct {
		round    func(i int) round
		from, to time.Duration // the thread closes between these times; 0: never
	}{
		"a third of the time":  {round: steady(round{idle: 200 * us, work: 100 * us})},
		"two thirds":           {round: steady(round{idle: 50 * us, work: 100 * us})},
		"four fifths":          {steady(round{idle: 25 * us, work: 100 * us}), 10 * ms, 20 * ms},
		"without a pause":      {steady(round{work: 100 * us}), 5 * ms, 6 * ms},
		"one long request":     {steady(round{idle: 100 * ms, work: 6 * ms}), 106 * ms, 106 * ms},
		"a disk that is stuck": {steady(round{idle: ms, work: 50 * us, stall: 10 * ms}), 30 * ms, 50 * ms},
		"pauses of the machine": {round: func(i int) round {
			if i%300 == 0 {
				return round{work: 100 * us, stall: 15 * ms}
			}
			return round{idle: 200 * us, work: 100 * us}
		}},
	} {
		var o overload
		var now, used, closed time.Duration
		for i := 0; now < 10*time.Second && closed == 0; i++ {
			r := c.round(i)
			from := now + r.idle
			now, used = from+r.work+r.stall, used+r.work
			if o.add(from, now, func() time.Duration { return used }) {
				closed = now
			}
		}
		if closed < c.from || closed > c.to {
			t.Errorf("%s: closed at %v, want %v to %v", name, closed, c.from, c.to)
		}
	}
}

func TestGate(t *testing.T) {
	for name, c := range map[string]struct {
		elapsed, used time.Duration
		waits         int
		want          bool
	}{
		"light and frequent":  {50 * ms, 25 * ms, mostWaits, true},
		"200 events a second": {50 * ms, 2 * ms, 10, true},
		"heartbeats":          {100 * ms, ms, 4, false},
		"a whole processor":   {50 * ms, 50 * ms, mostWaits, false},
		"after a long pause":  {time.Minute, ms, mostWaits, false},
	} {
		g := gate{since: time.Hour, used: time.Minute}
		if got := g.admits(time.Hour+c.elapsed, time.Minute+c.used, c.waits); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
