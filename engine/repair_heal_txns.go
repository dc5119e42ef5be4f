package engine

import (
	"slices"

	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/filler"
	"github.com/millrace/millrace/wire/record"
)

// A healing must leave each transaction with one marker that has its true outcome, because copies
// of the log get only the batches. It is refused if a marker would stay lost, or if the records
// would contradict an abort that consumers may have seen.

var errMarkerLost = unfit("the outcome of a transaction is lost")

// commitsLostTxn reports whether a batch is a loss marker that commits a transaction. Only its
// offset is a guess, so the original records do not contradict it.
func commitsLostTxn(b record.Batch) bool {
	if !b.MarksLoss() {
		return false
	}
	m, err := record.ParseControl(b)
	return err == nil && m.Commit
}

// hasCommitFrom reports whether a loss marker from an offset on commits the transaction of a
// producer.
func (h *Healing) hasCommitFrom(producer, offset int64) bool {
	return slices.ContainsFunc(h.kept, func(b record.Batch) bool {
		return b.ProducerID() == producer && b.BaseOffset() >= offset && commitsLostTxn(b)
	})
}

// takeMarker adds a commit marker of the copy if this log has a filler at its offset. The copy's
// records may displace the marker that this log has for the same transaction. If this log has none,
// the marker is worth a healing even without records.
func (h *Healing) takeMarker(b record.Batch) error {
	at := b.BaseOffset()
	isNew := !h.hasCommitFrom(b.ProducerID(), 0)
	if isNew && h.found < 0 {
		h.found = at
	}
	i := slices.IndexFunc(h.kept, func(k record.Batch) bool { return k.IsFiller() && k.BaseOffset() <= at && at < k.NextOffset() })
	if i < 0 && isNew {
		return h.checkAborts()
	} else if i < 0 {
		return nil
	}
	marker := slices.Clone(b)
	marker.Stamp(at, h.epochAt(at))
	parts := []record.Batch{filler.Clip(h.kept[i], batchcheck.Range{To: at}), marker, filler.Clip(h.kept[i], batchcheck.Range{From: at + 1, To: h.need.To})}
	h.kept = slices.Replace(h.kept, i, i+1, slices.DeleteFunc(parts, func(part record.Batch) bool { return part == nil })...)
	if !isNew {
		return nil
	}
	return h.prepare()
}

// append writes a batch, and follows the transactions.
func (h *Healing) append(b record.Batch, raw []byte) error {
	if b.Transactional() {
		h.hasTxns = true
		if err := h.findOpenBefore(); err != nil {
			return err
		}
	}
	if b.Control() {
		h.crosses = h.crosses || !h.open[b.ProducerID()] || h.openBefore[b.ProducerID()]
		delete(h.open, b.ProducerID())
		delete(h.needsMarker, b.ProducerID())
	} else if b.Transactional() {
		h.open[b.ProducerID()] = true
	}
	return h.to.append(b, raw, int64(h.l.files.config.Load().SegmentBytes))
}

// findOpenBefore fills openBefore, and adds the transactions that the markers of the loss commit to
// needsMarker. Later calls do nothing.
func (h *Healing) findOpenBefore() error {
	if h.openBefore != nil {
		return nil
	}
	h.l.work.Lock()
	defer h.l.work.Unlock()
	if h.l.mu.current() != h.o {
		return errChanged
	}
	producers, err := h.o.openProducersAt(h.old[0].BaseOffset())
	if err != nil {
		return err
	}
	h.openBefore = map[int64]bool{}
	for _, id := range producers {
		h.openBefore[id] = true
		if h.hasCommitFrom(id, 0) {
			h.needsMarker[id] = true
		}
	}
	return nil
}

// checkAborts returns an error unless the copy has each abort marker of the loss at the same
// offset. Consumers may have seen these markers.
func (h *Healing) checkAborts() error {
	if len(h.aborts) > 0 {
		return unfit("transactions were aborted when the loss was accepted")
	}
	return nil
}

// findMarkers returns an error if the marker of an open transaction may be among later lost
// records.
func (h *Healing) findMarkers() (err error) {
	meetsLoss := false
	for at, next := int64(-1), h.need.To; len(h.open) > 0 && !meetsLoss && next > at; {
		at = next
		next, err = DamageOf(h.l).walk(at, func(s batchcheck.Step) bool {
			h.l.files.noteUse()
			if s.Header.Known {
				meetsLoss = s.Batch.MarksLoss()
				if s.Batch.Control() && !meetsLoss {
					delete(h.open, s.Batch.ProducerID())
				}
			}
			return len(h.open) > 0 && !meetsLoss
		})
		if err != nil {
			return err
		}
	}
	if meetsLoss {
		return errMarkerLost
	}
	if h.l.Damaged() {
		return errChanged
	}
	return nil
}
