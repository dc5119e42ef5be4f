package netio

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/base/sleep"
)

// poll tells loops that a full socket is writable again, because gnet does not.
//
// It is an epoll instance with one goroutine. A stalled connection is registered once
// (EPOLLONESHOT) under its ID and not under its descriptor. So a late event, after the descriptor
// has a new owner, names a connection that no longer exists. Registering again returns the current
// state, so no wake-up is lost. The goroutine never touches a socket. It pushes IDs to the loops.
type poll struct {
	epoll, event int          // event is an eventfd that stops the goroutine
	shared       *os.File     // epoll, with Options.Shared; nil without
	first        *sleep.Input // parks the goroutine until the first event; nil with Options.Shared
	loops        []*loop
	stopped      chan struct{}
	ended        sync.WaitGroup
}

func newPoll(shared bool) (*poll, error) {
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("epoll_create1: %w", err)
	}
	event, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err == nil {
		// no connection has the ID 0
		err = unix.EpollCtl(epoll, unix.EPOLL_CTL_ADD, event, &unix.EpollEvent{Events: unix.EPOLLIN})
		if err != nil {
			_ = unix.Close(event)
		}
	}
	if err != nil {
		_ = unix.Close(epoll)
		return nil, fmt.Errorf("eventfd: %w", err)
	}
	p := &poll{epoll: epoll, event: event, stopped: make(chan struct{})}
	if shared {
		if err := unix.SetNonblock(epoll, true); err != nil { // os.NewFile then uses Go's poller
			p.close()
			return nil, fmt.Errorf("epoll: %w", err)
		}
		p.shared = os.NewFile(uintptr(epoll), "epoll")
	} else if p.first, err = sleep.NewInput(epoll); err != nil {
		p.close()
		return nil, err
	}
	return p, nil
}

func (p *poll) start(loops []*loop) {
	p.loops = loops
	p.ended.Go(p.run)
}

// arm requests one event. Errors and hang-ups are always included.
func (p *poll) arm(c *Conn, events uint32) error {
	op := unix.EPOLL_CTL_MOD
	if !c.out.registered {
		op = unix.EPOLL_CTL_ADD
	}
	ev := unix.EpollEvent{Events: events | unix.EPOLLONESHOT, Fd: int32(uint32(c.id)), Pad: int32(uint32(c.id >> 32))}
	if err := unix.EpollCtl(p.epoll, op, c.fd, &ev); err != nil {
		return fmt.Errorf("epoll_ctl: %w", err)
	}
	c.out.registered = true
	c.loop.armed[c.id] = c
	return nil
}

// remove must be called before the descriptor is closed. If a duplicate exists, closing alone
// leaves the registration behind.
func (p *poll) remove(c *Conn) {
	_ = unix.EpollCtl(p.epoll, unix.EPOLL_CTL_DEL, c.fd, nil) // it was registered
	c.out.registered = false
	delete(c.loop.armed, c.id)
}

func (p *poll) signal() {
	var one [8]byte
	binary.NativeEndian.PutUint64(one[:], 1)
	_, _ = unix.Write(p.event, one[:]) // it fails only when the counter is full, and then it is set
}

func (p *poll) stop() {
	close(p.stopped)
	p.signal()
	p.ended.Wait()
	p.close()
}

func (p *poll) close() {
	if p.first != nil {
		p.first.Close()
	}
	if p.shared != nil {
		_ = p.shared.Close()
	} else {
		_ = unix.Close(p.epoll)
	}
	_ = unix.Close(p.event)
}

// wait waits for events. With Options.Shared it waits in Go's poller, which finds an epoll instance
// readable when it has events.
func (p *poll) wait(events []unix.EpollEvent) (n int, err error) {
	if p.shared == nil {
		return unix.EpollWait(p.epoll, events, -1)
	}
	raw, err := p.shared.SyscallConn()
	if err != nil {
		return 0, err
	}
	failed := raw.Read(func(fd uintptr) bool {
		n, err = unix.EpollWait(int(fd), events, 0)
		return n != 0 || err != nil
	})
	return n, errors.Join(failed, err)
}

func (p *poll) run() {
	if p.first != nil {
		// A wait in a system call would keep a processor that the start of the program needs.
		_ = p.first.Wait(0) // After an error the loop below waits by itself.
	}
	events := make([]unix.EpollEvent, 128)
	for {
		n, err := p.wait(events)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			// the descriptor was closed by other code
			panic(fmt.Sprintf("netio: epoll_wait: %v", err))
		}
		for i := range events[:n] {
			ev := &events[i]
			if id := uint64(uint32(ev.Fd)) | uint64(uint32(ev.Pad))<<32; id != 0 {
				p.loops[id%MaxLoops].push(item{id: id, events: ev.Events})
			}
		}
		select {
		case <-p.stopped:
			return
		default:
		}
	}
}
