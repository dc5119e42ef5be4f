package engine

import (
	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/wire/record"
)

// seenTxns is what a scan knows about transactions. The scan may begin in the middle of some, and
// compaction may have removed their first batches. So it knows only limits for an index entry.
type seenTxns struct {
	first map[int64]int64 // first offset that was seen of each producer's open transaction
	ended map[int64]int64 // offset of each producer's last marker
	order []seenTxn       // the oldest first; some have ended
}

type seenTxn struct{ producer, first int64 }

// add notes a transactional batch that is not a marker.
func (s *seenTxns) add(b record.Batch) {
	if _, open := s.first[b.ProducerID()]; !open && b.Count() > 0 {
		s.first[b.ProducerID()] = b.BaseOffset()
		s.order = append(s.order, seenTxn{b.ProducerID(), b.BaseOffset()})
	}
	s.dropEnded()
}

func (s *seenTxns) dropEnded() {
	for ; len(s.order) > 0; s.order = s.order[1:] {
		if first, open := s.first[s.order[0].producer]; open && first == s.order[0].first {
			return
		}
	}
}

// contradicts ends the transaction of a producer. It reports whether the entry of that abort marker
// would show aborted records to a reader, or hide committed ones.
func (s *seenTxns) contradicts(entry index.Aborted, producer int64) bool {
	first, open := s.first[producer]
	marker, hasEnded := s.ended[producer]
	delete(s.first, producer)
	s.dropEnded()
	return entry.ProducerID != producer || (open && entry.FirstOffset > first) || (hasEnded && entry.FirstOffset <= marker) ||
		(len(s.order) > 0 && entry.LastStable > s.order[0].first)
}
