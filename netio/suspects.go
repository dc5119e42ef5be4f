package netio

import (
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// suspects slows down the TLS handshakes of addresses from which most attempts fail. Their
// connections wait in one queue, without a goroutine or a buffer, and one of them begins its
// handshake in each suspectPause. So these clients get a small share of a processor, and clients
// with other addresses do not wait behind them. The newest connection goes first, so that a good
// client with the address of a crowd does not wait for the whole crowd.
//
// Each address has a score. A failed handshake or login raises it, and a complete handshake lowers
// it. So one faulty client slows down the others of its address only for a moment.
type suspects struct {
	mu      sync.Mutex
	scores  map[netip.Addr]int
	queue   []newcomer
	serving bool // a goroutine empties the queue
}

// newcomer is an accepted connection before its TLS handshake.
type newcomer struct {
	c      *Conn
	nc     *net.TCPConn
	config *tls.Config
	came   time.Time
}

const (
	// suspectPause keeps the handshakes below 2 % of a processor. An event loop that the kernel wakes
	// on the same processor waits for the whole handshake.
	suspectPause = 50 * time.Millisecond
	suspectScore = 32 // an address with at least this score is suspect
	highestScore = 2 * suspectScore
	// failureScore is more than 1, because a failed login follows a complete handshake.
	failureScore = 2
	maxScores    = 10_000 // addresses; above this all are forgotten
	maxSuspects  = 16_000 // connections in the queue
)

var errSuspects = errors.New("too many connections wait for a handshake, from addresses whose handshakes or logins fail")

// LoginFailed tells that the client has not proved who it is. If that happens often, the TLS
// handshakes of its address are slowed down.
func (c *Conn) LoginFailed() {
	if c.tls != nil {
		c.loop.server.accept.suspects.note(c.remote, failureScore)
	}
}

// note changes the score of an address.
func (s *suspects) note(from netip.Addr, by int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	score := min(s.scores[from]+by, highestScore)
	if score <= 0 {
		delete(s.scores, from)
		return
	}
	if s.scores == nil || len(s.scores) >= maxScores {
		s.scores = map[netip.Addr]int{}
	}
	s.scores[from] = score
}

// screen begins the handshake of a connection, or queues it if its address is suspect. A full queue
// loses its oldest connection. The queue leaves half of the server's connections to others.
func (a *acceptor) screen(n newcomer) {
	s := &a.suspects
	s.mu.Lock()
	if s.scores[n.c.remote] < suspectScore {
		s.mu.Unlock()
		a.secure(n)
		return
	}
	var oldest newcomer
	if len(s.queue) >= min(maxSuspects, max(a.server.maxConnections()/2, 1)) {
		oldest = s.oldestLocked()
	}
	s.queue = append(s.queue, n)
	if !s.serving {
		s.serving = true
		a.handshakes.running.Go(a.serveSuspects)
	}
	s.mu.Unlock()
	if oldest.c != nil {
		oldest.refuse(errSuspects)
		time.Sleep(time.Millisecond) // its client may connect again at once
	}
}

// serveSuspects begins the handshakes of the queue until it is empty.
func (a *acceptor) serveSuspects() {
	for {
		n, suspect := a.suspects.newest()
		switch {
		case n.c == nil:
			return
		case n.gone():
			n.refuse(errHandshakeClosed)
		case a.secure(n) && suspect:
			a.suspects.expire()
			time.Sleep(suspectPause)
		}
	}
}

// newest takes the newest connection from the queue, and reports whether its address is still
// suspect. With an empty queue the caller must stop serving it.
func (s *suspects) newest() (n newcomer, suspect bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := len(s.queue) - 1
	if last < 0 {
		s.queue, s.serving = nil, false
		return newcomer{}, false
	}
	n, s.queue[last] = s.queue[last], newcomer{}
	s.queue = s.queue[:last]
	return n, s.scores[n.c.remote] >= suspectScore
}

// expire closes the oldest connections if their clients have gone, and at most one that has waited
// for handshakeTimeout. Closing more would only bring their clients back sooner.
func (s *suspects) expire() {
	for {
		s.mu.Lock()
		gone := len(s.queue) > 0 && s.queue[0].gone()
		if !gone && (len(s.queue) == 0 || time.Since(s.queue[0].came) < handshakeTimeout) {
			s.mu.Unlock()
			return
		}
		n := s.oldestLocked()
		s.mu.Unlock()
		if !gone {
			n.refuse(errSuspects)
			return
		}
		n.refuse(errHandshakeClosed)
	}
}

// oldestLocked takes the oldest connection from the queue.
func (s *suspects) oldestLocked() newcomer {
	n := s.queue[0]
	s.queue[0] = newcomer{}
	s.queue = s.queue[1:]
	return n
}

// gone reports whether the client has closed the connection while it waited.
func (n newcomer) gone() (closed bool) {
	raw, err := n.nc.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			events, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0) // after an error the handshake finds out
			closed = events > 0
		})
	}
	return closed || err != nil
}

// refuse closes a connection whose handshake has failed or will not begin.
func (n newcomer) refuse(why error) {
	_ = n.nc.Close()
	n.c.loop.server.handshakesFailed.Add(1)
	n.c.lost(why)
}
