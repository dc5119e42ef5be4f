package recorder

import (
	"cmp"
	"runtime/debug"
	"slices"
	"sync"
	"time"
)

// A process cannot see that it does not run. So a goroutine sleeps in short steps, and a late
// wake-up shows a pause. It runs only while producers write, so that an idle node does not wake up
// for it.
const (
	watchStep = 50 * time.Millisecond // a pause may be longer than measured by this much
	watchFor  = int64(10 * time.Second)
	// shortestPause is above the usual lateness of a timer.
	shortestPause = 10 * time.Millisecond
	keptPauses    = 64
)

// Pause is a time in which a node did not run. Requests that arrived meanwhile have waited in the
// kernel, so they are not among the slow requests.
type Pause struct {
	Node   int32         `json:"node"`
	At     time.Time     `json:"at"`
	Length time.Duration `json:"length_ns"`
	Cause  Cause         `json:"cause"` // Collector or Machine
}

// pause is a Pause on the clock of Now.
type pause struct {
	begin, end int64
	cause      Cause
}

func (p pause) length() time.Duration { return time.Duration(p.end - p.begin) }

func (p pause) of(node int32) Pause { return Pause{node, wallTime(p.begin), p.length(), p.cause} }

type pauseWatch struct {
	// The caller of Tick owns these fields.
	appends    int64
	lastAppend int64
	quit, done chan struct{} // nil while the goroutine does not run

	mu     sync.Mutex
	pauses []pause
}

// watchPauses starts or stops the goroutine.
func (r *Recorder) watchPauses(now int64) {
	w := &r.watch
	if n := r.appends(); n != w.appends {
		w.appends, w.lastAppend = n, now
	}
	switch {
	case w.appends == 0 || now-w.lastAppend >= watchFor:
		w.stop()
	case w.quit == nil:
		w.quit, w.done = make(chan struct{}), make(chan struct{})
		go r.sleepInSteps(w.quit, w.done)
	}
}

// ClientsGone tells that no client is connected, so that a pause delays no request. The search for
// pauses ends until producers write again. The goroutine that calls Tick calls it.
func (r *Recorder) ClientsGone() {
	r.watch.lastAppend = Now() - watchFor
	r.watch.stop()
}

func (w *pauseWatch) stop() {
	if w.quit != nil {
		close(w.quit)
		<-w.done
		w.quit, w.done = nil, nil
	}
}

func (r *Recorder) sleepInSteps(quit, done chan struct{}) {
	defer close(done)
	timer := time.NewTimer(watchStep)
	defer timer.Stop()
	for due := Now() + int64(watchStep); ; {
		select {
		case <-quit:
			return
		case <-timer.C:
		}
		now := Now()
		timer.Reset(watchStep)
		if p := (pause{begin: due, end: now}); p.length() >= max(r.o.Slow, shortestPause) {
			var gc debug.GCStats
			debug.ReadGCStats(&gc)
			p.cause = causeOfPause(p, &gc)
			r.addPause(p)
		}
		due = now + int64(watchStep)
	}
}

// causeOfPause returns Collector if the collector has stopped the process for half of the pause.
func causeOfPause(p pause, gc *debug.GCStats) Cause {
	begin, stopped := wallTime(p.begin), time.Duration(0)
	for i, end := range gc.PauseEnd {
		stopped += max(min(gc.Pause[i], end.Sub(begin)), 0)
	}
	if 2*stopped >= p.length() {
		return Collector
	}
	return Machine
}

// addPause keeps a pause. If there are too many, it removes the shortest of the older half.
func (r *Recorder) addPause(p pause) {
	w := &r.watch
	w.mu.Lock()
	w.pauses = slices.DeleteFunc(w.pauses, func(old pause) bool { return p.end-old.end > int64(Remembered) })
	if len(w.pauses) == keptPauses {
		shortest := slices.MinFunc(w.pauses[:keptPauses/2], func(a, b pause) int { return cmp.Compare(a.length(), b.length()) })
		w.pauses = slices.DeleteFunc(w.pauses, func(old pause) bool { return old == shortest })
	}
	w.pauses = append(w.pauses, p)
	w.mu.Unlock()
	r.slow.mu.Lock()
	r.slow.totals.Paused[p.cause] += p.length()
	r.slow.ofBroker.addPause(p)
	r.slow.mu.Unlock()
}

func (w *pauseWatch) list() []pause {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.pauses)
}

// Pauses returns the pauses that have ended within the given time, the oldest first.
func (r *Recorder) Pauses(since time.Duration) (list []Pause) {
	now := Now()
	for _, p := range r.watch.list() {
		if now-p.end <= int64(min(since, Remembered)) {
			list = append(list, p.of(r.o.Node))
		}
	}
	return list
}
