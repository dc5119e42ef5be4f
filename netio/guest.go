package netio

import (
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/solo"
)

// Under a light load the loops are guests of a solo thread. The goroutine of a loop then waits within
// a call from gnet, and the solo thread reads its sockets and runs its passes as a visitor. The loop
// takes over again for all that gnet must do itself: tasks, new connections, errors and closes.

// soloOwner is a Handler with a thread for light loads, which may be nil. The thread serves one server,
// and calls Begin and End of Options.Visitor. Options.Shared makes no use of it.
type soloOwner interface{ Solo() *solo.Thread }

// guestLoop is the part of a gnetLoop that the solo thread uses.
type guestLoop struct {
	guest *solo.Guest
	woken atomic.Bool // a pass was requested, and the solo thread has not begun it
	// sockets has the connections that gnet reads, by descriptor. The loop's own goroutine changes it.
	sockets map[int32]*Conn
}

// soloScratch is the memory of the solo thread.
type soloScratch struct {
	events [32]unix.EpollEvent
	bytes  [readBuffer]byte
}

// stay leaves the loop to the solo thread while the load is light.
func (g *gnetLoop) stay() {
	if !g.poked && g.guest.Stay() && g.woken.Swap(false) {
		g.execute()
	}
}

// serve runs a pass on the solo thread. It returns false if gnet has to continue.
func (g *gnetLoop) serve() (stay bool) {
	l := g.loop
	if l.server.soloScratch == nil {
		l.server.soloScratch = new(soloScratch)
	}
	scratch := l.server.soloScratch
	n, _ := unix.EpollWait(g.epoll, scratch.events[:], 0) // never EINTR, because it does not sleep
	stay = atomic.LoadInt32(g.hasTasks) == 0
	if !stay {
		// epoll reports the tasks only once, and the call above may have taken that event.
		one := [8]byte{1}
		_, _ = unix.Write(g.tasksEvent, one[:]) // a full counter is an event, too
	}
	g.woken.Store(false)
	l.passMu.Lock()
	l.away = true
	l.openPass()
	for _, e := range scratch.events[:max(n, 0)] {
		if l.turnIsOver() {
			l.runNewWork()
			l.nextTurn()
		}
		c := g.sockets[e.Fd]
		if c == nil || e.Events != unix.EPOLLIN || !c.readOnce(scratch.bytes[:g.loop.server.budget.readSize()]) {
			stay = false
		}
	}
	l.runBacklog()
	l.work()
	l.closePass()
	l.away = false
	mustClose := l.closeAsked
	l.passMu.Unlock()
	if mustClose {
		g.execute()
	}
	return stay && !mustClose
}

// readOnce reads the socket in the place of gnet. It returns false if the socket has ended, which gnet
// then notices, too.
func (c *Conn) readOnce(b []byte) bool {
	if c.paused {
		return true
	}
	if int(c.in.proven) > len(b) {
		b = b[:readMin] // the rest of a large frame is read into its own buffer, without a copy
	}
	n, err := unix.Read(c.fd, b)
	if n > 0 {
		c.loop.looked = 0
		c.feed(b[:n], n == len(b))
	}
	return n > 0 || err == unix.EAGAIN
}
