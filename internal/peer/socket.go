package peer

import (
	"cmp"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/base/sleep"
)

// socket is the TCP connection of a stream. It is outside of Go's poller, so that the solo thread
// can read it without waking another one. One goroutine reads, and one at a time sends.
type socket struct {
	file  *os.File // keeps the descriptor open until the last call of raw has returned
	raw   syscall.RawConn
	input *sleep.Input
	full  bool // the last read has filled its buffer, so more bytes are likely
	// noWait makes Read return errNothing instead of waiting. waited is the part of Silence that has
	// passed before the next Read. A Guest sets both, and a session sets noWait.
	noWait bool
	waited time.Duration
	// in and out are kept here to avoid a closure for each call.
	in, out call

	liveness *liveness
}

// nothingError is the type of errNothing. It is a temporary net.Error, after which crypto/tls keeps
// the part of a record that it has, and continues with it at the next call.
type nothingError struct{}

func (nothingError) Error() string   { return "no bytes have arrived" }
func (nothingError) Timeout() bool   { return true }
func (nothingError) Temporary() bool { return true }

// errNothing is the result of a read that may not wait.
var errNothing net.Error = nothingError{}

// call has the arguments and results of a system call.
type call struct {
	do    func(fd uintptr)
	bytes []byte
	flags int
	n     int
	err   error
}

// takeSocket continues a connection with another descriptor, and closes conn.
func takeSocket(conn *net.TCPConn, l *liveness) (*socket, error) {
	defer conn.Close()
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	var fd int
	closed := raw.Control(func(old uintptr) { fd, err = unix.FcntlInt(old, unix.F_DUPFD_CLOEXEC, 0) })
	if err = cmp.Or(closed, os.NewSyscallError("dup", err)); err != nil {
		return nil, err
	}
	// os.NewFile adds a descriptor to Go's poller unless it blocks at that moment.
	err = unix.SetNonblock(fd, false)
	s := &socket{file: os.NewFile(uintptr(fd), "stream"), liveness: l}
	s.in.do, s.out.do = s.receive, s.send
	if err = cmp.Or(err, unix.SetNonblock(fd, true)); err == nil {
		s.raw, err = s.file.SyscallConn()
	}
	if err == nil {
		s.input, err = sleep.NewInput(fd)
	}
	if err != nil {
		_ = s.file.Close()
		return nil, err
	}
	return s, nil
}

// close ends the connection. The shutdown wakes the goroutines that wait for it.
func (s *socket) close() error {
	_ = s.raw.Control(func(fd uintptr) { _ = unix.Shutdown(int(fd), unix.SHUT_RDWR) }) // it may have ended
	s.input.Close()
	return s.file.Close()
}

func (s *socket) run(c *call, bytes []byte, flags int) (int, error) {
	c.bytes, c.flags = bytes, flags
	closed := s.raw.Control(c.do)
	c.bytes = nil
	if closed != nil {
		return 0, net.ErrClosed
	}
	return max(c.n, 0), c.err
}

// Read waits for bytes as long as liveness allows.
func (s *socket) Read(p []byte) (int, error) { return s.run(&s.in, p, 0) }

func (s *socket) receive(fd uintptr) {
	c := &s.in
	for c.n, c.err = 0, unix.EAGAIN; c.err == unix.EAGAIN || c.err == unix.EINTR; {
		if !s.full && !s.noWait {
			if c.err = s.liveness.await(s.waited, s.input.Wait); c.err != nil {
				return
			}
		}
		c.n, c.err = unix.Read(int(fd), c.bytes)
		s.full = c.n == len(c.bytes)
		if s.noWait && c.err == unix.EAGAIN {
			c.err = errNothing
		}
	}
	s.waited = 0
	if c.n == 0 {
		c.err = io.EOF
	}
}

// try sends as much as the socket takes at once.
func (s *socket) try(b []byte, flags int) (int, error) { return s.run(&s.out, b, flags) }

func (s *socket) send(fd uintptr) {
	c := &s.out
	c.n, c.err = unix.SendmsgN(int(fd), c.bytes, nil, nil, c.flags|unix.MSG_NOSIGNAL)
	if c.err == unix.EAGAIN || c.err == unix.EINTR {
		c.err = nil
	}
}

// sendAll sends all bytes, and waits for room as push does.
func (s *socket) sendAll(b []byte, flags int) error {
	n, err := s.try(b, flags)
	if err != nil || n == len(b) {
		return err
	}
	return s.push(len(b)-n, func(fd, from int) (int, error) {
		return unix.SendmsgN(fd, b[n+from:], nil, nil, flags|unix.MSG_NOSIGNAL)
	})
}

// push calls send until length bytes have left. Each wait for room takes at most Silence.
func (s *socket) push(length int, send func(fd, from int) (int, error)) (err error) {
	closed := s.raw.Control(func(fd uintptr) {
		for sent := 0; sent < length && (err == nil || err == unix.EINTR); {
			var n int
			if n, err = send(int(fd), sent); err == unix.EAGAIN {
				err = sleep.Poll(int(fd), unix.POLLOUT, Silence)
			}
			sent += max(n, 0)
		}
	})
	return cmp.Or(closed, err)
}
