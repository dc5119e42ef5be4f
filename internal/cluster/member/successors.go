package member

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/cluster/reach"
)

// successorsWithin is the longest time for which a replaced broker waits for the names of its successors
// before it refuses clients.
const successorsWithin = 500 * time.Millisecond

// successors has the leaders that have taken over from this broker, as another node has named them.
type successors struct {
	known    atomic.Pointer[reach.Successors]
	index    atomic.Int64 // index of that node's image
	fetching atomic.Bool
}

// Successors returns the leaders that have taken over, while this broker is replaced. Otherwise it
// returns nil.
func (br *Broker) Successors() reach.Successors {
	if known := br.successors.known.Load(); known != nil && br.Replaced() {
		return *known
	}
	return nil
}

// onReplaced is called when another node reports that this broker is replaced in its image with that index.
func (br *Broker) onReplaced(l *nodeLinks, index int64) {
	s, im := &br.successors, br.image()
	if index <= max(s.index.Load(), im.Index()) || s.fetching.Swap(true) {
		return
	}
	refuseClients := sync.OnceFunc(func() { br.prober.with(func(m *reach.Monitor) { m.NodeAnswered(index, true) }) })
	time.AfterFunc(successorsWithin, refuseClients)
	found := reach.Successors{}
	askForLeaders(l, reach.Questions(im, br.id), found, func(complete bool) {
		if complete {
			s.known.Store(&found)
			s.index.Store(index)
		}
		s.fetching.Store(false)
		refuseClients()
	})
}

// askForLeaders sends one question at a time, so that TCP does not join them into large packets.
func askForLeaders(l *nodeLinks, questions []reach.Question, found reach.Successors, done func(complete bool)) {
	if len(questions) == 0 {
		done(true)
		return
	}
	askOver(l.ask, (&controllerRequest{Leaders: questions[0]}).encode(), func(b *controllerResponse) {
		if b.Leaders == nil {
			done(false)
			return
		}
		found.Add(questions[0], b.Leaders)
		askForLeaders(l, questions[1:], found, done)
	})
}
