package work

import (
	"sync"
	"time"

	"github.com/millrace/millrace/internal/base/deadline"
)

// A Timer is one deadline. Its owner embeds it, so setting it allocates nothing.
type Timer struct {
	Fire func() // set once; runs on the goroutine of Timers and must not block

	at    int64 // ms on the clock of Timers
	place int   // index in the heap plus one; 0: not in the heap
}

// Timers is a heap of deadlines with one runtime timer. The runtime timer is reset only when an
// earlier deadline comes first, so waiting requests cause no wake-ups before one of them is due.
// Deadlines are whole milliseconds, and those of the same millisecond fire together.
type Timers struct {
	start time.Time

	mu      sync.Mutex
	heap    []*Timer
	due     []*Timer // removed from the heap by run
	clock   *time.Timer
	armed   int64 // deadline for which clock is set; 0: none
	all     bool  // every timer is due at once, also new ones
	stopped bool
}

// NewTimers returns an empty heap.
func NewTimers() *Timers { return &Timers{start: time.Now()} }

// Now returns the time in ms on the clock of the deadlines. It is at least 1.
func (t *Timers) Now() int64 { return int64(time.Since(t.start)/time.Millisecond) + 1 }

// Add sets x to fire in ms milliseconds.
func (t *Timers) Add(x *Timer, ms int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if x.place != 0 {
		panic("work: timer set twice")
	}
	x.at = deadline.After(t.Now(), max(ms, 0))
	if t.all {
		x.at = t.Now()
	}
	t.heap = append(t.heap, x)
	x.place = len(t.heap)
	t.up(x.place)
	t.armLocked()
}

// Cancel removes x. It returns false if x has fired or is about to fire.
func (t *Timers) Cancel(x *Timer) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if x.place == 0 {
		return false
	}
	t.removeLocked(x)
	return true
}

func (t *Timers) armLocked() {
	if len(t.heap) == 0 || t.stopped {
		return
	}
	first := t.heap[0].at
	if t.armed != 0 && t.armed <= first {
		return
	}
	t.armed = first
	wait := deadline.Milliseconds(first - t.Now() + 1)
	if t.clock == nil {
		t.clock = time.AfterFunc(wait, t.run)
	} else {
		t.clock.Reset(wait)
	}
}

func (t *Timers) run() {
	t.mu.Lock()
	t.armed = 0
	now := t.Now()
	due := t.due[:0]
	t.due = nil
	for len(t.heap) > 0 && (t.all || t.heap[0].at <= now) && !t.stopped {
		x := t.heap[0]
		t.removeLocked(x)
		due = append(due, x)
	}
	t.armLocked()
	t.mu.Unlock()
	for i, x := range due {
		due[i] = nil
		x.Fire()
	}
	t.mu.Lock()
	if t.due == nil {
		t.due = due[:0]
	}
	t.mu.Unlock()
}

// FireAll fires every timer, and from now on every new one at once.
func (t *Timers) FireAll() {
	t.mu.Lock()
	t.all = true
	t.mu.Unlock()
	t.run()
}

// Len returns the number of timers that are set.
func (t *Timers) Len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.heap)
}

// Next returns the timer that is due first, or nil. wakeAt is the deadline of the runtime timer.
func (t *Timers) Next() (first *Timer, wakeAt int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.heap) > 0 {
		first = t.heap[0]
	}
	return first, t.armed
}

// Stop stops the clock. No timer fires afterwards.
func (t *Timers) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
	if t.clock != nil {
		t.clock.Stop()
	}
}

func (t *Timers) removeLocked(x *Timer) {
	i, last := x.place, len(t.heap)
	y := t.heap[last-1]
	t.heap[last-1] = nil
	t.heap = t.heap[:last-1]
	x.place = 0
	if x == y {
		return
	}
	t.heap[i-1], y.place = y, i
	t.down(i)
	t.up(y.place)
}

// up and down take heap places, which are indexes plus one.
func (t *Timers) up(i int) {
	for i > 1 && t.heap[i-1].at < t.heap[i/2-1].at {
		t.swap(i, i/2)
		i /= 2
	}
}

func (t *Timers) down(i int) {
	for {
		least := i
		for _, child := range [2]int{2 * i, 2*i + 1} {
			if child <= len(t.heap) && t.heap[child-1].at < t.heap[least-1].at {
				least = child
			}
		}
		if least == i {
			return
		}
		t.swap(i, least)
		i = least
	}
}

func (t *Timers) swap(i, j int) {
	t.heap[i-1], t.heap[j-1] = t.heap[j-1], t.heap[i-1]
	t.heap[i-1].place, t.heap[j-1].place = i, j
}
