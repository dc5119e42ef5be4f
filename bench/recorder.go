package bench

import (
	"math"
	"time"
)

// secondCounts holds the counts of one worker in one second.
type secondCounts struct {
	worker, second int
	last           bool // the worker has ended

	asked, acked, failed  int64
	bytes, requests       int64
	raw, sent             int64 // bytes of batches before and after compression
	consumed, fetchedSize int64
	fetches               int64
	// records due and not acknowledged: at the end of the second, and at most
	backlog, peak int64
	// longest time by which a record arrived before it was due, which needs the clock of another
	// shard
	early time.Duration

	latency [kinds]*Latencies // nil for kinds that the worker does not record
}

// kind is the index of a latency distribution.
type kind int

const (
	produceKind kind = iota
	endToEndKind
	serviceKind
	slipKind
	catchUpKind
	commitKind
	kinds
)

var kindNames = [kinds]string{LatencyProduce, LatencyEndToEnd, LatencyService, LatencySlip, LatencyCatchUp, LatencyCommit}

func (s *secondCounts) clear() {
	latency := s.latency
	for _, l := range latency {
		if l != nil {
			l.Reset()
		}
	}
	*s = secondCounts{worker: s.worker, latency: latency}
}

// recorder collects the counts of one worker without locks. After each second it passes them to the
// collector and continues with an empty secondCounts. The worker must call turn several times a
// second.
type recorder struct {
	worker, made int
	kinds        []kind
	span         span
	out          chan<- *secondCounts
	spare        chan *secondCounts
	counts       *secondCounts
	until        time.Duration // end of the current second

	asked, done int64 // totals over the whole run; the difference is the backlog
}

// maxCountsPerWorker limits the secondCounts of a worker. One is in use, the others are at the
// collector.
const maxCountsPerWorker = 4

func newRecorder(worker int, out chan<- *secondCounts, records []kind) *recorder {
	c := &recorder{worker: worker, kinds: records, out: out, spare: make(chan *secondCounts, maxCountsPerWorker)}
	c.counts = c.empty()
	c.counts.second = beforehand
	c.until = never
	c.span = span{never, never, never}
	return c
}

// empty returns an empty secondCounts. It waits for the collector when the limit is reached.
func (c *recorder) empty() *secondCounts {
	if c.made == maxCountsPerWorker {
		return <-c.spare
	}
	select {
	case s := <-c.spare:
		return s
	default:
	}
	c.made++
	s := &secondCounts{worker: c.worker}
	for _, k := range c.kinds {
		s.latency[k] = NewLatencies()
	}
	return s
}

// beforehand is the second of everything before the schedule begins, such as producing the backlog.
// It is counted but not measured.
const beforehand = math.MinInt

// start begins the first second.
func (c *recorder) start(s span, now time.Duration) {
	c.out <- c.counts
	c.span = s
	c.open(now)
}

func (c *recorder) open(now time.Duration) {
	c.counts = c.empty()
	c.counts.second = c.span.second(now)
	c.until = c.span.end(c.counts.second)
}

// turn passes on the counts of a second that is over.
func (c *recorder) turn(now time.Duration) {
	if backlog := c.asked - c.done; backlog > c.counts.peak {
		c.counts.peak = backlog
	}
	if now < c.until {
		return
	}
	c.counts.backlog = c.asked - c.done
	c.out <- c.counts
	c.open(now)
}

// end passes on the last counts.
func (c *recorder) end() {
	c.counts.backlog, c.counts.last = c.asked-c.done, true
	c.out <- c.counts
}

// due notes that n records became due.
func (c *recorder) due(n int) {
	c.counts.asked += int64(n)
	c.asked += int64(n)
}

// ready notes that the generator was ready to send n records with the given lateness. The wait for
// the in-flight window is not part of it.
func (c *recorder) ready(due, late time.Duration, n int) {
	if c.span.measured(due) {
		c.counts.latency[slipKind].RecordN(late, int64(n))
	}
}

// acked notes the acknowledgement of a request with n records.
func (c *recorder) acked(now, due, sent time.Duration, n int, bytes int64) {
	c.done += int64(n)
	s := c.counts
	s.requests++
	s.acked += int64(n)
	s.bytes += bytes
	if c.span.measured(due) {
		s.latency[produceKind].RecordN(now-due, int64(n))
		s.latency[serviceKind].RecordN(now-sent, int64(n))
	}
}

// failed notes n records that will not be acknowledged.
func (c *recorder) failed(n int) {
	c.done += int64(n)
	c.counts.failed += int64(n)
}

// consumed notes the arrival of n records with the same due time.
func (c *recorder) consumed(now, due time.Duration, n int) {
	c.counts.early = max(c.counts.early, due-now)
	if c.span.measured(due) {
		c.counts.latency[endToEndKind].RecordN(now-due, int64(n))
	}
}

// catchingUp notes the arrival of n records at a consumer that is still reading the backlog.
func (c *recorder) catchingUp(now, due time.Duration, n int) {
	if c.span.measured(due) {
		c.counts.latency[catchUpKind].RecordN(now-due, int64(n))
	}
}

// fetched notes a fetch and the size of its records.
func (c *recorder) fetched(records int, bytes int64) {
	c.counts.fetches++
	c.counts.consumed += int64(records)
	c.counts.fetchedSize += bytes
}
