package broker

import (
	"log/slog"
	"sync"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// producerIDs is the block of IDs that this broker hands out.
type producerIDs struct {
	grant func(done func(first int64, err error)) // asks the controller for a block
	log   *slog.Logger

	mu      sync.Mutex
	next    int64                  // next ID to hand out
	end     int64                  // one past the last ID
	waiting []func(code wire.Code) // called when there is another block, in order
	asked   bool                   // another block was requested
}

// take returns the next ID. ok is false if the block is used up.
func (p *producerIDs) take() (id int64, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next == p.end {
		return 0, false
	}
	p.next++
	return p.next - 1, true
}

// takeWaiting calls f with an ID that no producer has had.
func (p *producerIDs) takeWaiting(f func(id int64, code wire.Code)) {
	if id, ok := p.take(); ok {
		f(id, wire.None)
		return
	}
	p.await(func(code wire.Code) {
		if code != wire.None {
			f(-1, code)
			return
		}
		p.takeWaiting(f) // others may have used up the new block
	})
}

// takeOrRequest returns an ID that no producer has had. If there is none, it requests the next
// block and returns false.
func (p *producerIDs) takeOrRequest() (id int64, ok bool) {
	if id, ok = p.take(); !ok {
		p.await(func(wire.Code) {})
	}
	return id, ok
}

// await calls f when this broker has IDs, or with the error for the client.
func (p *producerIDs) await(f func(code wire.Code)) {
	p.mu.Lock()
	if p.next < p.end {
		p.mu.Unlock()
		f(wire.None)
		return
	}
	p.waiting = append(p.waiting, f)
	ask := !p.asked
	p.asked = true
	p.mu.Unlock()
	if ask {
		p.grant(p.granted)
	}
}

func (p *producerIDs) granted(first int64, err error) {
	code := wire.None
	p.mu.Lock()
	if err == nil {
		p.next, p.end = first, first+meta.ProducerIDBlock
	} else {
		// Producers in Java retry after this code. After others they look for a transaction
		// coordinator.
		code = wire.CoordinatorLoadInProgress
	}
	waiting := p.waiting
	p.waiting, p.asked = nil, false
	p.mu.Unlock()
	if err != nil {
		p.log.Error("no producer ids were granted", "err", err)
	}
	for _, f := range waiting {
		f(code)
	}
}
