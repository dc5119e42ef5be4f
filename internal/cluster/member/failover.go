package member

import (
	"github.com/millrace/millrace/internal/cluster/leaderwait"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/quorum"
)

// failoverWithin is the time after the loss of a node in which its failover is expected.
const failoverWithin = leaderwait.ElectionLimit

// watchLeader connects l.leader to the link for Raft messages, on which no response delays a probe.
// All releases respond to the question, without a look at the disk or the quorum.
func (ls *Links) watchLeader(id int32, l *nodeLinks) {
	question := briefQuestion()
	l.leader.ID = id
	l.leader.Probe = func(done func(responded bool)) {
		l.raft.Call(nodecall.Controller, question, func(_ []byte, err error) { done(err == nil) })
	}
	l.leader.ElectionPending = func() bool {
		if !l.raft.LostWithin(failoverWithin) || ls.stopped() {
			return false
		}
		b := ls.image().Broker(id)
		return b != nil && !b.Fenced
	}
}

// measureEvery is the number of heartbeat intervals between two calls of measureLeaders.
const measureEvery = 5

// measureLeaders keeps the round trips to the other nodes known; see leaderwait.Leader.Measure.
func (ls *Links) measureLeaders() {
	for _, l := range *ls.all.Load() {
		if l.raft.Connected() {
			l.leader.Measure()
		}
	}
}

// AfterFailover calls then when each of these brokers has shown that it still runs, or has been
// replaced, within the limits of package leaderwait. then gets the last of them, and must be short.
// AfterFailover returns false without that call if there is no other broker to wait for.
func (c *Client) AfterFailover(brokers []int32, then func(last int32)) bool {
	var leaders []*leaderwait.Leader
	for _, id := range brokers {
		if l := c.links.to(id); l != nil {
			leaders = append(leaders, &l.leader)
		}
	}
	if len(leaders) == 0 || c.stopped.Load() {
		return false
	}
	leaderwait.After(leaders, then)
	return true
}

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
	go func() {
		leaderwait.AwaitElection(electing)
		if leader() == self {
			then()
		}
	}()
}
