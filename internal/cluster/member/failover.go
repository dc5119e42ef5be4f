package member

import (
	"sync"
	"time"

	"github.com/millrace/millrace/quorum"
)

const (
	// failoverWithin is the longest wait for a failover. It leaves time to elect a new controller
	// first. Without a majority of the voters no failover comes.
	failoverWithin = 500 * time.Millisecond
	failoverPoll   = 2 * time.Millisecond
)

// FailoverPending reports whether this node has just lost its connection to a broker that is not
// fenced yet. The image then probably names leaders that have ended.
func (c *Client) FailoverPending() bool {
	for id, l := range *c.links.all.Load() {
		if !l.raft.LostWithin(failoverWithin) || c.stopped.Load() {
			continue
		}
		if b := c.image().Broker(id); b != nil && !b.Fenced {
			return true
		}
	}
	return false
}

// AfterFailover calls then on another goroutine when no failover is pending, and after
// failoverWithin at the latest.
func (c *Client) AfterFailover(then func()) { c.failover.add(c.FailoverPending, then) }

// fenceAfterElection fences a dead controller as soon as this node has replaced it. Its partitions
// would otherwise have no leader until the next refused connection.
func (c *Controller) fenceAfterElection(dead int32) {
	whenElected(c.id, dead, c.quorum.Leader, func() {
		c.sessions.Lock()
		returned := c.sessions.Has(dead) // a heartbeat or a registration has arrived meanwhile
		c.sessions.Unlock()
		if !returned {
			c.onNodeDied(dead)
		}
	})
}

// whenElected calls then on another goroutine if the node dead leads the quorum now, and the node
// self replaces it within failoverWithin.
func whenElected(self, dead int32, leader func() int32, then func()) {
	if leader() != dead {
		return
	}
	electing := func() bool {
		id := leader()
		return id == dead || id == quorum.NoLeader
	}
	var election failoverWait
	election.add(electing, func() {
		if leader() == self {
			then()
		}
	})
}

// failoverWait holds the calls that wait for a failover. One timer serves all of them, because all
// clients of the lost broker ask at once.
type failoverWait struct {
	mu      sync.Mutex
	waiting []func()
}

func (w *failoverWait) add(pending func() bool, then func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting = append(w.waiting, then); len(w.waiting) == 1 {
		w.poll(pending, time.Now().Add(failoverWithin))
	}
}

func (w *failoverWait) poll(pending func() bool, until time.Time) {
	time.AfterFunc(failoverPoll, func() {
		if time.Now().Before(until) && pending() {
			w.poll(pending, until)
			return
		}
		w.mu.Lock()
		waiting := w.waiting
		w.waiting = nil
		w.mu.Unlock()
		for _, then := range waiting {
			then()
		}
	})
}
