package iosched_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/testing/effort"
)

// member returns a disk of the family, and a load of up to three quarters of its bandwidth.
func member(seed uint64) (p profile, l load, share float64) {
	r := rand.New(rand.NewPCG(seed, 2))
	between := func(low, high float64) float64 { return low * math.Pow(high/low, r.Float64()) }
	p = profile{math.Round(between(300, 16000)), math.Round(between(50, 1000)), time.Duration(between(100, 4000)) * time.Microsecond, r.IntN(2) == 0, r.IntN(2) == 0}
	bandwidth := min(p.mib*(1<<20), p.iops*iosched.Request) / 1e6
	share = 0.1 + 0.65*r.Float64()
	l = load{rate: math.Round(bandwidth * share), partitions: int(between(1, 3000)), producers: 4 << r.IntN(3), keys: r.IntN(2) == 0}
	if r.IntN(2) == 0 {
		l.rate, l.spike = math.Round(l.rate/4), l.rate
	}
	return p, l, share
}

// exception returns the reason why the rules may lose against the better fixed choice, or "".
func exception(p profile, l load, share float64, best time.Duration) string {
	switch {
	case best > 400*ms:
		return "the disk is too small for either choice, so the p99 only shows how long the run is"
	case share < 0.42 && (p.iops > 700 || l.spike == 0):
		return ""
	case l.partitions > 128:
		return "hundreds of logs leave the journal only after seconds, because the cost of their rounds is unknown"
	case share < 0.55:
		return "near half of the bandwidth, chance decides, and the rules try both choices"
	case l.spike > 0 && (p.latency < 400*time.Microsecond || p.latency > 1400*time.Microsecond):
		return "a local disk or one that may have few IOPS needs a long queue"
	case l.spike > 0 && p.iops < 700:
		return "the first rounds of a spike also write the journal's backlog, which takes long with few IOPS"
	}
	return ""
}

// The members are fixed, because near a limit the outcome of a run depends on chance.
func TestTheRulesSuitAFamilyOfDisks(t *testing.T) {
	effort.Costly(t)
	// A tail below this comes from the journal's growth and checkpoints, or from the start of a spike.
	const harmless = 25 * ms
	for seed := range uint64(effort.Pick(24, 200)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			p, l, share := member(seed)
			got := simulate(p, l, byTheRules, seed)
			never, always := simulate(p, l, neverBypass, seed), simulate(p, l, alwaysBypass, seed)
			best := min(never.p99, always.p99)
			if got.p99 <= max(best*3/2, harmless) {
				return
			}
			report := t.Errorf
			reason := exception(p, l, share, best)
			if reason != "" && got.p99 <= 3*max(never.p99, always.p99) { // no exception covers more
				report = t.Logf
			}
			report("%v, %+v: %v; never: %v; always: %v; exception: %q", p, l, got, never, always, reason)
		})
	}
}

// The latencies were measured with a real broker and ext4 on a modelled volume, and an idle CPU.
func TestTheModelResemblesRealRuns(t *testing.T) {
	effort.Costly(t)
	small := profile{500, 95, 2 * ms, true, false}
	cloud := profile{3000, 125, 800 * time.Microsecond, false, true}
	for _, c := range []struct {
		profile
		load
		how         policy
		median, p99 time.Duration
	}{
		{small, load{15, 0, 500, 20, true}, byTheRules, 13 * ms, 39 * ms},
		{small, load{15, 0, 500, 20, true}, alwaysBypass, 1159 * ms, 2276 * ms},
		{small, load{8, 30, 100, 4, true}, byTheRules, 9 * ms, 37 * ms},
		{small, load{28, 0, 60, 4, true}, alwaysBypass, 237 * ms, 381 * ms},
		{cloud, load{25, 90, 12, 4, false}, byTheRules, 7 * ms, 15 * ms},
	} {
		got := simulate(c.profile, c.load, c.how, 1)
		if got.median < c.median/2 || got.median > 2*c.median || got.p99 < c.p99/2 || got.p99 > 2*c.p99 {
			t.Errorf("%v, %+v: %v, and not about %v/%v", c.profile, c.load, got, c.median, c.p99)
		}
	}
}

// Another program or a busy CPU can saturate a disk with few IOPS, on which rounds are far slower.
func TestTheModeEndsAfterADisturbance(t *testing.T) {
	effort.Costly(t)
	for _, p := range []profile{{500, 95, 2 * ms, true, false}, {500, 100, 600 * time.Microsecond, true, true}, {1100, 125, 1800 * time.Microsecond, true, true}, {500, 95, 2 * ms, false, false}} {
		for _, l := range []load{{28, 0, 60, 4, true}, {20, 0, 100, 4, true}, {15, 0, 500, 20, true}} {
			for seed := range uint64(effort.Pick(1, 3)) {
				if got := simulate(p, l, disturbed, seed); got.bypassed > time.Second {
					t.Errorf("%v, %+v, seed %d: %v", p, l, seed, got)
				}
			}
		}
	}
}

// A high typical latency does not prove few IOPS, nor do the slow rounds at the start of a spike.
func TestASlowVolumeWithAmpleIOPSKeepsUpWithAHighLoad(t *testing.T) {
	effort.Costly(t)
	for _, p := range []profile{{3000, 62, 2 * ms, true, false}, {3000, 62, 3 * ms, true, true}} {
		if got := simulate(p, load{12, 45, 100, 4, true}, byTheRules, 0); got.p99 > 600*ms {
			t.Errorf("%v, with 100 logs: %v", p, got)
		}
		for _, l := range []load{{12, 45, 12, 4, false}, {42, 0, 12, 4, false}} {
			if got := simulate(p, l, byTheRules, 0); got.p99 > 100*ms {
				t.Errorf("%v, %+v: %v", p, l, got)
			}
		}
	}
}

func TestTheModeEndsIfTheDiskHasMoreBandwidthThanWasMeasured(t *testing.T) {
	effort.Costly(t)
	p, l := profile{3000, 125, 600 * time.Microsecond, true, true}, load{50, 0, 100, 8, true}
	for seed := range uint64(effort.Pick(1, 3)) {
		if got := simulate(p, l, disturbed, seed); got.bypassed > time.Second {
			t.Errorf("seed %d: %v", seed, got)
		}
	}
}

// The journal can take a little more than half of the bandwidth while its write-back falls behind.
// It stalls once it is full.
func TestQuickRoundsKeepALoadJustAboveHalfOfTheBandwidth(t *testing.T) {
	effort.Costly(t)
	for _, p := range []profile{{3000, 62, 800 * time.Microsecond, true, true}, {3000, 62, 300 * time.Microsecond, false, true}} {
		for _, l := range []load{{33, 0, 100, 8, true}, {34.4, 0, 100, 8, true}, {34.4, 0, 12, 8, false}} {
			for seed := range uint64(effort.Pick(1, 3)) {
				if got := simulate(p, l, byTheRules, seed); got.p99 > 100*ms {
					t.Errorf("%v, %+v, seed %d: %v", p, l, seed, got)
				}
			}
		}
	}
}
