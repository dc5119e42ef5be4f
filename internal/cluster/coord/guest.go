package coord

// A guest is a goroutine that runs a round of an idle shard in place of the shard's own goroutine,
// which saves a switch. It is an event loop with a quick task, or the flush of a batch. Other clients
// wait for that goroutine, so each part of its round has a limit. The shard's goroutine does whatever
// exceeds them, and also all work of timers.
const (
	guestTasks     = 16        // tasks that a guest decides
	guestResponses = 64        // responses of one round that a guest sends
	guestBytes     = 64 << 10  // size of the records that a guest appends
	guestItems     = 256       // partitions whose markers a guest handles
	guestGroup     = 256 << 10 // memory of the members of a group for which a guest decides
)

// runAsGuest runs a round on the calling goroutine, if the shard is idle and no long work is due.
// Otherwise the shard's goroutine runs it.
func (s *shard) runAsGuest() {
	if !s.mu.TryLock() {
		s.signal()
		return
	}
	rest := true
	if s.serving && s.failed == nil { // otherwise the shard's goroutine uses the fields without the lock
		if now := max(s.now, s.runner.o.Now()); s.due() > now && s.guestMayFinishBatch() {
			s.failed = s.round(now, asGuest)
			rest = s.failed != nil || !s.queue.Empty() || s.canStep() || s.due() < s.armed
		}
	}
	s.mu.Unlock()
	if rest {
		s.signal()
	}
}

// guestMayFinishBatch reports whether the rest of the batch in progress is little work.
func (s *shard) guestMayFinishBatch() bool {
	return s.phase != appending && s.inFlight.responses.isQuick()
}

// guestMayDecide reports whether a guest that has decided n tasks may also decide t.
func (s *shard) guestMayDecide(t *job, n int) bool {
	return n < guestTasks && t.quick && !s.state.isLarge(t.key)
}

// isSmall reports whether a guest may append the records of the round and send its responses.
func (r *round) isSmall() bool { return r.bytes <= guestBytes && r.responses.isQuick() }

// isQuick reports whether the list has only a few tasks, which are all quick.
func (l *taskList) isQuick() bool {
	n := 0
	for t := l.First(); t != nil; t = t.link.Next() {
		n++
		if n > guestResponses || !t.quick {
			return false
		}
	}
	return true
}
