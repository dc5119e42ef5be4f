package netio

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/base/sleep"
)

// handshakes runs the TLS handshakes of new connections, each on a goroutine of its own. An event
// loop gets a connection only when its handshake is complete.
//
// A handshake costs up to a millisecond of CPU, and anybody who can connect may ask for one. So only
// a few compute at a time, and the others wait for a slot. A goroutine gives its slot back while
// it waits for its client. The number of unfinished handshakes is limited, too. At the limit the
// connection is closed that has waited for its client for the longest time.
//
// Clients that begin handshakes and never complete them could still take half of the processors from
// the others. So each failed handshake is followed by a rest as long as its computation. The clients
// of a whole cluster that connect again after a restart are not slowed down.
type handshakes struct {
	slots   chan struct{}
	running sync.WaitGroup

	mu      sync.Mutex
	open    []*handshake
	stopped bool
	rest    time.Duration // pause that is due before the next computation
}

const (
	handshakeTimeout = 10 * time.Second
	maxHandshakes    = 1000
	// patientHandshake is how long a handshake may wait for its client, in all, before it makes room
	// for others.
	patientHandshake = 250 * time.Millisecond
	// longestRest bounds the rest after a failed handshake. The time of its computation may include
	// that of other processes.
	longestRest = 5 * time.Millisecond
	// failedHandshakeDelay is how long a client may take to read the reason of a failed handshake.
	failedHandshakeDelay = time.Second
)

var (
	errHandshakes      = errors.New("too many handshakes are unfinished, and this client has been slow")
	errHandshakeClosed = fmt.Errorf("the client has closed the connection during the TLS handshake: %w", io.EOF)
	errHandshakeTime   = fmt.Errorf("no TLS handshake within %v", handshakeTimeout)
	errNotTLS          = errors.New("the client does not speak TLS, but this listener does: set security.protocol in the client")
)

// handshake is one handshake in work.
type handshake struct {
	all       *handshakes
	nc        *net.TCPConn
	cut       bool // the connection was closed to make room
	responded bool // the server has sent something
	// since is the time at which the handshake began to wait for its client, moved back by all earlier
	// waits. So a client that sends byte after byte counts as silent. It is zero while the handshake
	// computes, or waits for a slot.
	since  time.Time
	waited time.Duration // sum of the earlier waits

	began    time.Time     // start of the current computation
	computed time.Duration // sum of the earlier computations
}

func (h *handshakes) init() {
	h.slots = make(chan struct{}, max(sleep.Cores()/2, 1))
}

// enter registers a new connection. It waits while there is no room. It returns nil after stop.
func (h *handshakes) enter(nc *net.TCPConn) *handshake {
	for {
		h.mu.Lock()
		if h.stopped {
			h.mu.Unlock()
			return nil
		}
		if len(h.open) >= maxHandshakes {
			h.closeSilentLocked()
		}
		if len(h.open) < maxHandshakes {
			one := &handshake{all: h, nc: nc}
			h.open = append(h.open, one)
			h.mu.Unlock()
			return one
		}
		h.mu.Unlock()
		time.Sleep(5 * time.Millisecond) // other clients wait in the kernel's queue
	}
}

// closeSilentLocked closes the connection that has waited for its client for the longest time.
func (h *handshakes) closeSilentLocked() {
	var oldest *handshake
	for _, one := range h.open {
		if !one.since.IsZero() && (oldest == nil || one.since.Before(oldest.since)) {
			oldest = one
		}
	}
	if oldest == nil || time.Since(oldest.since) < patientHandshake {
		return
	}
	oldest.cut = true
	_ = oldest.nc.Close() // its goroutine reports the error
	h.removeLocked(oldest)
}

func (h *handshakes) removeLocked(one *handshake) {
	if i := slices.Index(h.open, one); i >= 0 {
		h.open = slices.Delete(h.open, i, i+1)
	}
}

// leave ends a handshake. failed is its result. It returns the reason why the server has closed the
// connection, or nil.
func (h *handshakes) leave(one *handshake, failed bool) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.removeLocked(one)
	if failed && !h.stopped {
		h.rest += min(one.computed, longestRest)
	}
	switch {
	case one.cut:
		return errHandshakes
	case h.stopped:
		return ErrShutdown
	}
	return nil
}

// stop closes all connections whose handshake is unfinished. Their goroutines end soon.
func (h *handshakes) stop() {
	h.mu.Lock()
	h.stopped, h.rest = true, 0
	for _, one := range h.open {
		_ = one.nc.Close()
	}
	h.mu.Unlock()
}

