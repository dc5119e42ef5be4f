package main

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// link is a proxy between two nodes. It can block each direction like a network that drops all
// packets. Blocked bytes are forwarded later, as after a retransmission. New connections wait while
// a direction is blocked.
type link struct {
	target   string
	listener net.Listener
	mu       sync.Mutex
	healed   *sync.Cond
	blocked  [2]bool // the direction towards the target, and the direction back
	closed   bool
	delay    atomic.Int64 // ns for which each piece of data waits
	open     map[net.Conn]bool
}

func newLink(target string) (*link, error) {
	l := &link{target: target, open: map[net.Conn]bool{}}
	l.healed = sync.NewCond(&l.mu)
	var err error
	if l.listener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		return nil, err
	}
	go func() {
		for {
			near, err := l.listener.Accept()
			if err != nil {
				return
			}
			go l.forward(near)
		}
	}()
	return l, nil
}

func (l *link) address() string { return l.listener.Addr().String() }

// forward copies bytes in both directions until one side closes the connection.
func (l *link) forward(near net.Conn) {
	if !l.awaitOpen(0) || !l.awaitOpen(1) {
		_ = near.Close()
		return
	}
	far, err := net.DialTimeout("tcp", l.target, 5*time.Second)
	if err != nil {
		// a reset is the closest that a proxy comes to a refused connection
		_ = near.(*net.TCPConn).SetLinger(0)
		_ = near.Close()
		return
	}
	l.mu.Lock()
	l.open[near], l.open[far] = true, true
	l.mu.Unlock()
	end := func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.open, near)
		delete(l.open, far)
		_, _ = near.Close(), far.Close()
	}
	go func() { defer end(); l.copy(far, near, 0) }()
	defer end()
	l.copy(near, far, 1)
}

func (l *link) copy(to, from net.Conn, direction int) {
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		time.Sleep(time.Duration(l.delay.Load()))
		if !l.awaitOpen(direction) { // the end of a connection is blocked, too
			return
		}
		if n > 0 {
			if _, err := to.Write(buf[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// awaitOpen waits while the direction is blocked. It returns false if the link was closed.
func (l *link) awaitOpen(direction int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.blocked[direction] && !l.closed {
		l.healed.Wait()
	}
	return !l.closed
}

// setBlocked blocks or opens both directions.
func (l *link) setBlocked(there, back bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.blocked = [2]bool{there, back}
	l.healed.Broadcast()
}

func (l *link) close() {
	_ = l.listener.Close()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.healed.Broadcast()
	for c := range l.open {
		_ = c.Close()
	}
}
