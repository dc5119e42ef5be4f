package peer

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxUnsent limits the bytes in a socket that TCP has not sent yet. On a slow link a busy partition
	// would otherwise delay all others by megabytes.
	maxUnsent = 256 << 10

	// From a round-trip time of longPath on, TCP spreads its packets over the round trip. Otherwise a large
	// batch leaves as one burst and overflows the queue of a router, and CUBIC needs many seconds to
	// recover. Any finite maximum rate turns that pacing on.
	longPath      = 5 * time.Millisecond
	maxPacingRate = 1<<40 + 1<<31 // bytes a second; older kernels read only 32 bits
)

// tuneSocket sets the options of a stream's socket. The stream works without them, so errors are ignored.
func tuneSocket(conn net.Conn) {
	socket := socketBelow(conn)
	if socket == nil {
		return
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent)
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil && time.Duration(info.Min_rtt)*time.Microsecond >= longPath {
			_ = unix.SetsockoptUint64(int(fd), unix.SOL_SOCKET, unix.SO_MAX_PACING_RATE, maxPacingRate)
		}
	})
}
