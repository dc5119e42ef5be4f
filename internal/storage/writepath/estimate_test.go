package writepath

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/effort"
)

func TestTheLatencyIsTheTypicalOne(t *testing.T) {
	const ms = time.Millisecond
	r := rand.New(rand.NewPCG(uint64(effort.Seed(t)), 1))
	varying := func(median time.Duration) time.Duration { // the p99 is three times the median
		return time.Duration(float64(median) * math.Exp(0.47*r.NormFloat64()))
	}
	for name, c := range map[string]struct {
		writes int
		every  time.Duration
		bytes  int64
		took   func(i int) time.Duration
		want   time.Duration
	}{
		"a constant latency":            {1000, 2 * ms, 4096, func(int) time.Duration { return ms }, ms},
		"a varying latency":             {100_000, 2 * ms, 4096, func(int) time.Duration { return varying(2 * ms) }, 2 * ms},
		"the same under a light load":   {200, 100 * ms, 4096, func(int) time.Duration { return varying(2 * ms) }, 2 * ms},
		"the first write stalls":        {2, ms, 4096, func(i int) time.Duration { return max(ms, time.Duration(1-i)*time.Second) }, ms},
		"the first two writes stall":    {5, ms, 4096, func(i int) time.Duration { return max(ms, time.Duration(2-i)*time.Second) }, ms},
		"large writes of a SATA disk":   {1000, 2 * ms, 128 << 10, func(int) time.Duration { return 520 * time.Microsecond }, ms / 4},
		"a CPU that is busy for 50 s":   {5300, 10 * ms, 4096, func(i int) time.Duration { return ms/5 + time.Duration(min(i/300, 1))*3*ms }, ms / 5},
		"a CPU that delays most writes": {20_000, 10 * ms, 4096, func(i int) time.Duration { return ms/5 + time.Duration(i%10)*ms }, ms / 5},
		"a volume that became slower":   {20_000, 10 * ms, 4096, func(i int) time.Duration { return ms + time.Duration(min(i/300, 1))*3*ms }, 4 * ms},
		"the same with rare writes":     {300, time.Second, 4096, func(i int) time.Duration { return ms + time.Duration(min(i/100, 1))*3*ms }, 4 * ms},
		"a volume that became faster":   {900, 10 * ms, 4096, func(i int) time.Duration { return 4*ms - time.Duration(min(i/300, 1))*3*ms }, ms},
	} {
		var e Estimate
		for i := range c.writes {
			e.NoteCommit(c.bytes, int64(c.took(i)), true, true, int64(i)*int64(c.every))
			e.NoteCommit(c.bytes, int64(time.Second), true, false, int64(i)*int64(c.every))
			e.NoteCommit(c.bytes, 1, false, true, int64(i)*int64(c.every))
		}
		if got := time.Duration(e.Latency()); got < c.want*8/10 || got > c.want*12/10 {
			t.Errorf("%s: the latency is %v, and not about %v", name, got, c.want)
		}
	}
}

func TestALightLogKeepsItsPathOnADiskThatMayBeLocal(t *testing.T) {
	limits := Limits{Batch: Buffered, Credit: 4 << 20, First: 256 << 10}
	batch := Append{Bytes: 4 << 10, MayWait: true, Recent: 10 << 10, Crowded: true}
	for _, path := range []Path{Held, Direct} {
		var s Stream
		for i := range 2000 {
			if next := s.Next(limits, Disk{Limited: true, MayBeLocal: true}, batch, path); next != path {
				t.Fatalf("batch %d leaves the path %d for %d", i, path, next)
			}
		}
	}
}

func TestAQuickWriteIsForgotten(t *testing.T) {
	const every = int64(10 * time.Millisecond)
	for quickEvery, want := range map[int64]bool{latencyAge / 2: true, int64(time.Hour): false} {
		var e Estimate
		for now := int64(0); now < 2*latencyAge+latencyAge/4; now += every {
			took := int64(time.Millisecond)
			if now%quickEvery == 0 {
				took /= 5
			}
			e.NoteCommit(4096, took, true, true, now)
		}
		if e.MayBeLocal() != want {
			t.Errorf("with a quick write every %v, MayBeLocal is %v", time.Duration(quickEvery), !want)
		}
	}
}

func TestTheBandwidthIsNeverOverestimated(t *testing.T) {
	const ms = time.Millisecond
	for name, s := range map[string]Sample{ // of a disk with 100 MB/s
		"writes":                             {Time: span, Moved: 40e6, Slowest: ms},
		"reads of the page cache":            {Time: span, Moved: 440e6, Read: 400e6, Slowest: ms},
		"a round that began before the span": {Time: span, Moved: 60e6, Slowest: 200 * ms},
	} {
		var e Estimate
		e.noteSpan(s, true)
		if e.Saturated < 99e6 || e.Saturated > 100e6 {
			t.Errorf("%s: %v", name, e.Saturated)
		}
	}
}

func TestTheCarriedLoadAndTheRoundsAge(t *testing.T) {
	var e Estimate
	e.noteSpan(Sample{Time: span, Committed: 20e6, Moved: 20e6, Slowest: 2 * span}, true)
	e.noteSpan(Sample{Time: span, Committed: 12e6, Moved: 30e6, Largest: fullWrite}, false)
	if e.round.load != 50e6 || e.carried.load != 0 {
		t.Errorf("after rounds and a growing queue: %+v and %+v", e.round, e.carried)
	}
	e.noteSpan(Sample{Time: span, Committed: 12e6, Moved: 30e6}, false)
	light := Sample{Time: time.Minute, Committed: 60e6, Moved: 120e6}
	for passed := time.Minute; passed < 2*longest; passed += light.Time {
		e.noteSpan(light, false)
		if (passed < longest && (e.carried.load != 30e6 || e.round.wait == 0)) || (passed > longest && (e.carried.load != 1e6 || e.round.wait != 0)) {
			t.Fatalf("after %v: %+v and %+v", passed, e.carried, e.round)
		}
	}
}
