// Package solo keeps a light load on one thread.
//
// A request costs less CPU time than the wake-up of the thread that handles it. So goroutines that wait
// for frequent events, such as event loops, become guests of one Thread. They park, and the thread
// waits for all their descriptors at once and does their work. It also starts asynchronous writes and
// takes their ends, so that a batch needs no other thread between its socket and its response.
//
// The thread works in rounds: it takes the ends of writes, serves the guests that have events, and runs
// the funcs of Later. It closes, which sends all guests back to their own goroutines, in three cases:
//   - The load is no longer light. See overload.
//   - Events are rare: few rounds have begun between two looks of the watchdog.
//   - The thread is blocked, as by a frozen file system. The watchdog then ends the writes and runs the
//     funcs that wait for the thread.
//
// A guest opens it again when events are frequent and the process uses little CPU time. A closed
// thread has neither a goroutine nor a timer, once its writes have ended.
//
// docs/design/write-path.md describes the design as a whole.
package solo

import (
	"cmp"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/base/sleep"
	"github.com/millrace/millrace/internal/vfs"
)

// Options of a Thread.
type Options struct {
	// Begin is called before the guests of a round are served, and End after that.
	Begin, End func()
	Log        *slog.Logger
	// AnyLoad keeps the thread open under a high load and without one. It is for tests.
	AnyLoad bool
}

// Thread does the work of its guests. The methods of a nil Thread refuse all work.
type Thread struct {
	o             Options
	began         time.Time    // the origin of the times of this package
	retryAt       atomic.Int64 // Stay refuses at once before this time
	waits         atomic.Int32 // calls of Stay since the gate has last judged, up to about mostWaits
	rounds        atomic.Uint64
	ended         sync.WaitGroup
	refusalLogged sync.Once

	// The first opening sets these fields.
	epoll    int
	event    int      // eventfd for the ends of writes and for signals; edge-triggered, and never read
	writes   *vfs.AIO // nil if the kernel refuses
	watchdog *time.Timer

	mu       sync.Mutex
	known    []*Guest // guests that are registered with epoll, by their index; nil marks a free place
	poked    []*Guest
	later    []func(vfs.Queue)
	gate     gate
	open     bool
	running  bool   // the goroutine exists
	awake    bool   // a round is running, and will look at later and poked before it ends
	stopped  bool   // Close was called
	prepared bool   // the descriptors exist
	seen     uint64 // rounds at the last look of the watchdog
}

const (
	// watchEvery is the interval of the watchdog. A blocked thread delays its guests for at most twice
	// as long.
	watchEvery = 50 * time.Millisecond
	// leastRounds is the number of rounds between two looks that keeps the thread open.
	leastRounds = 3
	// mostQuiet is the number of looks for which a guest stays without an event.
	mostQuiet = 6
)

// New returns a closed thread. It makes no system call.
func New(o Options) *Thread { return &Thread{o: o, began: time.Now()} }

func (t *Thread) now() time.Duration { return time.Since(t.began) }

// Later runs f at the end of the current or the next round. It returns false and does not run f if the
// thread is closed. f gets the queue for its writes, or nil if there is none. f must not block.
func (t *Thread) Later(f func(vfs.Queue)) bool {
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.open {
		return false
	}
	t.later = append(t.later, f)
	if !t.awake && len(t.later) == 1 {
		t.signal()
	}
	return true
}

// Close sends the guests away for ever, and waits for the end of all writes.
func (t *Thread) Close() {
	if t == nil {
		return
	}
	t.mu.Lock()
	t.stopped = true
	t.closeLocked()
	t.mu.Unlock()
	t.ended.Wait()
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.prepared {
		return
	}
	t.prepared = false
	t.watchdog.Stop()
	if t.writes != nil {
		t.writes.Close()
	}
	_ = unix.Close(t.event)
	_ = unix.Close(t.epoll)
}

// openLocked starts the thread if the load is light.
func (t *Thread) openLocked() bool {
	now := t.now()
	if t.stopped || t.running {
		t.refuseFor(judgedOver)
		return false
	}
	if int64(now) < t.retryAt.Load() { // another guest has just asked
		return false
	}
	if !t.o.AnyLoad && !t.gate.admits(now, cpuTime(), int(t.waits.Swap(0))) {
		t.refuseFor(judgedOver)
		return false
	}
	if !t.prepared {
		if err := t.prepareLocked(); err != nil {
			t.o.Log.Debug("each event loop keeps its own thread", "err", err)
			t.refuseFor(time.Minute)
			return false
		}
	}
	t.open = true
	t.running = true
	t.seen = t.rounds.Load()
	t.watchdog.Reset(watchEvery)
	t.ended.Go(t.run)
	return true
}

// refuseFor makes Stay return at once for some time.
func (t *Thread) refuseFor(d time.Duration) { t.retryAt.Store(int64(t.now() + d)) }

