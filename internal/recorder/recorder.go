// Package recorder is the flight recorder of a node. It divides the time of each request into
// phases, counts them in histograms, and keeps the slowest recent requests with their cause. It
// never sees keys or values.
//
// A request carries a Trace. When its response has left, the event loop calls Loop.Observe, and for
// a slow request also Recorder.Keep. Neither allocates, except at the first request of an API and
// the first slow request of a cause. Everything else happens in Tick, once a second.
//
// docs/design/monitoring.md describes the design as a whole.
package recorder

import (
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/metric"
)

// Remembered is the time for which slow requests, pauses and latencies are kept.
const Remembered = time.Hour

// API describes a kind of request.
type API struct {
	Name    string
	Appends bool // the handler appends batches, and may wait for a flush and for followers
	// WaitsFor is the cause of the phase Wait. None means that the client asks for the wait, as a
	// fetch does, so that it is not slow.
	WaitsFor Cause
}

// Options of a Recorder.
type Options struct {
	Node int32
	APIs []API
	Slow time.Duration // a request that loses this much time is slow
	Log  *slog.Logger
}

// Recorder records the requests of one node. Any goroutine may call its methods.
type Recorder struct {
	o       Options
	loops   atomic.Pointer[[]*Loop]
	newLoop sync.Mutex

	slow    slowRequests
	history history
	watch   pauseWatch
}

// New returns a recorder. It starts no goroutine before Tick.
func New(o Options) *Recorder {
	r := &Recorder{o: o}
	r.loops.Store(new([]*Loop))
	return r
}

// Loop counts the requests of one event loop.
type Loop struct {
	r    *Recorder
	slow time.Duration // a copy of Options.Slow, which saves a cache miss
	// mu guards apis. One lock is cheaper than an atomic addition for each phase. Readers hold it
	// while they copy the counts of one API.
	mu   sync.Mutex
	held bool // the event loop has kept mu for the next request, see Trace.More
	// An entry is nil before the first request of its API. An array saves a cache miss.
	apis [math.MaxUint8 + 1]*tally
}

// NewLoop returns the counters for another event loop.
func (r *Recorder) NewLoop() *Loop {
	r.newLoop.Lock()
	defer r.newLoop.Unlock()
	l, old := &Loop{r: r, slow: r.o.Slow}, *r.loops.Load()
	all := append(old[:len(old):len(old)], l)
	r.loops.Store(&all)
	return l
}

// Counts has the histograms of one API. Each of them counts every request.
type Counts struct {
	Total   metric.Counts // all phases except Throttle, which follows the response
	Latency metric.Counts // Total without a wait that the client has asked for
	Phases  [NumPhases]metric.Counts
	// Local and Remote are Kafka's sums: handle, append, read and flush; followers and wait.
	Local, Remote metric.Counts
}

// each calls f for each histogram of c with the same one of other.
func (c *Counts) each(other *Counts, f func(mine, others *metric.Counts)) {
	f(&c.Total, &other.Total)
	f(&c.Latency, &other.Latency)
	f(&c.Local, &other.Local)
	f(&c.Remote, &other.Remote)
	for p := range c.Phases {
		f(&c.Phases[p], &other.Phases[p])
	}
}

// Since returns the difference to an earlier state.
func (c *Counts) Since(earlier *Counts) *Counts {
	d := *c
	d.each(earlier, func(mine, others *metric.Counts) { *mine = *mine.Since(others) })
	return &d
}

// Observe counts a request whose response has left. It reports whether the request is slow.
func (l *Loop) Observe(t *Trace) (slow bool) {
	if t.Unfinished {
		return l.isSlow(t)
	}
	if !l.held {
		l.mu.Lock()
	}
	c := l.apis[t.API]
	if c == nil {
		c = &tally{api: l.r.o.APIs[t.API]}
		l.apis[t.API] = c
	}
	slow = c.count(t) >= l.slow && l.isSlow(t)
	if l.held = t.More && !slow; !l.held {
		l.mu.Unlock()
	}
	return slow
}

func (l *Loop) isSlow(t *Trace) bool {
	var p Phases
	api := &l.r.o.APIs[t.API]
	t.phases(api, &p)
	return t.lose(api, &p) >= l.slow
}

// Counts returns the histograms of an API since the start, or nil before its first request.
func (r *Recorder) Counts(api int) *Counts {
	var sum *Counts
	for _, l := range *r.loops.Load() {
		l.mu.Lock()
		used := l.apis[api]
		l.mu.Unlock()
		if used == nil {
			continue
		}
		if sum == nil {
			sum = new(Counts) // outside the lock, because an allocation may have to help the collector
		}
		l.mu.Lock()
		used.addTo(sum)
		l.mu.Unlock()
	}
	if sum != nil {
		requests := sum.Total.Count()
		sum.each(sum, func(c, _ *metric.Counts) { c.Buckets[0] += requests - c.Count() })
	}
	return sum
}

// appends returns the number of requests that have appended batches.
func (r *Recorder) appends() (n int64) {
	for _, l := range *r.loops.Load() {
		l.mu.Lock()
		for api, c := range l.apis {
			if c != nil && r.o.APIs[api].Appends {
				n += c.requests()
			}
		}
		l.mu.Unlock()
	}
	return n
}

// Tick does the work that is due each second. One goroutine calls it, and Stop after the last call.
func (r *Recorder) Tick() {
	now := time.Now()
	r.history.advance(r, now)
	r.watchPauses(At(now))
	r.logStalls(At(now))
}

// Stop ends the goroutine that looks for pauses.
func (r *Recorder) Stop() { r.watch.stop() }
