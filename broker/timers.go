package broker

import (
	"sync"
	"time"

	"github.com/millrace/millrace/internal/base/deadline"
)

// timer is one deadline, of a parked fetch or of a produce request that waits for acknowledgements.
// Its owner embeds it.
type timer struct {
	fire func() // set once; runs on the goroutine of timers and must not block

	at    int64 // ms on the clock of timers
	place int   // index in the heap plus one; 0: not in the heap
}

// timers is a heap of deadlines with one runtime timer. The runtime timer is reset only when an
// earlier deadline comes first, so parked fetches cause no wake-ups before one of them is due.
// Deadlines are whole milliseconds, and those of the same millisecond fire together.
type timers struct {
	start time.Time

	mu      sync.Mutex
	heap    []*timer
	due     []*timer // removed from the heap by run
	clock   *time.Timer
	armed   int64 // deadline for which clock is set; 0: none
	all     bool  // every timer is due at once, also new ones
	stopped bool
}

func newTimers() *timers { return &timers{start: time.Now()} }

func (t *timers) now() int64 { return int64(time.Since(t.start)/time.Millisecond) + 1 }

// add sets x to fire in ms milliseconds.
func (t *timers) add(x *timer, ms int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if x.place != 0 {
		panic("broker: timer set twice")
	}
	x.at = deadline.After(t.now(), max(ms, 0))
	if t.all {
		x.at = t.now()
	}
	t.heap = append(t.heap, x)
	x.place = len(t.heap)
	t.up(x.place)
	t.armLocked()
}

// cancel removes x. It returns false if x has fired or is about to fire.
func (t *timers) cancel(x *timer) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if x.place == 0 {
		return false
	}
	t.removeLocked(x)
	return true
}

func (t *timers) armLocked() {
	if len(t.heap) == 0 || t.stopped {
		return
	}
	first := t.heap[0].at
	if t.armed != 0 && t.armed <= first {
		return
	}
	t.armed = first
	wait := deadline.Milliseconds(first - t.now() + 1)
	if t.clock == nil {
		t.clock = time.AfterFunc(wait, t.run)
	} else {
		t.clock.Reset(wait)
	}
}

func (t *timers) run() {
	t.mu.Lock()
	t.armed = 0
	now := t.now()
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
		x.fire()
	}
	t.mu.Lock()
	if t.due == nil {
		t.due = due[:0]
	}
	t.mu.Unlock()
}

// fireAll fires every timer, and from now on every new one at once.
func (t *timers) fireAll() {
	t.mu.Lock()
	t.all = true
	t.mu.Unlock()
	t.run()
}

// count returns the number of timers that are set.
func (t *timers) count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.heap)
}

// stop stops the clock. No timer fires afterwards.
func (t *timers) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
	if t.clock != nil {
		t.clock.Stop()
	}
}

func (t *timers) removeLocked(x *timer) {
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
func (t *timers) up(i int) {
	for i > 1 && t.heap[i-1].at < t.heap[i/2-1].at {
		t.swap(i, i/2)
		i /= 2
	}
}

func (t *timers) down(i int) {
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

func (t *timers) swap(i, j int) {
	t.heap[i-1], t.heap[j-1] = t.heap[j-1], t.heap[i-1]
	t.heap[i-1].place, t.heap[j-1].place = i, j
}
