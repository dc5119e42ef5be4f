package netio

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// A handler must not block, but each write to a frozen file system does. The loop then stands still
// with all its connections. Another goroutine can notice that, and end the connections, so that
// their clients go to another server.

// overseer is a Handler that watches the loops from another goroutine. OverseeWith gets the methods
// of the Server with these names before the server accepts. None of them waits for a loop.
type overseer interface {
	OverseeWith(eachLoop func(f func(index int, passes int64, busy bool)), refuseClients func(refuse bool), closeWaiting func(longerThan time.Duration))
}

var (
	errRefusing = errors.New("the server sends its clients away")
	errWaited   = errors.New("a request waits for a disk that does not respond")
)

// eachLoop calls f with the number of finished passes of each loop, and whether a pass is running.
func (s *Server) eachLoop(f func(index int, passes int64, busy bool)) {
	for _, l := range s.loops {
		idle := l.passMu.TryLock()
		if idle {
			l.passMu.Unlock()
		}
		f(l.index, l.published.passes.Load(), !idle)
	}
}

// refusal is the state of refuseClients.
type refusal struct {
	on atomic.Bool // written under mu

	mu    sync.Mutex
	began chan struct{} // closed while on is set; nil until it is needed
	// entering has the sockets that wait for their loop.
	entering map[*Conn]*net.TCPConn
}

// refuseClients shuts the sockets of all connections down, and resets new ones at once until it is
// called with false. The listeners stay open.
func (s *Server) refuseClients(refuse bool) {
	r := &s.refusal
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.on.Swap(refuse) == refuse {
		return
	}
	if !refuse {
		r.began = nil
		return
	}
	close(r.beganLocked())
	// Each of these calls fails only if the connection has ended already.
	for _, nc := range r.entering {
		_ = nc.CloseWrite()
		_ = nc.CloseRead()
	}
	for _, l := range s.loops {
		l.sockets.Lock()
		for _, c := range l.conns {
			_ = unix.Shutdown(c.fd, unix.SHUT_RDWR)
		}
		l.sockets.Unlock()
	}
}

func (r *refusal) beganLocked() chan struct{} {
	if r.began == nil {
		r.began = make(chan struct{})
	}
	return r.began
}

// whenOn returns a channel that is closed when the server refuses clients.
func (r *refusal) whenOn() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.beganLocked()
}

// enroll gives a connection to its loop, unless the server refuses clients. After a success the
// caller has to follow the enrolment.
func (s *Server) enroll(c *Conn, nc *net.TCPConn) (<-chan enrolled, error) {
	r := &s.refusal
	r.mu.Lock()
	if r.on.Load() {
		r.mu.Unlock()
		return nil, errRefusing
	}
	if r.entering == nil {
		r.entering = map[*Conn]*net.TCPConn{}
	}
	r.entering[c] = nc
	r.mu.Unlock()
	result, err := s.engine.enroll(c, nc)
	if err != nil {
		r.forget(c)
	}
	return result, err
}

// forget is called when a connection has reached its loop, or never will.
func (r *refusal) forget(c *Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.entering, c)
}

// closeWaiting closes the connections whose oldest request has been with the handler for longer than
// a time. Responses leave in order, so such a request holds all later ones.
func (s *Server) closeWaiting(longerThan time.Duration) {
	s.Conns(func(c *Conn) {
		if r := c.out.head; r != nil && (!r.done || c.out.loading) && c.loop.began-r.Trace.Woken > int64(longerThan) {
			c.Close(errWaited)
		}
	})
}
