//go:build linux || darwin

package s3

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// maxUnsentBytes limits the bytes that wait in a socket. Without a limit the kernel takes megabytes
// at once, and a slow upload looks like one that stands still.
const maxUnsentBytes = 128 << 10

func limitUnsent(_, _ string, conn syscall.RawConn) error {
	return conn.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsentBytes) // some sandboxes lack the option
	})
}
