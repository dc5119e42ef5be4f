package replica

import "cmp"

// flushState limits the flushes of a partition, and notices a disk that is too slow. It is guarded by
// Partition.mu.
//
// A partition has one flush at a time. A second one may follow it at once if the first is a write of
// the journal on a disk that takes two of them. Each flush covers all records from before its beginning,
// so the order in which they end does not matter.
type flushState struct {
	unflushed  int32  // bytes appended since the last flush began, up to osFlushBytes
	aheadSince uint32 // ms, wrapping around: the first append during the running flush; 0: none
	nextSince  stamp  // the first append that the last flush may not cover; see noteUnflushedLocked
	lastSince  stamp  // with two flushes, the first append that only the second one covers
	flushes    uint8  // flushes that are queued or running
	admits     bool   // the last flush has begun, and a second one need not wait for its end
	again      bool   // another flush follows those that are running
	lazy       bool   // the partition is on the list of Flusher.later
	outrun     bool   // appends come faster than flushes end: see noteAppend
}

// request asks for a flush of all records so far. If it returns true, the caller queues that flush.
// Otherwise one follows a running flush, which may have begun before the last append.
func (s *flushState) request() (start bool) {
	s.again = s.flushes > 1 || (s.flushes == 1 && !s.admits)
	if !s.again {
		s.flushes++
		s.admits = false
	}
	return !s.again
}

// begin notes that a flush covers all records so far. Later appends need another one, which may begin
// before the end of this one if admits is true.
func (s *flushState) begin(admits bool) {
	s.admits = admits
	s.again = false
	s.unflushed = 0
	if s.flushes > 1 {
		s.lastSince = cmp.Or(s.lastSince, s.nextSince)
	}
	s.nextSince = 0
}

func (s *flushState) noteBytes(n int64) { s.unflushed = int32(min(int64(s.unflushed)+n, osFlushBytes)) }

// uncoveredSince returns the first append that the oldest flush may not cover.
func (s *flushState) uncoveredSince() stamp { return cmp.Or(s.lastSince, s.nextSince) }

// noteAppend notes that the disk is outrun when appends have come for AheadFor during one flush.
// From then on a single replica acknowledges a batch after its flush (see Partition.ownLocked).
func (s *flushState) noteAppend(now int64) {
	switch {
	case s.flushes == 0:
	case s.aheadSince == 0:
		s.aheadSince = uint32(now)
	case int32(uint32(now)-s.aheadSince) >= AheadFor:
		s.outrun = true
	}
}

// noteSuccess notes a flush without an error. The disk has caught up if no other flush is due.
func (s *flushState) noteSuccess() {
	s.aheadSince = 0
	s.outrun = s.outrun && s.again
}

// end ends a flush. If it returns true, the caller queues the next one.
func (s *flushState) end(mayContinue bool) (more bool) {
	s.flushes--
	s.lastSince = 0
	return mayContinue && s.again && s.request()
}
