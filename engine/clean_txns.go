package engine

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/wire/record"
)

// cleanedTxns follows the transactions of a log while it is cleaned from start to end. It removes
// the records of aborted transactions. A marker is removed when no batch of its transaction is
// left, which is one cleaning later.
type cleanedTxns struct {
	pending []index.Aborted         // aborted transactions that begin further on, by first offset
	aborted map[int64]*cleanedAbort // aborted transactions in progress, by producer
	// committed holds the producers with a transactional batch that was not aborted, since their
	// last marker.
	committed map[int64]bool
	// keep is called for each aborted transaction of which a batch was found. It may be nil.
	keep func(a index.Aborted)
}

// cleanedAbort is an aborted transaction. met means that one of its batches was found.
type cleanedAbort struct {
	index.Aborted
	met bool
}

func newCleanedTxns(keep func(index.Aborted)) *cleanedTxns {
	return &cleanedTxns{aborted: map[int64]*cleanedAbort{}, committed: map[int64]bool{}, keep: keep}
}

// add adds the aborted transactions that overlap the next segment. It ignores those that it knows
// already.
func (t *cleanedTxns) add(list []index.Aborted) {
	if len(list) == 0 {
		return
	}
	t.pending = append(t.pending, list...)
	slices.SortFunc(t.pending, func(a, b index.Aborted) int {
		return cmp.Or(cmp.Compare(a.FirstOffset, b.FirstOffset), cmp.Compare(a.LastOffset, b.LastOffset))
	})
	t.pending = slices.Compact(t.pending)
}

// read processes the next batch and reports whether it may be removed.
func (t *cleanedTxns) read(b record.Batch) (discard bool) {
	for len(t.pending) > 0 && t.pending[0].FirstOffset <= b.LastOffset() {
		a := t.pending[0]
		t.pending = t.pending[1:]
		switch is := t.aborted[a.ProducerID]; {
		case a.LastOffset < b.BaseOffset():
		case is == nil || is.LastOffset < a.FirstOffset:
			t.aborted[a.ProducerID] = &cleanedAbort{Aborted: a}
		case is.LastOffset < a.LastOffset:
			// The marker of an accepted loss lies inside this transaction, which goes on behind it.
			a.FirstOffset = is.LastOffset + 1
			t.add([]index.Aborted{a})
		}
	}
	switch {
	case b.Control():
		return t.marker(b)
	case !b.Transactional():
		return false
	}
	if a := t.aborted[b.ProducerID()]; a != nil && a.LastOffset >= b.BaseOffset() {
		a.met = true
		return true
	}
	// There was no marker. The transaction ends where the index says so.
	delete(t.aborted, b.ProducerID())
	t.committed[b.ProducerID()] = true
	return false
}

// marker processes a control batch and reports whether it may be removed.
func (t *cleanedTxns) marker(b record.Batch) (discard bool) {
	if b.Count() == 0 {
		return true // its marker was removed already
	}
	m, err := record.ParseControl(b)
	switch {
	case err != nil:
		return false // another kind of control batch
	case m.Commit:
		met := t.committed[b.ProducerID()]
		delete(t.committed, b.ProducerID())
		return !met
	}
	a := t.aborted[b.ProducerID()]
	if a != nil && a.LastOffset > b.LastOffset() {
		return false // it marks an accepted loss, and the transaction goes on behind it
	}
	delete(t.aborted, b.ProducerID())
	if a == nil || !a.met {
		return true
	}
	if t.keep != nil {
		t.keep(a.Aborted)
	}
	return false
}

// abortedOf returns the aborted transactions that overlap the range from from to to, exclusive. The
// indexes from the segment that contains from on must be in memory.
func (sl *segmentList) abortedOf(from, to int64) (list []index.Aborted) {
	for _, t := range sl.txns[sl.findOrFirst(from):] {
		if t.Txn == nil {
			continue
		}
		for _, a := range t.All() {
			if a.LastOffset >= from && a.FirstOffset < to {
				list = append(list, a)
			}
			if a.LastStable >= to {
				return list
			}
		}
	}
	return list
}
