package stall

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// checkInterval is the longest time between two checks of a connection that waits.
const checkInterval = 250 * time.Millisecond

// Dial opens a TCP connection whose deadlines limit silence. TLS belongs on top of it, because a
// TLS connection is unusable after a write has timed out. The connection already has a deadline,
// which limits the TLS handshake.
//
// A DNS lookup goes on after Dial has given up. If it was only slow, the client's next attempt shares
// it, and later lookups get more time.
func (m *Monitor) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	withdraw := noteDialing(ctx, address)
	began := time.Now()
	var lookup atomic.Int64 // duration of the lookup, or 0 until its end
	result, returned := make(chan error), make(chan struct{})
	defer close(returned)
	ctx, cancel, detach := detachable(ctx)
	defer detach() // the client cancels its context as soon as Dial returns
	dialer := net.Dialer{Control: func(string, string, syscall.RawConn) error {
		if took := time.Since(began); lookup.CompareAndSwap(0, int64(took)) {
			m.noteLookup(address, took)
			go func() { <-returned; cancel() }()
		}
		return nil
	}}
	var tcp net.Conn
	go func() {
		defer cancel()
		var err error
		tcp, err = dialer.DialContext(ctx, network, address)
		select {
		case result <- err:
		case <-returned:
			if err == nil {
				tcp.Close()
			}
		}
	}()
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			excused := cmp.Or(time.Duration(lookup.Load()), m.lookupAllowance())
			if m.isStalled(address, began.Add(excused), m.silence, false, true) { // the client repeats a request after a timeout
				withdraw()
				return nil, dialTimeout(network, address)
			}
		case err := <-result:
			if err != nil {
				withdraw()
				return nil, err
			}
			c := &conn{Conn: tcp, monitor: m, address: address, withdraw: withdraw}
			c.read.setDeadline, c.write.setDeadline = tcp.SetReadDeadline, tcp.SetWriteDeadline
			_ = c.SetDeadline(time.Now().Add(m.silence)) // fails only for a closed connection
			return c, nil
		}
	}
}

// detachable returns a context with the deadline of its parent. It is cancelled with the parent only
// until detach is called.
func detachable(parent context.Context) (ctx context.Context, cancel context.CancelFunc, detach func() bool) {
	if deadline, ok := parent.Deadline(); ok {
		ctx, cancel = context.WithDeadline(context.WithoutCancel(parent), deadline)
	} else {
		ctx, cancel = context.WithCancel(context.WithoutCancel(parent))
	}
	return ctx, cancel, context.AfterFunc(parent, func() {
		if errors.Is(parent.Err(), context.Canceled) {
			cancel()
		}
	})
}

// unresolved is a net.Addr whose host may be a name.
type unresolved string

func (unresolved) Network() string  { return "tcp" }
func (a unresolved) String() string { return string(a) }

// conn is a connection whose deadlines move with each transferred byte. The deadlines of the socket
// below only wake a waiting call for its next check.
type conn struct {
	net.Conn
	monitor  *Monitor
	address  string
	withdraw func() // the result of noteDialing

	mu           sync.Mutex
	read, write  wait
	established  bool      // the broker has sent something
	patientUntil time.Time // set when the connection is established
	advancedAt   time.Time // the last check that has found progress in any direction
	unsent       int       // the bytes in the socket's send queue at the last check
}

// wait is the limit for one direction of a connection.
type wait struct {
	setDeadline func(time.Time) error
	since       time.Time     // the time at which the limit was set; zero if there is none
	allowed     time.Duration // not positive if the client has interrupted the wait
	advanced    bool          // bytes were transferred since the last check
}

// scheduleCheck sets the deadline of the socket.
func (w *wait) scheduleCheck() error {
	if w.since.IsZero() {
		return w.setDeadline(time.Time{})
	}
	return w.setDeadline(time.Now().Add(min(w.allowed, checkInterval)))
}

func (c *conn) Close() error {
	c.withdraw()
	return c.Conn.Close()
}

func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error  { return c.limit(&c.read, t) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.limit(&c.write, t) }

func (c *conn) limit(w *wait, deadline time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	*w = wait{setDeadline: w.setDeadline}
	if !deadline.IsZero() {
		w.since, w.allowed = time.Now(), time.Until(deadline)
	}
	return w.scheduleCheck()
}

func (c *conn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if errors.Is(err, io.EOF) && c.isDeadSeed() {
			return n, &net.OpError{Op: "read", Net: "tcp", Addr: unresolved(c.address), Err: err}
		}
		if !c.continues(&c.read, n, err) {
			return n, err
		}
	}
}

// isDeadSeed reports whether a connection that has ended belongs to a seed that may be skipped. A proxy
// in front of a stopped broker closes each connection before the handshake. The client takes a plain
// io.EOF for wrong security settings and fails the request, but after a net.OpError it asks the next
// broker. A successful connection has proved the settings right.
func (c *conn) isDeadSeed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.monitor.mu.Lock()
	defer c.monitor.mu.Unlock()
	return !c.established && c.monitor.slowestConnect > 0 && c.monitor.isSpareSeedLocked(c.address)
}

func (c *conn) Write(p []byte) (written int, _ error) {
	for {
		n, err := c.Conn.Write(p[written:])
		written += n
		if !c.continues(&c.write, n, err) {
			return written, err
		}
	}
}

// continues takes the result of a call on the socket, and reports whether to repeat the call.
func (c *conn) continues(w *wait, n int, err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	w.advanced = w.advanced || n > 0
	if w == &c.read && n > 0 && !c.established {
		c.established = true
		c.withdraw()
		c.patientUntil = c.monitor.noteEstablished(c.address)
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	if w.since.IsZero() { // the limit was removed after the socket's deadline had passed
		return true
	}
	if w.allowed <= 0 {
		return false
	}
	// A write returns when its last megabytes are in the send queue, so the wait for the response
	// includes their transfer.
	unsent := unsentBytes(c.Conn)
	if w.advanced || unsent < c.unsent {
		c.advancedAt = time.Now()
		c.monitor.noteTransfer(c.address)
	}
	w.advanced, c.unsent = false, unsent
	if c.monitor.isStalled(c.address, latest(w.since, c.advancedAt), w.allowed, time.Now().Before(c.patientUntil), !c.established) {
		return false
	}
	return w.scheduleCheck() == nil
}
