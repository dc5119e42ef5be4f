package solo

import (
	"slices"

	"golang.org/x/sys/unix"
)

// Guest is a goroutine that waits for a descriptor, and may leave that to a Thread. The methods of a
// nil Guest do nothing.
type Guest struct {
	t        *Thread
	fd       int
	work     func() (stay bool)
	released chan struct{}

	// The following fields are guarded by Thread.mu.

	index   int  // index in Thread.known; -1: not registered
	present bool // the goroutine waits in Stay
	serving bool // work is running
	leaving bool // the guest is released when work returns
	poked   bool
	quiet   int // looks of the watchdog since the last call of work
}

// NewGuest returns a guest for a descriptor. During Stay the thread calls work when the descriptor is
// readable. work must not block, and may find nothing to read. It returns false to end the stay.
func (t *Thread) NewGuest(fd int, work func() (stay bool)) *Guest {
	if t == nil {
		return nil
	}
	return &Guest{t: t, fd: fd, work: work, released: make(chan struct{}, 1), index: -1}
}

// Stay leaves the descriptor to the thread, and returns when the caller has to wait by itself again.
// work is not running then. The stay also ends after about 300 ms without an event. Stay returns false
// at once if the thread is closed and does not open. One goroutine calls Stay, before each of its waits.
func (g *Guest) Stay() (stayed bool) {
	if g == nil {
		return false
	}
	if g.t.waits.Load() < mostWaits { // under a high load the counter is only read
		g.t.waits.Add(1)
	}
	if int64(g.t.now()) < g.t.retryAt.Load() || !g.enter() {
		return false
	}
	<-g.released
	return true
}

func (g *Guest) enter() bool {
	t := g.t
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.open && !t.openLocked() {
		return false
	}
	g.quiet = 0
	if g.index >= 0 {
		g.present = g.control(unix.EPOLL_CTL_MOD, unix.EPOLLIN) == nil
		return g.present
	}
	// The descriptor stays registered, because the kernel visits each socket of an epoll instance
	// that is added to another one.
	if g.index = slices.Index(t.known, nil); g.index < 0 {
		g.index = len(t.known)
		t.known = append(t.known, nil)
	}
	if g.control(unix.EPOLL_CTL_ADD, unix.EPOLLIN) != nil {
		g.index = -1
		return false
	}
	t.known[g.index] = g
	g.present = true
	return true
}

func (g *Guest) control(op int, events uint32) error {
	return unix.EpollCtl(g.t.epoll, op, g.fd, &unix.EpollEvent{Events: events, Fd: int32(g.index)})
}

// Poke makes the thread call work soon, unless the stay ends before. It returns false outside of a
// stay. Any goroutine may call it.
func (g *Guest) Poke() bool {
	if g == nil {
		return false
	}
	t := g.t
	t.mu.Lock()
	defer t.mu.Unlock()
	if g.present && !g.poked {
		g.poked = true
		t.poked = append(t.poked, g)
		if !t.awake && len(t.poked) == 1 {
			t.signal()
		}
	}
	return g.present
}

// Close makes the thread forget the guest. It is called after the last Stay, and before the
// descriptor is closed.
func (g *Guest) Close() {
	if g == nil {
		return
	}
	t := g.t
	t.mu.Lock()
	defer t.mu.Unlock()
	if g.index >= 0 && t.prepared {
		_ = g.control(unix.EPOLL_CTL_DEL, 0) // it is registered
		t.known[g.index] = nil
	}
	g.index = -1
}

// serve calls work, unless the guest has left.
func (g *Guest) serve() {
	t := g.t
	t.mu.Lock()
	defer t.mu.Unlock()
	if !g.present {
		return
	}
	g.serving = true
	g.quiet = 0
	t.mu.Unlock()
	stay := g.work()
	t.mu.Lock()
	g.serving = false
	if !stay || g.leaving {
		g.releaseLocked()
	}
}

// releaseLocked ends the stay, now or when work returns.
func (g *Guest) releaseLocked() {
	if !g.present {
		return
	}
	if g.leaving = g.serving; g.leaving {
		return
	}
	// epoll always reports errors and hang-ups. EPOLLONESHOT limits that to one event.
	_ = g.control(unix.EPOLL_CTL_MOD, unix.EPOLLONESHOT) // it is registered
	g.present = false
	g.released <- struct{}{}
}
