package member

import (
	"sync"
	"time"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// maxISRChanges limits the changes in one request. That bounds the decision and the frame.
const maxISRChanges = 1000

// alterWithin is the longest time in ms for which a request may still be processed after its
// response was lost. The request is sent once, to the node that was the leader then. That node
// reads its sockets at once, or after a suspension before it can lead again. A decision that it
// makes without being the leader has no effect.
const alterWithin = 2000

// isrChanges sends the ISR changes of this broker's leaders to the controller. It sends one request
// at a time, with all changes that have come since the previous one. Each partition has at most one
// change in it.
type isrChanges struct {
	client *Client
	epoch  func() int64 // returns the broker epoch
	mu     struct {
		sync.Mutex
		list   []*replica.ISRChange
		asking bool
	}
}

// alter has the ISR changes that a broker requests as the leader of partitions.
type alter struct {
	Broker  int32
	Epoch   int64
	Changes []meta.ISRChange
}

// add queues a change. It is replica.Options.AlterISR.
func (q *isrChanges) add(change *replica.ISRChange) {
	q.mu.Lock()
	q.mu.list = append(q.mu.list, change)
	turn := !q.mu.asking
	q.mu.asking = true
	q.mu.Unlock()
	if turn {
		q.ask()
	}
}

// ask sends requests until no change is left. If a response does not come in time, the result is
// unknown. Package replica then repeats the change, and also when the controller has changed,
// because the new controller may have completed it. Only a handover is repeated sooner.
func (q *isrChanges) ask() {
	q.mu.Lock()
	n := min(len(q.mu.list), maxISRChanges)
	asked := q.mu.list[:n:n]
	q.mu.list = q.mu.list[n:]
	if n == 0 {
		q.mu.list, q.mu.asking = nil, false
	}
	q.mu.Unlock()
	if n == 0 {
		return
	}
	a := &alter{Broker: q.client.id, Epoch: q.epoch(), Changes: make([]meta.ISRChange, n)}
	for i, change := range asked {
		a.Changes[i] = change.ISRChange
	}
	q.client.askControllerOnce(&controllerRequest{Alter: a}, func(b *controllerResponse) {
		known := b.Code == wire.None && len(b.Altered) == n
		for i, change := range asked {
			code := wire.NotController
			if known {
				code = b.Altered[i]
			}
			change.Of.ISRAnswered(change, code, known)
			if change.HandsOver && !known && q.client.Repeats(time.Time{}) {
				time.AfterFunc(askAgain, change.Repeat)
			}
		}
		q.ask()
	})
}

// controllerChange notices a new controller. The broker then repeats the changes that the previous one
// has left unanswered, without waiting for the next regular check. It belongs to Member.run.
type controllerChange struct {
	leader int32
	ticks  int // heartbeats since the change
}

// isRecent is called once for each heartbeat. It is true for two of them, because the requests to the
// previous controller may fail only after the first.
func (c *controllerChange) isRecent(leader int32) bool {
	if leader != c.leader {
		c.leader, c.ticks = leader, 0
	}
	c.ticks++
	return c.ticks <= 2 && leader != quorum.NoLeader
}
