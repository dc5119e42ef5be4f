package netio

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// A client may shut down its side after its last request and still wait for responses. gnet closes
// such a connection at once. So the connection duplicates its descriptor before gnet closes it, and
// lives on without gnet until its responses have left. The loop sends them. poll reports when the
// socket is writable, and when the client has gone.
//
// A client that has shut down its side looks the same as one that has closed. Only the first byte
// sent to it shows the difference. A request that waits, such as a long poll, therefore keeps a
// closed connection until it has a response, for at most halfCloseTimeoutSeconds.

const halfCloseTimeoutSeconds = 10

// mayLinger reports whether the client may still be reading, although the transport closes the
// connection with err.
func (c *Conn) mayLinger(err error) bool {
	var read *os.SyscallError
	// A read of 0 bytes gives a SyscallError, a hang-up gives a bare io.EOF.
	ended := errors.As(err, &read) && read.Err == io.EOF
	return ended && !c.closing && !c.draining && !c.out.cut && c.owes() && !c.loop.server.stopping.Load()
}

// linger takes the connection over from the transport.
func (c *Conn) linger() error {
	fd, err := unix.FcntlInt(uintptr(c.fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("dup: %w", err)
	}
	c.loop.sockets.Lock()
	defer c.loop.sockets.Unlock()
	old := c.fd
	c.fd = fd
	var events uint32
	if c.out.stalled {
		events = unix.EPOLLOUT
	}
	if err := c.loop.server.poll.arm(c, events); err != nil {
		_ = unix.Close(fd)
		c.fd = old
		return err
	}
	c.half = true
	c.paused = false
	c.since = c.loop.tick
	if !c.in.pending() {
		c.in.drop(c) // the rest of the frame will not come
	}
	return nil
}

// lingered closes a half-closed connection whose responses have all left.
func (c *Conn) lingered() {
	if !c.owes() {
		c.Close(io.EOF)
	}
}

// watchHalf handles an event on a half-closed connection, and registers it again.
func (c *Conn) watchHalf(events uint32) {
	if events&(unix.EPOLLERR|unix.EPOLLHUP) != 0 {
		c.abort(io.EOF)
		return
	}
	if !c.out.stalled {
		if err := c.loop.server.poll.arm(c, 0); err != nil {
			c.Close(err)
		}
	}
}

// drain begins the end of the connection. No further frame is read, and it closes when its
// responses have left.
func (c *Conn) drain() {
	if c.dead || c.closing || c.draining {
		return
	}
	c.draining, c.since = true, c.loop.tick
	if c.out.slots == 0 {
		c.Close(ErrShutdown)
		return
	}
	c.pause()
}

// drained shuts down our side after the last response. Closing a socket with unread requests would
// reset the connection, and the client's kernel may then drop responses that are on their way. So
// the client sees the end first and closes.
func (c *Conn) drained() {
	switch {
	case c.out.slots > 0 || c.tls.pending() || c.fin:
	case c.sock == nil:
		c.Close(ErrShutdown)
	default:
		c.finish()
		c.fin, c.since = true, c.loop.tick
		if err := unix.Shutdown(c.fd, unix.SHUT_WR); err != nil {
			c.Close(ErrShutdown)
			return
		}
		c.resume() // drops all input and notices the end
	}
}