// prepareLocked creates the descriptors and the watchdog.
func (t *Thread) prepareLocked() (err error) {
	if t.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return os.NewSyscallError("epoll_create1", err)
	}
	if t.event, err = unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC); err != nil {
		_ = unix.Close(t.epoll)
		return os.NewSyscallError("eventfd", err)
	}
	if err = unix.EpollCtl(t.epoll, unix.EPOLL_CTL_ADD, t.event, &unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLET, Fd: -1}); err != nil {
		_ = cmp.Or(unix.Close(t.event), unix.Close(t.epoll))
		return os.NewSyscallError("epoll_ctl", err)
	}
	if t.writes, err = vfs.NewAIO(t.event, t.logRefusal); err != nil {
		t.o.Log.Info("Linux AIO is not available, so workers write the journal, which costs more CPU time", "err", err)
	}
	t.watchdog = time.AfterFunc(time.Hour, t.watch)
	t.prepared = true
	return nil
}

// logRefusal logs the first file that the kernel does not write asynchronously.
func (t *Thread) logRefusal(name string, err error) {
	t.refusalLogged.Do(func() {
		t.o.Log.Info("Linux AIO does not take a file, so workers write it, which costs more CPU time", "path", name, "err", err)
	})
}

// closeLocked sends the guests away. The goroutine ends when its writes have ended.
func (t *Thread) closeLocked() {
	if !t.open {
		return
	}
	t.open = false
	t.gate.restart(t.now(), cpuTime())
	t.waits.Store(0)
	t.refuseFor(judgedOver)
	for _, g := range t.known {
		if g != nil {
			g.releaseLocked()
		}
	}
	t.signal()
}

// signal ends the wait of the thread.
func (t *Thread) signal() {
	one := [8]byte{1}
	_, _ = unix.Write(t.event, one[:]) // the counter has 64 bits, and is never full
}

// run is the goroutine of the thread.
func (t *Thread) run() {
	var (
		events  [64]unix.EpollEvent
		load    overload
		yielder sleep.Yielder
		serving []*Guest
	)
	for timeout := 0; ; { // pokes from before the last close may be left, and later ones then do not signal
		n, _ := unix.EpollWait(t.epoll, events[:], timeout) // the only error is EINTR
		woken := t.now()
		if n == 0 && timeout > 0 { // not a round, so that the watchdog still sees that events are rare
			timeout = yielder.Yield(woken)
			continue
		}
		t.rounds.Add(1)
		t.mu.Lock()
		t.awake = true
		t.mu.Unlock()
		if t.writes != nil {
			t.writes.Reap()
		}
		serving = t.takeGuests(serving[:0], events[:max(n, 0)])
		if len(serving) > 0 {
			t.o.Begin()
			for _, g := range serving {
				g.serve()
			}
			t.o.End()
		}
		t.mu.Lock()
		t.runLaterLocked(true)
		t.awake = false
		ended := t.now()
		if load.add(woken, ended, cpuTime) && !t.o.AnyLoad {
			t.closeLocked()
		}
		if !t.open && (t.writes == nil || !t.writes.Running()) {
			t.running = false
			t.mu.Unlock()
			return
		}
		poked := len(t.poked) > 0
		t.mu.Unlock()
		timeout = yielder.Yield(ended)
		if poked {
			timeout = 0
		}
	}
}

// takeGuests appends the guests that have an event or were poked.
func (t *Thread) takeGuests(list []*Guest, events []unix.EpollEvent) []*Guest {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, g := range t.poked {
		if g.poked {
			list = append(list, g)
		}
	}
	for _, e := range events {
		if e.Fd >= 0 && t.known[e.Fd] != nil && !t.known[e.Fd].poked {
			list = append(list, t.known[e.Fd])
		}
	}
	for _, g := range t.poked {
		g.poked = false
	}
	t.poked = t.poked[:0]
	return list
}

// runLaterLocked runs the funcs of Later, and unlocks meanwhile. Only the thread itself starts writes,
// because it takes their ends.
func (t *Thread) runLaterLocked(onThread bool) {
	for len(t.later) > 0 {
		f := t.later[0]
		t.later = t.later[:copy(t.later, t.later[1:])]
		var q vfs.Queue
		if onThread && t.open && t.writes != nil {
			q = t.writes
		}
		t.mu.Unlock()
		f(q)
		t.mu.Lock()
	}
}

// releaseQuietLocked sends away the guests without events, so that they can notice their time-outs.
func (t *Thread) releaseQuietLocked() {
	for _, g := range t.known {
		if g == nil || !g.present {
			continue
		}
		if g.quiet++; g.quiet > mostQuiet {
			g.releaseLocked()
		}
	}
}

// watch is a look of the watchdog.
func (t *Thread) watch() {
	t.mu.Lock()
	if !t.running {
		t.mu.Unlock()
		return
	}
	t.watchdog.Reset(watchEvery)
	rounds := t.rounds.Load() - t.seen
	t.seen += rounds
	blocked := rounds == 0 && t.awake
	if !blocked && (rounds >= leastRounds || t.o.AnyLoad) {
		t.releaseQuietLocked()
		t.mu.Unlock()
		return
	}
	t.closeLocked()
	if !blocked {
		t.mu.Unlock()
		return
	}
	t.ended.Add(1)
	defer t.ended.Done()
	t.runLaterLocked(false)
	t.mu.Unlock()
	t.o.Begin()
	if t.writes != nil {
		t.writes.Reap()
	}
	t.o.End()
	t.signal() // the thread may have seen these writes running
}
