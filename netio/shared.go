package netio

import (
	"io"
	"net"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// sharedEngine runs the loops in a process that has other work, such as a Go test with clients. See
// Options.Shared.
//
// gnet's loops sometimes sleep in epoll_wait. Go then leaves each of them one of its processors
// (GOMAXPROCS) for up to 10 ms. Only a server that owns its process can reserve further ones (package
// sleep). Here each connection has a goroutine that waits in Go's own poller. When bytes arrive, it
// runs a pass of its loop.
type sharedEngine struct {
	loops   []*sharedLoop
	quit    chan struct{}
	running sync.WaitGroup
}

func startShared(s *Server) *sharedEngine {
	e := &sharedEngine{quit: make(chan struct{})}
	for _, l := range s.loops {
		g := &sharedLoop{loop: l, engine: e, woken: make(chan struct{}, 1)}
		l.waker, l.transport = g, g
		e.loops = append(e.loops, g)
		e.running.Go(g.run)
	}
	return e
}

var enrolledAlready = func() chan enrolled { c := make(chan enrolled); close(c); return c }()

func (e *sharedEngine) enroll(c *Conn, nc *net.TCPConn) (<-chan enrolled, error) {
	g := e.loops[c.loop.index]
	s := &sharedConn{c: c, loop: g, nc: nc, resumed: make(chan struct{}, 1)}
	var err error
	if s.raw, err = nc.SyscallConn(); err != nil {
		return nil, err
	}
	var fd int
	if err := s.raw.Control(func(p uintptr) { fd = int(p) }); err != nil {
		return nil, err
	}
	if g.own.TryLock() {
		s.openLocked(fd)
		return enrolledAlready, nil
	}
	result := make(chan enrolled)
	go func() { // the acceptor must not wait for a loop that stands still
		g.own.Lock()
		s.openLocked(fd)
		close(result)
	}()
	return result, nil
}

// openLocked begins to serve the connection. The caller holds own, and openLocked unlocks it.
func (s *sharedConn) openLocked(fd int) {
	g := s.loop
	g.loop.beginEvent(s.c)
	s.c.opened(fd, s)
	g.loop.end()
	g.own.Unlock()
	g.engine.running.Go(s.read)
}

func (e *sharedEngine) stop() {
	for _, g := range e.loops {
		g.own.Lock()
		g.loop.begin()
		for _, c := range slices.Clone(g.loop.conns) {
			if c.sock != nil {
				g.close(c)
			}
		}
		g.loop.end()
		g.own.Unlock()
	}
	close(e.quit)
	e.running.Wait()
}

// sharedLoop is the waker and the transport of one loop.
type sharedLoop struct {
	loop   *loop
	engine *sharedEngine
	woken  chan struct{}
	// own is held by the goroutine that counts as the loop's own. It is taken before loop.passMu.
	own       sync.Mutex
	buffer    []byte // guarded by own; nil before the first read
	continues bool   // guarded by own; the next wake-up runs loop.continuePass
}

const sharedBuffer = 64 << 10

func (g *sharedLoop) wake() {
	select {
	case g.woken <- struct{}{}:
	default: // the pass has not begun yet
	}
}

func (g *sharedLoop) run() {
	for {
		select {
		case <-g.engine.quit:
			return
		case <-g.woken:
		}
		g.own.Lock()
		g.loop.pass()
		continues := g.continues
		if continues {
			g.continues = false
			g.loop.continuePass()
		}
		g.own.Unlock()
		if continues {
			runtime.Gosched() // the readers of the sockets go first
		}
	}
}

func (g *sharedLoop) runLateAfterEvents() bool { return false }

func (g *sharedLoop) continueAfterEvents() bool {
	g.continues = true
	g.wake()
	return true
}

func (g *sharedLoop) pause(*Conn) error { return nil } // read looks at Conn.paused

func (g *sharedLoop) resume(c *Conn) error {
	c.sock.(*sharedConn).resume()
	return nil
}

func (g *sharedLoop) close(c *Conn) {
	s := c.sock.(*sharedConn)
	g.loop.beginEvent(c)
	c.detached(nil)
	g.loop.end()
	s.end()
}

// sharedConn is a connection with the goroutine that reads it.
type sharedConn struct {
	c       *Conn
	loop    *sharedLoop
	nc      *net.TCPConn
	raw     syscall.RawConn
	resumed chan struct{}
	ended   atomic.Bool
}

func (s *sharedConn) resume() {
	select {
	case s.resumed <- struct{}{}:
	default:
	}
}

// end makes read return. Only read closes the socket, because closing waits for the reader.
func (s *sharedConn) end() {
	s.ended.Store(true)
	_ = s.nc.SetReadDeadline(time.Unix(1, 0)) // it fails only on a closed socket
	s.resume()
}

func (s *sharedConn) read() {
	defer s.nc.Close()
	for !s.ended.Load() {
		if err := s.raw.Read(s.ready); err == nil && !s.ended.Load() {
			<-s.resumed
		}
	}
}

// ready reads until the socket is empty, and then returns false, to be called again when there are
// bytes. It returns true when the connection is paused or has ended.
func (s *sharedConn) ready(fd uintptr) bool {
	for {
		switch s.step(int(fd)) {
		case socketEmpty:
			return false
		case readingStopped:
			return true
		}
	}
}

type progress int

const (
	readAgain progress = iota
	socketEmpty
	readingStopped
)

// step reads the socket once and handles the bytes.
func (s *sharedConn) step(fd int) progress {
	g, l := s.loop, s.loop.loop
	g.own.Lock()
	defer g.own.Unlock()
	if s.ended.Load() {
		return readingStopped
	}
	l.beginEvent(s.c)
	defer l.end()
	if s.c.paused {
		return readingStopped
	}
	if g.buffer == nil {
		g.buffer = make([]byte, sharedBuffer)
	}
	n, err := unix.Read(fd, g.buffer)
	switch {
	case n > 0:
		s.c.feed(g.buffer[:n], n == len(g.buffer))
		return readAgain // the end of the stream may have come with these bytes
	case err == unix.EAGAIN:
		return socketEmpty
	case err == unix.EINTR:
		return readAgain
	case err == nil:
		err = io.EOF
	}
	s.ended.Store(true)
	s.c.detached(os.NewSyscallError("read", err))
	return readingStopped
}
