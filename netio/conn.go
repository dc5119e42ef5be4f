package netio

import (
	"math/bits"
	"net/netip"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Conn is one connection. Its event loop owns it. Methods that are not marked for any goroutine may
// only be called by Handler's methods and by posted funcs.
//
// Most connections are idle, so a Conn takes only 256 bytes, which size_test.go checks. State that
// few connections need is allocated when they need it.
type Conn struct {
	Context any // owned by the handler; loop only

	id         uint64 // sequence number << loopBits | index of the loop
	loop       *loop
	listener   *listener
	local      *netip.AddrPort // shared with other connections
	remote     netip.Addr
	remotePort uint16
	state      atomic.Uint32

	// The loop owns the fields below.
	place    int32 // index in the loop's list of connections
	held     bool  // Hold was called
	muted    bool  // Mute was called
	yielded  bool  // the next frame waits for a later turn
	paused   bool  // the transport does not read
	waiting  bool  // the connection waits for the budget
	draining bool  // no further frame is read; the connection closes after its last response
	fin      bool  // our side is shut down; bytes from the client are dropped
	// half is set when the client has shut down its side. fd is then a duplicate of our own
	// (halfclose.go).
	half    bool
	dead    bool // Handler.Closed has been called
	closing bool // the connection is on the loop's list of those to close
	ready   bool // the connection is on the loop's list of those to continue
	limit   int8 // set by LimitFrame: the largest frame has 1<<limit bytes; 0: the server's limit
	fd      int
	// sock is the transport's handle. It is nil after the transport has released the connection.
	sock     any
	tls      *session // nil without TLS
	in       inbound
	out      outbound
	active   int64 // tick of the last traffic
	since    int64 // tick at which draining, fin or half was set
	closeErr error
}

// Values of state.
const (
	accepted uint32 = iota
	entered         // the loop has taken it over
	closed          // Handler.Closed is being called, or has been
)

// transport reads the sockets of a loop's connections.
type transport interface {
	pause(*Conn) error // stops calls of feed until resume
	resume(*Conn) error
	close(*Conn) // calls Conn.detached at once
	// runLateAfterEvents calls loop.runLate behind the events that are waiting. Without any it returns
	// false and does nothing.
	runLateAfterEvents() bool
	// continueAfterEvents calls loop.continuePass behind the events that are waiting. It returns false
	// after an error.
	continueAfterEvents() bool
}

// ID is unique during the life of the server.
func (c *Conn) ID() uint64 { return c.id }

// Listener returns the name of the listener that accepted the connection.
func (c *Conn) Listener() string { return c.listener.name }

// Loop returns the index of the connection's loop, from 0. Only one goroutine at a time works for a
// loop, so callers can keep state for each loop without a lock.
func (c *Conn) Loop() int { return c.loop.index }

// Now returns the time at which the loop was woken, in ms since 1970. All requests of one wake-up
// get the same time. Loop only.
func (c *Conn) Now() int64 { return c.loop.woken.UnixMilli() }

// WokenAt returns the same moment as Now. It has a reading of the monotonic clock, for durations.
func (c *Conn) WokenAt() time.Time { return c.loop.woken }

// LocalAddr returns the address that the client has reached.
func (c *Conn) LocalAddr() netip.AddrPort { return *c.local }

// RemoteAddr returns the address of the client.
func (c *Conn) RemoteAddr() netip.AddrPort { return netip.AddrPortFrom(c.remote, c.remotePort) }

// Closed reports whether Handler.Closed is being called or has been. Any goroutine may call it.
func (c *Conn) Closed() bool { return c.state.Load() == closed }

// Hold stops calls of Handler.Frame for this connection until Unhold. Bytes that arrive meanwhile
// fill one read buffer, and then the client's own. Loop only.
func (c *Conn) Hold() { c.held = true }

// Unhold ends Hold. Frames that have arrived are handled after the current call from the loop
// returns, unless Hold is called again before. Loop only.
func (c *Conn) Unhold() {
	if c.held {
		c.held = false
		c.setReady()
	}
}

// LimitFrame sets the largest frame that the client may send from now on. The limit is rounded up to
// a power of two. 0 is the limit of the server. While there is a limit, the buffer of a frame is at
// most twice as large as the bytes that have arrived, or 1 KiB. Loop only.
func (c *Conn) LimitFrame(n int) {
	c.limit = 0
	if n > 0 {
		c.limit = int8(bits.Len(uint(n - 1)))
	}
}

// maxFrame returns the size of the largest frame that the client may send.
func (c *Conn) maxFrame() int {
	if c.limit == 0 {
		return c.loop.server.options.MaxFrame
	}
	return min(1<<c.limit, c.loop.server.options.MaxFrame)
}

// Post runs f on the connection's loop, even if the connection has closed meanwhile. Any goroutine
// may call it. After Server.Close f runs on the goroutine of the caller, or on that of another Post
// to the same loop, one at a time.
func (c *Conn) Post(f func()) { c.loop.push(item{f: f, conn: c}) }

// Close closes the connection after the current call from the loop returns. Finished responses are
// sent if that needs no waiting. Loop only.
func (c *Conn) Close(err error) {
	if c.dead || c.closing {
		return
	}
	c.closing, c.closeErr = true, err
	c.loop.closing = append(c.loop.closing, c)
}

// abort closes the connection like Close, but sends nothing more.
func (c *Conn) abort(err error) {
	c.out.cut = true
	c.Close(err)
}

// opened is the first call for a connection on its loop.
func (c *Conn) opened(fd int, sock any) {
	l := c.loop
	c.fd, c.sock = fd, sock
	c.active = l.tick
	c.state.Store(entered)
	l.addConn(c)
	l.idle.Store(false)
	l.server.handler.Opened(c)
	if l.draining || c.listener.removed.Load() {
		c.Close(ErrShutdown)
	}
}

// detached is called when the transport has closed the socket, or will close it when this returns.
// err is the reason, or nil if netio asked for it.
func (c *Conn) detached(err error) {
	if c.out.registered {
		c.loop.server.poll.remove(c)
	}
	c.sock = nil
	if c.mayLinger(err) && c.linger() == nil {
		return
	}
	if c.closing {
		err = c.closeErr
	} else if c.loop.server.stopping.Load() {
		err = ErrShutdown
	}
	c.teardown(err)
}

// destroy closes the connection now.
func (c *Conn) destroy() {
	switch {
	case c.dead:
	case c.sock != nil:
		if !c.out.cut {
			c.finish()
		}
		c.loop.transport.close(c)
	default:
		c.teardown(c.closeErr)
	}
}

// teardown releases everything that the connection holds. Responses that are still in work find it
// dead and release their memory then.
func (c *Conn) teardown(err error) {
	if c.dead {
		return
	}
	l := c.loop
	c.dead = true
	c.state.Store(closed)
	l.removeConn(c) // before its descriptor can be reused
	if d, ok := err.(*detachment); ok {
		conn, lost := c.duplicate()
		if lost == nil && c.tls != nil {
			conn = c.tls.goOn(conn)
		}
		defer d.take(conn, lost)
		err = ErrDetached
	}
	if c.half {
		if c.out.registered {
			l.server.poll.remove(c)
		}
		_ = unix.Close(c.fd) // the client has been told everything
	}
	c.fd = -1
	l.server.budget.forget(c)
	c.in.drop(c)
	c.out.drop(c)
	c.tls.drop(l)
	l.noteClosed(c, err)
	l.server.handler.Closed(c, err)
	l.server.from.remove(c.remote)
	l.server.closedOne(1)
	l.load.Add(-1)
	c.listener.open.Add(-1)
}

// blocked reports whether no further frame may be handled now.
func (c *Conn) blocked() bool {
	return c.held || c.muted || c.yielded || c.waiting || c.out.full || c.draining || c.in.growing()
}

// setReady makes the loop continue with the bytes that have arrived, at the end of its pass.
func (c *Conn) setReady() {
	if !c.ready && !c.dead {
		c.ready = true
		c.loop.ready = append(c.loop.ready, c)
	}
}

// goOnReady serves an entry of loop.ready.
func (c *Conn) goOnReady() {
	c.ready = false
	c.goOn()
}

func (c *Conn) pause() {
	if c.paused || c.sock == nil {
		return
	}
	c.paused = true
	if err := c.loop.transport.pause(c); err != nil {
		c.Close(err)
	}
}

func (c *Conn) resume() {
	if !c.paused || c.sock == nil {
		return
	}
	c.paused = false
	// The client could not send meanwhile, so its least speed is measured from now on.
	c.in.mark(c)
	if a := c.in.parts; a != nil {
		a.resumedAt = c.loop.lastLook
	}
	if err := c.loop.transport.resume(c); err != nil {
		c.Close(err)
	}
}

// owes reports whether the client still has a response to get.
func (c *Conn) owes() bool { return c.out.slots > 0 || c.tls.pending() || c.in.pending() }
