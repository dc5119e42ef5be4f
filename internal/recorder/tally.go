package recorder

import (
	"math"
	"time"

	"github.com/millrace/millrace/internal/metric"
)

// The histograms of a tally are the phases and these sums of phases.
const (
	ofTotal = NumPhases + iota
	ofLatency
	ofLocal
	ofRemote
	numHistograms
)

// tally counts the requests of one API on one event loop.
//
// In Counts a request would write to about 16 cache lines on three pages, which a loop that has
// slept no longer has in its cache. So it writes to the small counters of recent, in which the same
// bucket of all histograms shares a line.
type tally struct {
	api    API
	n      uint8 // requests in recent
	sums   [numHistograms]int64
	recent [metric.Buckets][16]uint8
	counts Counts
}

// count leaves out phases without a duration. Recorder.Counts adds them as zeros.
func (c *tally) count(p *Phases, total time.Duration) {
	latency := total
	if c.api.WaitsFor == None {
		latency -= p[Wait]
	}
	c.add(ofTotal, total)
	c.add(ofLatency, latency)
	c.add(ofLocal, p[Handle]+p[Append]+p[Read]+p[Flush])
	if remote := p[Followers] + p[Wait]; remote > 0 {
		c.add(ofRemote, remote)
	}
	for i := range NumPhases {
		if p[i] > 0 {
			c.add(i, p[i])
		}
	}
	if c.n++; c.n == math.MaxUint8 {
		c.settle()
	}
}

func (c *tally) add(histogram Phase, d time.Duration) {
	c.sums[histogram] += int64(d)
	c.recent[metric.Bucket(int64(d))][histogram]++
}

// settle empties recent into the counts, and returns them.
func (c *tally) settle() *Counts {
	to := &c.counts
	all := [numHistograms]*metric.Counts{ofTotal: &to.Total, ofLatency: &to.Latency, ofLocal: &to.Local, ofRemote: &to.Remote}
	for p := range NumPhases {
		all[p] = &to.Phases[p]
	}
	for i, h := range all {
		h.Sum = c.sums[i]
	}
	for b := range c.recent {
		if recent := &c.recent[b]; *recent != [16]uint8{} {
			for i, h := range all {
				h.Buckets[b] += int64(recent[i])
			}
			clear(recent[:])
		}
	}
	c.n = 0
	return to
}
