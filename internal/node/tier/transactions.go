package tier

import (
	"math"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire/record"
)

// A segment is uploaded only when all its transactions have their markers. So a transaction that
// began in the bucket is open on a leader only if an unclean election or a lost tail has removed
// its marker. Its coordinator will not send that again. The index shows the outcome, which
// consumers may have seen already, so the leader writes the marker itself.

// endDecided ends such transactions. After an error the next tick tries again. It may wait for the
// disk.
func (s *Service) endDecided(p *replica.Partition) {
	if p.Topic.Copy().Follows() {
		return // the cluster link fetches the marker again
	}
	log, l := p.Log(), p.RemoteList()
	if l.Len() == 0 || !log.HasLateTransaction(s.o.Now(), math.MinInt64) || p.Open() != nil {
		return // only a log with an open transaction is opened
	}
	if p.Log().LastStable(p.HighWatermark()) > l.End() {
		return
	}
	producers, err := p.Log().Producers()
	if err != nil {
		return
	}
	for _, open := range producers {
		if open.TxnFirst < 0 || open.TxnFirst >= l.End() || s.hasContinued(p, l, &open) {
			continue
		}
		commit, known := s.outcomeOf(p, l, &open)
		if !known {
			continue
		}
		marker := record.Marker{Commit: commit, ProducerID: open.ID, ProducerEpoch: open.Epoch, CoordinatorEpoch: max(open.CoordinatorEpoch, 0)}
		var refused [1]error
		if _, err := p.AppendMarkers([]engine.Marker{{Marker: marker, Restored: true}}, s.o.Now(), refused[:], nil); err == nil && refused[0] == nil {
			s.o.Log.Warn("a transaction has lost its marker, and is ended as the bucket shows", "topic", p.Topic.Name, "partition", p.Index,
				"producer", open.ID, "offset", open.TxnFirst, "commit", commit)
		}
	}
}

// hasContinued reports whether a producer has written since the loss. These records belong to its
// next transaction, whose coordinator sends a marker.
func (s *Service) hasContinued(p *replica.Partition, l *meta.RemoteList, open *engine.Producer) bool {
	if !open.Last || open.LastOffset < l.End() {
		return false
	}
	epoch, err := p.Log().EpochAt(open.LastOffset)
	t := s.image.Load().TopicByID(p.Topic.ID)
	if err != nil || t == nil || t.Partition(p.Index) == nil {
		return true
	}
	return !t.Copy.Copied(epoch) && epoch > l.EpochAt(l.End()-1) && epoch >= t.Partition(p.Index).LastUncleanEpoch
}

// outcomeOf looks an open transaction up in the index of a segment that has one of its batches.
// known is false until that index is in the cache.
func (s *Service) outcomeOf(p *replica.Partition, l *meta.RemoteList, open *engine.Producer) (commit, known bool) {
	first, at := l.At(0).Base, open.TxnFirst
	if at < first && open.Last {
		at = open.LastOffset
	}
	if at < first { // all its records were deleted
		return false, true
	}
	if at >= l.End() {
		return false, false
	}
	c := s.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	e, err := c.useLocked(p, l, l.At(l.Find(at)), nil, theIndex, s.o.Now())
	if err != nil {
		return false, false
	}
	for _, a := range e.index.Aborted {
		if a.ProducerID == open.ID && a.FirstOffset <= at && at <= a.LastOffset {
			return false, true
		}
	}
	return true, true
}
