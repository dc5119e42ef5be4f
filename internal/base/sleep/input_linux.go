package sleep

import (
	"cmp"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Input waits until a descriptor is readable. One goroutine uses it.
//
// The descriptor must not be in Go's poller, which would wake a thread for each event while the solo
// thread reads it. So Input parks on an epoll instance of its own, which reports one event of the descriptor.
type Input struct {
	fd    int
	epoll *os.File
	raw   syscall.RawConn    // raw connection of epoll
	try   func(uintptr) bool // the method arrived as a func value
	armed bool
	err   error // error that the method arrived has met
}

// NewInput returns an Input for a descriptor that stays open during each Wait.
func NewInput(fd int) (*Input, error) {
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	// os.NewFile adds a descriptor to Go's poller if it does not block.
	err = cmp.Or(unix.SetNonblock(epoll, true), unix.EpollCtl(epoll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLONESHOT}))
	in := &Input{fd: fd, epoll: os.NewFile(uintptr(epoll), "epoll")}
	in.try = in.arrived
	if err == nil {
		in.raw, err = in.epoll.SyscallConn()
	}
	if err != nil {
		in.Close()
		return nil, os.NewSyscallError("epoll", err)
	}
	return in, nil
}

// Close frees the epoll instance. The descriptor stays open.
func (in *Input) Close() { _ = in.epoll.Close() }

// Wait returns when the descriptor is readable or has ended, or with os.ErrDeadlineExceeded after
// timeout. With 0 it waits forever.
func (in *Input) Wait(timeout time.Duration) error {
	var deadline time.Time
	if timeout > 0 {
		deadline = time.Now().Add(timeout)
	}
	if err := in.epoll.SetReadDeadline(deadline); err != nil {
		return err
	}
	in.armed, in.err = false, nil
	err := in.raw.Read(in.try)
	return cmp.Or(err, in.err)
}

// arrived requests one event at its first call in a wait, and reports whether the event has come.
func (in *Input) arrived(epoll uintptr) bool {
	if !in.armed {
		in.armed = true
		if err := unix.EpollCtl(int(epoll), unix.EPOLL_CTL_MOD, in.fd, &unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLONESHOT}); err != nil {
			in.err = os.NewSyscallError("epoll_ctl", err)
			return true
		}
	}
	var event [1]unix.EpollEvent
	n, err := unix.EpollWait(int(epoll), event[:], 0) // never EINTR, because it does not sleep
	in.err = os.NewSyscallError("epoll_wait", err)
	return n != 0
}

// Poll waits in a system call for events of a descriptor. timeout is that of Input.Wait.
func Poll(fd int, events int16, timeout time.Duration) error {
	fds := [1]unix.PollFd{{Fd: int32(fd), Events: events}}
	left := unix.NsecToTimespec(int64(timeout)) // the kernel subtracts the time that has passed
	limit := &left
	if timeout == 0 {
		limit = nil
	}
	for {
		n, err := unix.Ppoll(fds[:], limit, nil)
		switch {
		case err == unix.EINTR:
		case err == nil && n == 0:
			return os.ErrDeadlineExceeded
		default:
			return os.NewSyscallError("ppoll", err)
		}
	}
}