// take waits for a slot to compute in, and for the rest after failed handshakes.
func (one *handshake) take() {
	h := one.all
	h.slots <- struct{}{}
	h.mu.Lock()
	rest := min(h.rest, longestRest)
	h.rest -= rest
	h.mu.Unlock()
	if rest > 0 {
		time.Sleep(rest)
	}
	one.began = time.Now()
}

func (one *handshake) give() {
	one.computed += time.Since(one.began)
	<-one.all.slots
}

// waitFor runs f, which waits for the client, without its slot.
func (one *handshake) waitFor(f func([]byte) (int, error), p []byte) (int, error) {
	one.wait()
	one.give()
	n, err := f(p)
	one.goOn()
	one.take()
	return n, err
}

// wait notes that the handshake waits for its client from now on.
func (one *handshake) wait() {
	one.all.mu.Lock()
	one.since = time.Now().Add(-one.waited)
	one.all.mu.Unlock()
}

// goOn notes that the client has sent something.
func (one *handshake) goOn() {
	one.all.mu.Lock()
	one.since, one.waited = time.Time{}, time.Since(one.since)
	one.all.mu.Unlock()
}

// tlsFor returns the configuration for a connection of the listener, or nil without TLS.
func (s *Server) tlsFor(l *listener) *tls.Config {
	if s.options.TLS == nil {
		return nil
	}
	return s.options.TLS(l.name)
}

// secure runs the handshake of an accepted connection and then gives it to its loop. It returns
// false if the server has stopped.
func (a *acceptor) secure(n newcomer) bool {
	c := n.c
	one := a.handshakes.enter(n.nc)
	if one == nil {
		c.lost(ErrShutdown)
		_ = n.nc.Close()
		return false
	}
	a.handshakes.running.Go(func() {
		err := one.run(c, n.config)
		closed := a.handshakes.leave(one, err != nil)
		if err == nil {
			a.suspects.note(c.remote, -1)
			var result <-chan enrolled
			if result, err = a.server.enroll(c, n.nc); err == nil {
				enrolment{c, result}.follow()
				return
			}
		} else if one.responded || closed != nil { // a health check only connects and closes
			a.suspects.note(c.remote, failureScore)
		}
		n.refuse(cmp.Or(closed, err))
	})
	return true
}

func (one *handshake) run(c *Conn, config *tls.Config) error {
	if err := one.nc.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return err
	}
	if either := c.loop.server.options.Unencrypted; either != nil && either(c.listener.name) {
		// A client with TLS sends at once. An idle link between nodes without TLS may send nothing.
		if first, err := one.peek(); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return explainHandshake(err)
		} else if err != nil || first != recordTypeHandshake {
			return one.nc.SetDeadline(time.Time{})
		}
	}
	t := newSession(one, config)
	one.take()
	err := t.conn.Handshake()
	one.give()
	if err != nil {
		one.sayWhy()
		return explainHandshake(err)
	}
	t.socket.direct, t.socket.shaking = nil, nil // the loop drives it from now on
	c.tls = t
	return one.nc.SetDeadline(time.Time{})
}

// recordTypeHandshake is the first byte of each TLS connection. A frame begins with its size, so
// its first byte is 0x16 only if it has more than 352 MiB.
const recordTypeHandshake = 0x16

// peek returns the first byte of the client, which stays in the socket.
func (one *handshake) peek() (byte, error) {
	raw, err := one.nc.SyscallConn()
	if err != nil {
		return 0, err
	}
	var first [1]byte
	var n int
	one.wait()
	failed := raw.Read(func(fd uintptr) bool {
		n, _, err = unix.Recvfrom(int(fd), first[:], unix.MSG_PEEK|unix.MSG_DONTWAIT)
		return err != unix.EAGAIN && err != unix.EINTR
	})
	one.goOn()
	if err = errors.Join(failed, err); err == nil && n == 0 {
		err = io.EOF
	}
	return first[0], err
}

// sayWhy lets the client read the alert. Closing a socket with unread bytes would reset the
// connection, and the client's kernel may then drop the alert.
func (one *handshake) sayWhy() {
	one.wait()
	if one.nc.CloseWrite() == nil && one.nc.SetReadDeadline(time.Now().Add(failedHandshakeDelay)) == nil {
		_, _ = io.CopyN(io.Discard, one.nc, 64<<10) // any error means that the client has gone
	}
}

// explainHandshake names the usual mistakes.
func explainHandshake(err error) error {
	var header tls.RecordHeaderError
	var network net.Error
	switch {
	case errors.Is(err, io.EOF):
		return errHandshakeClosed
	case errors.As(err, &header):
		return errNotTLS
	case errors.As(err, &network) && network.Timeout():
		return errHandshakeTime
	}
	return fmt.Errorf("TLS handshake: %w", err)
}
