package floor

import (
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/millrace/millrace/wire"
	"golang.org/x/sys/unix"
)

const (
	maxFrame = 64 << 20
	// size of one read; the data stays in the L2 cache until it is checked and copied
	readSize = 256 << 10
	keepSize = 1 << 20 // largest buffer that a connection keeps
	// peekSize is the size of the first read in variants with direct. It shows where the records
	// belong.
	peekSize = 4 << 10
)

// loop owns all state except that of the prefaulter, so it needs no locks.
type loop struct {
	variant    variant
	dir        string
	address    *net.TCPAddr
	listener   int
	epoll      int
	event      int // an eventfd that wakes the loop
	prefaulter *prefaulter

	conns    map[int32]*conn
	parked   []*conn // connections with a fetch that waits for records
	again    []*conn // buffer of respondToParked
	appended bool    // records were appended since the last call of respondToParked
	scratch  []byte

	topics    map[string]*topic
	ids       map[wire.UUID]*topic
	made      int // number of topics created, for unique file names
	producers int64

	produceRequest  wire.ProduceRequest
	produceResponse wire.ProduceResponse
	fetchRequest    wire.FetchRequest
	fetchResponse   wire.FetchResponse
	holes           []int
	extents         []extent
}

func newLoop(listener int, address *net.TCPAddr, dir string, h variant) (*loop, error) {
	l := &loop{
		variant: h, dir: dir, address: address, listener: listener,
		conns: map[int32]*conn{}, topics: map[string]*topic{}, ids: map[wire.UUID]*topic{},
		scratch: make([]byte, readSize),
	}
	if err := unix.SetNonblock(listener, true); err != nil {
		return nil, err
	}
	var err error
	if l.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return nil, err
	}
	if l.event, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK); err != nil {
		_ = unix.Close(l.epoll)
		return nil, err
	}
	l.prefaulter = startPrefaulter()
	for _, fd := range []int{listener, l.event} {
		if err := l.watch(unix.EPOLL_CTL_ADD, fd, unix.EPOLLIN); err != nil {
			l.close()
			return nil, err
		}
	}
	return l, nil
}

func (l *loop) watch(op, fd int, events uint32) error {
	return unix.EpollCtl(l.epoll, op, fd, &unix.EpollEvent{Fd: int32(fd), Events: events})
}

// wake makes the loop check whether it should end. It may be called by any goroutine.
func (l *loop) wake() {
	_, _ = unix.Write(l.event, binary.NativeEndian.AppendUint64(nil, 1))
}

func (l *loop) run(stopped func() bool) error {
	events := make([]unix.EpollEvent, 128)
	for !stopped() {
		n, err := unix.EpollWait(l.epoll, events, l.waitTimeout())
		if err != nil && err != unix.EINTR {
			return fmt.Errorf("epoll_wait: %w", err)
		}
		for _, e := range events[:max(n, 0)] {
			switch fd := int(e.Fd); fd {
			case l.event:
			case l.listener:
				l.accept()
			default:
				if c := l.conns[e.Fd]; c != nil {
					l.serve(c, e.Events)
				}
			}
		}
		l.respondToParked()
	}
	return nil
}

// waitTimeout returns the time until the first parked fetch needs a response, in milliseconds.
func (l *loop) waitTimeout() int {
	switch {
	case len(l.parked) == 0:
		return -1
	case l.appended: // a request that waited behind a parked fetch has appended
		return 0
	}
	first := l.parked[0].fetch.deadline
	for _, c := range l.parked[1:] {
		if c.fetch.deadline.Before(first) {
			first = c.fetch.deadline
		}
	}
	return int(max(0, time.Until(first)+time.Millisecond-1) / time.Millisecond)
}

func (l *loop) accept() {
	for {
		fd, _, err := unix.Accept4(l.listener, unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC)
		if err != nil {
			return // no more connections, or too many open files: the others wait
		}
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1)
		c := &conn{fd: fd, events: unix.EPOLLIN}
		if l.watch(unix.EPOLL_CTL_ADD, fd, c.events) != nil {
			_ = unix.Close(fd)
			continue
		}
		l.conns[int32(fd)] = c
	}
}

// serve reads and handles requests, and sends the responses.
func (l *loop) serve(c *conn, events uint32) {
	var err error
	if events&(unix.EPOLLIN|unix.EPOLLHUP|unix.EPOLLERR) != 0 {
		if c.parked {
			c.readPaused = true // requests behind a parked fetch wait in the socket
			if events&(unix.EPOLLHUP|unix.EPOLLERR) != 0 {
				err = errClosed
			}
		} else {
			err = l.read(c)
		}
	}
	l.flushConn(c, err)
}

// flushConn sends the responses and selects the events to wait for.
func (l *loop) flushConn(c *conn, err error) {
	all := true
	if err == nil {
		all, err = c.out.flush(c.fd, l.variant.sendfile)
	}
	if err == nil {
		c.readPaused = c.readPaused && c.parked
		want := uint32(0)
		if !c.readPaused && all {
			want = unix.EPOLLIN // a client that does not read its responses cannot send requests
		}
		if !all {
			want = unix.EPOLLOUT
		}
		if want != c.events {
			c.events = want
			err = l.watch(unix.EPOLL_CTL_MOD, c.fd, want)
		}
	}
	if err != nil {
		l.closeConn(c)
	}
}

func (l *loop) closeConn(c *conn) {
	delete(l.conns, int32(c.fd))
	_ = unix.Close(c.fd)
	c.out.drop()
	if c.direct.segment != nil {
		c.direct.segment.release()
	}
	l.removeParked(c)
}

// respondToParked responds to the parked fetches that have enough records or have reached their
// deadline.
func (l *loop) respondToParked() {
	appended := l.appended
	l.appended = false
	if len(l.parked) == 0 {
		return
	}
	now := time.Now()
	l.again = append(l.again[:0], l.parked...)
	for _, c := range l.again {
		if !c.parked || (!appended && now.Before(c.fetch.deadline)) || !l.respondToFetch(c, now) {
			continue
		}
		l.removeParked(c)
		l.flushConn(c, l.process(c, nil)) // requests that waited behind the fetch
	}
}

// removeParked removes a connection from the parked ones.
func (l *loop) removeParked(c *conn) {
	c.parked = false
	if i := slices.Index(l.parked, c); i >= 0 {
		l.parked = slices.Delete(l.parked, i, i+1)
	}
}

func (l *loop) close() {
	for _, c := range l.conns {
		l.closeConn(c)
	}
	for _, t := range l.topics {
		for _, p := range t.partitions {
			p.remove()
		}
	}
	l.prefaulter.stop()
	_ = unix.Close(l.event)
	_ = unix.Close(l.epoll)
}
