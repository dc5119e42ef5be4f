package replica

// flushState keeps a partition at one flush at a time, and notices a disk that is too slow. It is
// guarded by Partition.mu.
type flushState struct {
	unflushed  int64 // bytes appended since the last flush began
	aheadSince int64 // ms: the first append during the running flush; 0: none
	nextSince  stamp // the first append that the running flush may not cover; see noteUnflushedLocked
	running    bool  // a flush is queued or running
	again      bool  // another flush follows the one that is running
	lazy       bool  // the partition is on the list of Flusher.later
	outrun     bool  // appends come faster than flushes end: see noteAppend
}

// request asks for a flush of all records so far. If it returns true, the caller queues that flush.
// Otherwise one follows the running flush, which may have begun before the last append.
func (s *flushState) request() (start bool) {
	s.again = s.running
	s.running = true
	return !s.again
}

// begin notes that the flush covers all records so far. Later appends need another one.
func (s *flushState) begin() {
	s.again = false
	s.unflushed = 0
	s.nextSince = 0
}

// noteAppend notes that the disk is outrun when appends have come for AheadFor during one flush.
// From then on a single replica acknowledges a batch after its flush (see Partition.ownLocked).
func (s *flushState) noteAppend(now int64) {
	switch {
	case !s.running:
	case s.aheadSince == 0:
		s.aheadSince = now
	case now-s.aheadSince >= AheadFor:
		s.outrun = true
	}
}

// noteSuccess notes a flush without an error. The disk has caught up if no other flush is due.
func (s *flushState) noteSuccess() {
	s.aheadSince = 0
	s.outrun = s.outrun && s.again
}

// end ends the flush. If it returns true, the caller queues the next one.
func (s *flushState) end(mayContinue bool) (more bool) {
	s.running = mayContinue && s.again
	return s.running
}
