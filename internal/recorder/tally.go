package recorder

import (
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
// slept no longer has in its cache. So the lowest byte of each counter is in low, where the same
// bucket of all histograms shares a line.
type tally struct {
	api  API
	sums Phases
	low  [metric.Buckets][16]uint8
	high [metric.Buckets][numHistograms]int64
}

// count counts a request and returns the time of all its phases. An append that has waited for
// nothing takes a short way, because it is the cheapest request of the broker.
func (c *tally) count(t *Trace) time.Duration {
	if !c.api.Appends || c.api.WaitsFor == None || !t.direct() {
		return c.countPhases(t)
	}
	queue := time.Duration(t.Begun - t.Read)
	handle := time.Duration(t.Handled - t.Begun)
	send := time.Duration(t.Left - t.Ready)
	c.sums[Queue] += queue
	c.sums[Append] += handle
	c.sums[Send] += send
	c.add(Queue, queue)
	c.add(Append, handle)
	c.add(ofLocal, handle)
	c.add(Send, send)
	c.add(ofTotal, queue+handle+send)
	return queue + handle + send
}

// countPhases is count for any request. It leaves out phases without a duration. Recorder.Counts
// adds them as zeros.
func (c *tally) countPhases(t *Trace) time.Duration {
	var p Phases
	total := t.phases(&c.api, &p)
	c.add(ofTotal, total)
	if c.api.WaitsFor == None { // otherwise the latency is the total
		c.add(ofLatency, total-p[Wait])
	}
	c.add(ofLocal, p.local())
	if remote := p.remote(); remote > 0 {
		c.add(ofRemote, remote)
	}
	for i := range NumPhases {
		if d := p[i]; d > 0 {
			c.sums[i] += d
			c.add(i, d)
		}
	}
	return total + p[Throttle]
}

func (p *Phases) local() time.Duration  { return p[Handle] + p[Append] + p[Read] + p[Flush] }
func (p *Phases) remote() time.Duration { return p[Followers] + p[Wait] }

func (c *tally) add(histogram Phase, d time.Duration) {
	b := metric.Bucket(int64(d))
	low := &c.low[b][histogram]
	if *low++; *low == 0 {
		c.high[b][histogram] += 1 << 8
	}
}

// addTo adds the requests to sum.
func (c *tally) addTo(sum *Counts) {
	add := func(to *metric.Counts, histogram Phase, took time.Duration) {
		to.Sum += int64(took)
		for b := range to.Buckets {
			to.Buckets[b] += c.at(b, histogram)
		}
	}
	total := c.sums.Sum() - c.sums[Throttle]
	add(&sum.Total, ofTotal, total)
	if c.api.WaitsFor == None {
		add(&sum.Latency, ofLatency, total-c.sums[Wait])
	} else {
		add(&sum.Latency, ofTotal, total)
	}
	add(&sum.Local, ofLocal, c.sums.local())
	add(&sum.Remote, ofRemote, c.sums.remote())
	for p := range NumPhases {
		add(&sum.Phases[p], p, c.sums[p])
	}
}

func (c *tally) at(bucket int, histogram Phase) int64 {
	return c.high[bucket][histogram] + int64(c.low[bucket][histogram])
}

// requests returns the number of requests.
func (c *tally) requests() (n int64) {
	for b := range metric.Buckets {
		n += c.at(b, ofTotal)
	}
	return n
}
