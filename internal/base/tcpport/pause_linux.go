package tcpport

import (
	"cmp"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// Pause makes the kernel refuse connections, as if no server ran, and keeps the port from other
// listeners. A client then tries its next address at once, while it would wait for its timeout in the
// queue of a listener that does not accept. Accept must not be called before Resume.
//
// The listener must have asked for its port by number, because the kernel takes back a port that it
// has chosen.
func (l *Listener) Pause() error {
	return l.control("pause", func(fd int) error {
		if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 0); err != nil {
			return err
		}
		return unix.Shutdown(fd, unix.SHUT_RD)
	})
}

// Resume ends a pause. It has no effect on a listener that is not paused.
func (l *Listener) Resume() error {
	return l.control("listen", func(fd int) error {
		if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
			return err
		}
		// The kernel lowers the length of the queue to net.core.somaxconn, which package net uses, too.
		return unix.Listen(fd, math.MaxInt32)
	})
}

func (l *Listener) control(name string, call func(fd int) error) error {
	raw, err := l.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) { err = call(int(fd)) })
	return cmp.Or(closed, os.NewSyscallError(name, err))
}
