//go:build linux

package volume

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestTheLimitsAdmitOneSecondOfRequestsInASecond(t *testing.T) {
	for _, c := range []struct {
		name, profile          string
		requests, size, stride int
	}{
		{"random requests meet the IOPS limit", "cloud", 3000, 4096, 1 << 20},
		{"large requests meet the bandwidth limit", "cloud", 500, largestRequest, 1 << 20},
		{"sequential requests are merged", "cloud", 32000, 4096, 4096},
		{"a small volume merges nothing", "small", 500, 4096, 4096},
	} {
		l := limiter{profile: profiles[c.profile]}
		now := time.Unix(1000, 0)
		var last time.Time
		for i := range c.requests {
			last = l.admit(now, int64(i+1)*int64(c.stride), c.size)
		}
		if got := last.Sub(now).Round(time.Millisecond); got != time.Second-burst {
			t.Errorf("%s: the last request begins after %v", c.name, got)
		}
	}
}

func TestEachVolumeVariesAndPauses(t *testing.T) {
	for name, want := range map[string]struct{ p99, paused float64 }{"cloud": {3, 0.006}, "narrow": {3, 0.006}, "small": {3, 0.006}} {
		l := limiter{profile: profiles[name], random: rand.New(rand.NewPCG(1, 2))}
		var factors []float64 // of the profile's latency
		const requests = 200_000
		paused := 0
		for i := range requests {
			begin := time.Unix(1000, 0).Add(time.Duration(i) * 25 * time.Millisecond)
			switch wait := l.completion(begin, 0).Sub(begin); {
			case wait > longestPause:
				t.Fatalf("%s: a request waits for %v", name, wait)
			case wait > 0:
				paused++
			default:
				factors = append(factors, l.completion(begin, l.write).Sub(begin).Seconds()/l.write.Seconds())
			}
		}
		slices.Sort(factors)
		median := factors[len(factors)/2]
		p99 := factors[len(factors)*99/100]
		share := float64(paused) / requests
		if math.Abs(median-1) > 0.02 || math.Abs(p99-want.p99) > 0.1 || math.Abs(share-want.paused) > 0.001 {
			t.Errorf("%s: the median is %.2f and the p99 %.2f times the latency, and a share of %.4f meets a pause", name, median, p99, share)
		}
	}
}
