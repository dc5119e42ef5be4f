package stall

import (
	"net"

	"golang.org/x/sys/unix"
)

// unsentBytes returns the bytes that the peer has not acknowledged yet, or 0 if that is not known.
func unsentBytes(c net.Conn) (n int) {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return 0
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		// Both calls fail only for a closed connection.
		_ = raw.Control(func(fd uintptr) { n, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
	}
	return n
}
