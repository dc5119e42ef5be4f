package peer

import (
	"syscall"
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
	// The kernel keeps the lowest round-trip time for minutes after a route has changed. The smoothed
	// one follows at once, but includes delayed acknowledgements of 40 ms.
	reroutedPath = 50 * time.Millisecond
)

// tuner sets the options of a stream's socket. The stream works without them, so errors are ignored.
type tuner struct {
	raw   syscall.RawConn
	paced bool
}

func newTuner(raw syscall.RawConn) tuner {
	t := tuner{raw: raw}
	_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent) })
	t.paceLongPath()
	return t
}

// paceLongPath turns pacing on if the path is long by now. The kernel cannot turn it off again.
func (t *tuner) paceLongPath() {
	if t.paced {
		return
	}
	_ = t.raw.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if t.paced = err == nil && isLongPath(info); t.paced {
			_ = unix.SetsockoptUint64(int(fd), unix.SOL_SOCKET, unix.SO_MAX_PACING_RATE, maxPacingRate)
		}
	})
}

func isLongPath(info *unix.TCPInfo) bool {
	return time.Duration(info.Min_rtt)*time.Microsecond >= longPath || time.Duration(info.Rtt)*time.Microsecond >= reroutedPath
}
