//go:build linux

package bench

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// loop is a thread that waits for many sockets and for the next due time, with epoll and a kernel
// timer. Hundreds of producers share a few threads, and a response needs no goroutine switch.
// time.Sleep is often 0.5 ms late on a busy machine, and that delay would be counted as latency of
// the broker.
type loop struct {
	clock  runClock
	epoll  int
	timer  int
	armed  time.Duration // time at which the timer expires; never: it is not armed
	events [64]unix.EpollEvent
	links  []*link // indexed by the Fd of their events

	span   span
	waited time.Duration // time spent waiting in the window
	opened bool          // the window has begun, and used holds the thread's time at that moment
	used   threadTime
	// time in the window that the thread ran or was ready to run, known after the window
	occupied time.Duration
}

// minTimerWait is the shortest wait for which the timer is set.
const minTimerWait = 10 * time.Microsecond

func newLoop(c runClock) (*loop, error) {
	l := &loop{clock: c, armed: never}
	var err error
	if l.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return nil, fmt.Errorf("epoll: %w", err)
	}
	if l.timer, err = unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC); err != nil {
		_ = unix.Close(l.epoll)
		return nil, fmt.Errorf("timerfd: %w", err)
	}
	if err := unix.EpollCtl(l.epoll, unix.EPOLL_CTL_ADD, l.timer, &unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLET, Fd: -1}); err != nil {
		l.close()
		return nil, fmt.Errorf("epoll: %w", err)
	}
	return l, nil
}

// close closes the loop and its links.
func (l *loop) close() {
	for _, k := range l.links {
		_ = k.close()
	}
	_ = unix.Close(l.timer)
	_ = unix.Close(l.epoll)
}

// lockThread binds the calling goroutine to its thread until unlockThread. The thread must not end
// with the goroutine, because that would kill child processes that were started on it with
// Pdeathsig.
func (l *loop) lockThread()   { runtime.LockOSThread() }
func (l *loop) unlockThread() { runtime.UnlockOSThread() }

// busy returns the share of the window in which the thread ran or was ready to run. The window
// ends now if ctx has ended.
func (l *loop) busy(ctx context.Context) float64 {
	to := l.span.to
	if ctx.Err() != nil {
		to = min(to, l.clock.now())
	}
	if to <= l.span.from {
		return 0
	}
	length := (to - l.span.from).Seconds()
	return max(1-l.waited.Seconds()/length, l.occupied.Seconds()/length)
}

// sampleThread reads the thread's times when the window begins and when it has ended.
func (l *loop) sampleThread(now time.Duration) {
	switch {
	case !l.opened && now >= l.span.from && now < l.span.to:
		l.used, l.opened = ownThread()
	case l.opened && l.occupied == 0 && now >= l.span.to:
		if used, ok := ownThread(); ok {
			l.occupied = min(used.since(l.used), now-l.span.from)
		}
	}
}

// add registers a link.
func (l *loop) add(k *link) error {
	k.loop, k.number = l, len(l.links)
	if err := unix.EpollCtl(l.epoll, unix.EPOLL_CTL_ADD, k.fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(k.number)}); err != nil {
		return fmt.Errorf("epoll: %w", err)
	}
	l.links = append(l.links, k)
	return nil
}

// watchWrites selects whether the loop also waits until the link is writable.
func (l *loop) watchWrites(k *link, write bool) {
	events := uint32(unix.EPOLLIN)
	if write {
		events |= unix.EPOLLOUT
	}
	// the link is registered, so this cannot fail
	_ = unix.EpollCtl(l.epoll, unix.EPOLL_CTL_MOD, k.fd, &unix.EpollEvent{Events: events, Fd: int32(k.number)})
}

// remove unregisters a link before its socket is closed.
func (l *loop) remove(k *link) { _ = unix.EpollCtl(l.epoll, unix.EPOLL_CTL_DEL, k.fd, nil) }

// wait returns when a link is readable or writable, at the given time, or after maxWait, whichever
// comes first.
func (l *loop) wait(until time.Duration) (ready []unix.EpollEvent, now time.Duration, err error) {
	before := l.clock.now()
	timeout := int(maxWait / time.Millisecond)
	switch left := until - before; {
	case left <= minTimerWait:
		timeout = 0
	case left < maxWait && until != l.armed:
		// Setting the timer also clears an earlier expiry that was not read.
		spec := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(left))}
		if err := unix.TimerfdSettime(l.timer, 0, &spec, nil); err != nil {
			return nil, before, fmt.Errorf("timerfd: %w", err)
		}
		l.armed = until
	}
	n, err := unix.EpollWait(l.epoll, l.events[:], timeout)
	now = l.clock.now()
	l.waited += max(0, min(now, l.span.to)-max(before, l.span.from))
	l.sampleThread(now)
	if err != nil && err != unix.EINTR {
		return nil, now, fmt.Errorf("epoll: %w", err)
	}
	return l.events[:max(n, 0)], now, nil
}
