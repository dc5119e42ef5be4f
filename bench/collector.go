package bench

import (
	"math"
	"slices"
	"sync/atomic"
)

// collector merges the counts of all workers second by second. Its run method is one goroutine. Its
// results may be read after run has returned. All recorders are created before run begins.
type collector struct {
	span    span
	in      chan *secondCounts
	workers []*recorder
	observe func(*Second) // adds machine metrics to a second; may be nil
	publish func(Second)  // may be nil

	reached   []int               // for each worker, the first second whose counts have not arrived
	open      map[int]*openSecond // incomplete seconds
	next      int                 // the next second to publish
	series    []Second            // seconds of the warm-up and the window
	intervals []interval          // one interval for each second in series
	total     [kinds]*Latencies   // latencies of the records due in the window
	window    secondCounts        // sums over the window
	whole     secondCounts        // sums over the run
	peak      int64               // highest backlog
	// cutAt is the first second that an interrupted run does not have. Any goroutine may set it.
	cutAt atomic.Pointer[int]
}

// openSecond accumulates one second over all workers.
type openSecond struct {
	sum     secondCounts
	latency [2]*Latencies // produce latency and end-to-end latency
	slip    *Latencies
}

func newOpenSecond() *openSecond {
	return &openSecond{latency: [2]*Latencies{NewLatencies(), NewLatencies()}, slip: NewLatencies()}
}

func newCollector() *collector {
	c := &collector{in: make(chan *secondCounts, 16), open: map[int]*openSecond{}}
	for k := range c.total {
		c.total[k] = NewLatencies()
	}
	return c
}

// recorder creates the recorder of one more worker. The worker records latencies of the given
// kinds.
func (c *collector) recorder(records ...kind) *recorder {
	r := newRecorder(len(c.workers), c.in, records)
	c.workers = append(c.workers, r)
	return r
}

// endBefore ends the window before a second.
func (c *collector) endBefore(second int) { c.cutAt.Store(&second) }

// seconds returns the length of the window.
func (c *collector) seconds() int {
	if cut := c.cutAt.Load(); cut != nil {
		return min(*cut, c.span.seconds())
	}
	return c.span.seconds()
}

// run receives counts until every worker has ended.
func (c *collector) run(s span) {
	c.span, c.next = s, s.second(s.begin)
	c.reached = make([]int, len(c.workers))
	for i := range c.reached {
		c.reached[i] = math.MaxInt // workers that have not begun do not delay a second
	}
	for left := len(c.workers); left > 0; {
		s := <-c.in
		worker := s.worker
		switch {
		case s.last:
			left--
			c.reached[worker] = math.MaxInt
		case s.second == beforehand:
			c.reached[worker] = c.next
		default:
			c.reached[worker] = s.second + 1
		}
		c.add(s)
		s.clear()
		c.workers[worker].spare <- s
		c.advance()
	}
}

func (c *collector) add(s *secondCounts) {
	c.whole.plus(s)
	if s.second >= 0 && s.second < c.seconds() {
		c.window.plus(s)
	}
	for k, l := range s.latency {
		if l != nil {
			c.total[k].Merge(l)
		}
	}
	if s.second == beforehand {
		return
	}
	// the last counts of a worker may arrive after their second was published
	second := max(s.second, c.next)
	t := c.open[second]
	if t == nil {
		t = newOpenSecond()
		c.open[second] = t
	}
	t.sum.plus(s)
	for k, l := range t.latency {
		if from := s.latency[k]; from != nil {
			l.Merge(from)
		}
	}
	if from := s.latency[slipKind]; from != nil {
		t.slip.Merge(from)
	}
}

func (s *secondCounts) plus(o *secondCounts) {
	s.asked += o.asked
	s.acked += o.acked
	s.failed += o.failed
	s.bytes += o.bytes
	s.requests += o.requests
	s.raw += o.raw
	s.sent += o.sent
	s.consumed += o.consumed
	s.fetchedSize += o.fetchedSize
	s.fetches += o.fetches
	s.backlog += o.backlog
	s.early = max(s.early, o.early)
	s.peak += o.peak // the sum of the workers' peaks is an upper bound of the total peak
}

// advance publishes the seconds that every worker has completed.
func (c *collector) advance() {
	passed := slices.Min(c.reached)
	for ; c.next < passed && (len(c.open) > 0 || c.next < c.seconds()); c.next++ {
		t := c.open[c.next]
		if t == nil {
			t = newOpenSecond()
		}
		delete(c.open, c.next)
		second := t.second(c.next)
		if c.observe != nil {
			c.observe(&second)
		}
		if c.next < c.seconds() {
			c.peak = max(c.peak, t.sum.peak)
			c.series = append(c.series, second)
			c.intervals = append(c.intervals, t.interval())
		}
		if c.publish != nil {
			c.publish(second)
		}
	}
}

func (t *openSecond) second(n int) Second {
	s := Second{
		Second: n, Asked: float64(t.sum.asked), Acked: t.sum.acked, Consumed: t.sum.consumed, Bytes: t.sum.bytes, Backlog: t.sum.backlog,
		Produce: percentiles(t.latency[produceKind]), EndToEnd: percentiles(t.latency[endToEndKind]), Slip: t.slip.Summary().P99,
	}
	switch {
	case s.EndToEnd != nil:
		s.Heat = heat(t.latency[endToEndKind])
	case s.Produce != nil:
		s.Heat = heat(t.latency[produceKind])
	}
	return s
}

func percentiles(l *Latencies) map[string]float64 {
	if l.histogram.TotalCount() == 0 {
		return nil
	}
	s := l.Summary()
	return map[string]float64{"p50": s.P50, "p99": s.P99, "p99.9": s.P999, "max": s.Max}
}
