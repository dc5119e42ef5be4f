package bench

import (
	"crypto/tls"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// usualMode is the default of Spec.Mode.
const usualMode = "raw"

// preciseSleeps reduces the delay with which this thread wakes up. restore sets the default again.
func preciseSleeps() (restore func()) {
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0) // best effort
	return func() { _ = unix.Prctl(unix.PR_SET_TIMERSLACK, 0, 0, 0, 0) }
}

// sleepThread suspends this thread. An interrupted sleep ends early.
func sleepThread(d time.Duration) {
	ts := unix.NsecToTimespec(int64(d))
	_ = unix.ClockNanosleep(unix.CLOCK_MONOTONIC, 0, &ts, nil)
}

// mostFiles returns the number of files that this process may open.
func mostFiles() uint64 {
	var limit unix.Rlimit
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit)
	return limit.Cur
}

// isClosed reports whether a connection was closed or has failed. It does not block and reads no
// data.
func isClosed(conn net.Conn) bool {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return true
	}
	var n int
	var failed error
	err = raw.Control(func(fd uintptr) {
		var one [1]byte
		n, _, failed = unix.Recvfrom(int(fd), one[:], unix.MSG_PEEK|unix.MSG_DONTWAIT)
	})
	return err != nil || (failed == nil && n == 0) || (failed != nil && failed != unix.EAGAIN && failed != unix.EINTR)
}
