package coord

import (
	"slices"
	"sync"
	"time"
)

// maxFlights is how many shards may commit a batch at the same time. One flush of the journal
// covers the batches of many shards. A shard that waits for its turn keeps collecting records, so
// its batch carries more.
const maxFlights = 16

// turns gives out the right to commit a batch, in the order of requests.
type turns struct {
	mu      sync.Mutex
	taken   int
	waiting []*shard
}

// turn is the state of a shard. turns.mu guards it.
type turn uint8

const (
	noTurn turn = iota
	waitsForTurn
	hasTurn
)

// take reports whether the shard has a turn. If not, the shard is woken when it gets one.
func (t *turns) take(s *shard) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.turn == noTurn && t.taken < maxFlights {
		t.taken++
		s.begins()
	} else if s.turn == noTurn {
		s.turn = waitsForTurn
		t.waiting = append(t.waiting, s)
	}
	return s.turn == hasTurn
}

// end passes the shard's turn on, or removes the shard from the queue.
func (t *turns) end(s *shard) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.endLocked(s)
}

// expire ends a turn that has lasted too long. The shard's timer calls it, perhaps late, when the
// shard waits for its next turn or has it.
func (t *turns) expire(s *shard) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.turn == hasTurn && !time.Now().Before(s.until) {
		t.endLocked(s)
	}
}

func (t *turns) endLocked(s *shard) {
	switch s.turn {
	case waitsForTurn:
		t.waiting = slices.DeleteFunc(t.waiting, func(x *shard) bool { return x == s })
	case hasTurn:
		s.over.Stop()
		if len(t.waiting) == 0 {
			t.taken--
			break
		}
		next := t.waiting[0]
		t.waiting = slices.Delete(t.waiting, 0, 1)
		next.begins()
		next.signal()
	}
	s.turn = noTurn
}

// begins starts the shard's turn. A batch that takes long does not wait for the disk but for other
// replicas, perhaps forever. Then the turn ends and the batch stays in progress. The caller holds
// turns.mu.
func (s *shard) begins() {
	s.turn, s.until = hasTurn, time.Now().Add(s.runner.o.turnFor)
	s.over.Reset(s.runner.o.turnFor)
}
