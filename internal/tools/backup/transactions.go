package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/topicrecords"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire/record"
)

// A cut reads the end offsets of different partitions at different times. It may have the marker of a
// transaction in one partition, and only a part of its records in another one. So a restore takes the
// outcome from the copy of __transaction_state, which ends before all other partitions:
//
//   - A transaction with a decision to commit has all its records in the backup. The restore adds its
//     missing markers.
//   - Every other transaction is aborted. If it has a commit marker, the restore replaces that.
//
// With transaction.version 2 the producer epoch identifies the transaction of a marker. Producers of
// the older protocol keep their epoch. A cut is certain for them only if they commit nothing while it
// is taken, so Save repeats other cuts.

// epochPerTransaction is the transaction.version from which each transaction has its own epoch.
const epochPerTransaction = 2

// eachState calls each for the records in a batch of __transaction_state. v is nil for a tombstone.
func eachState(b record.Batch, each func(id string, v *topicrecords.TransactionLogValue)) error {
	if b.Control() {
		return nil
	}
	return b.Iterate(anyBatch, func(r record.Record) error {
		var key topicrecords.TransactionLogKey
		version, fields, err := topicrecords.CutInt16(r.Key)
		if err != nil || version != 0 {
			return err // the coordinator skips other types of keys, too
		}
		if _, err := key.Decode(version, fields); err != nil {
			return err
		}
		if r.Value == nil {
			each(key.TransactionalID, nil)
			return nil
		}
		v := new(topicrecords.TransactionLogValue)
		if version, fields, err = topicrecords.CutInt16(r.Value); err == nil {
			_, err = v.Decode(version, fields)
		}
		if err == nil {
			each(key.TransactionalID, v)
		}
		return err
	})
}

// findUndecided reads the decisions that were made while the last cut was taken.
func (s *saver) findUndecided(ctx context.Context) {
	var mu sync.Mutex
	ends := map[*replica]int64{}
	list := s.sorted(func(r *replica) bool { return r.holdsTransactions() && r.failure == nil })
	s.source.listOffsets(ctx, list, latest, func(r *replica, end int64, err error) {
		mu.Lock()
		defer mu.Unlock()
		r.failure, ends[r] = err, end
	})
	w := window{last: map[string]txn.State{}, undecided: map[string]bool{}}
	for r, end := range ends {
		if r.failure == nil {
			r.failure = s.source.scan(ctx, r, r.goal, end, func(b record.Batch) error { return eachState(b, w.add) })
		}
	}
	s.undecided, s.unordered = slices.Sorted(maps.Keys(w.undecided)), s.unordered || w.unordered()
}

// window finds the producers of the older protocol whose transactions a cut may divide. It gets the
// records that __transaction_state has received while the cut was taken.
type window struct {
	// last tells for a transactional id when its last commit was decided. PrepareCommit means during
	// the cut. CompleteCommit means before the cut, which has seen only the end of that commit.
	last map[string]txn.State
	// undecided has the ids for which a restore could commit a part of a transaction, or the wrong one.
	undecided map[string]bool

	first   string // the id and the partitions of the first decision to commit
	several bool   // another decision has another id or other partitions
	older   bool   // one of the decisions belongs to the older protocol
}

// unordered reports whether a restore may commit a transaction of the window without an earlier
// one. It commits that of the older protocol if the backup has its marker.
func (w *window) unordered() bool { return w.older && w.several }

func (w *window) add(id string, v *topicrecords.TransactionLogValue) {
	if v != nil && txn.State(v.State) == txn.PrepareCommit {
		decision := fmt.Sprintf("%q %v", id, v.Topics)
		w.first = cmp.Or(w.first, decision)
		w.several, w.older = w.several || decision != w.first, w.older || v.ClientVersion < epochPerTransaction
	}
	if v == nil || v.ClientVersion >= epochPerTransaction {
		return
	}
	last, seen := w.last[id]
	switch state := txn.State(v.State); {
	case state == txn.PrepareCommit:
		w.last[id] = state
		if len(v.Topics) > 1 || (len(v.Topics) == 1 && len(v.Topics[0].Partitions) > 1) {
			w.undecided[id] = true
		}
	case state == txn.CompleteCommit && !seen:
		w.last[id] = state
	// The restore would take the records of this transaction for those of the decided one.
	case state == txn.Ongoing && last == txn.CompleteCommit:
		w.undecided[id] = true
	}
}

// decisions has the outcomes of transactions, according to the copy of __transaction_state.
type decisions struct {
	epochs map[int64]int16  // the highest epoch by producer id
	owners map[string]int64 // the producer id by transactional id
	// committing has the decisions whose markers may be missing, by producer id.
	committing map[int64]*topicrecords.TransactionLogValue
}

func newDecisions() *decisions {
	return &decisions{map[int64]int16{}, map[string]int64{}, map[int64]*topicrecords.TransactionLogValue{}}
}

func (d *decisions) add(id string, v *topicrecords.TransactionLogValue) {
	if before, ok := d.owners[id]; ok {
		delete(d.committing, before)
	}
	if v == nil {
		delete(d.owners, id)
		return
	}
	d.owners[id], d.epochs[v.ProducerID] = v.ProducerID, max(d.epochs[v.ProducerID], v.ProducerEpoch)
	if v.PreviousProducerID >= 0 && v.PreviousProducerID != v.ProducerID {
		d.epochs[v.PreviousProducerID] = math.MaxInt16 // its epochs are used up
	}
	if txn.State(v.State) == txn.PrepareCommit {
		d.committing[v.ProducerID] = v
	}
}

// settle returns the batch to restore in place of b. That is an abort marker if b commits a
// transaction that was decided after the cut.
func (d *decisions) settle(p *partition, b record.Batch) record.Batch {
	if !b.Control() || b.BaseOffset() < p.Settled {
		return b
	}
	m, err := record.ParseControl(b)
	if epoch, known := d.epochs[m.ProducerID]; err != nil || !m.Commit || (known && m.ProducerEpoch <= epoch) {
		return b
	}
	m.Commit = false
	_, abort := record.AppendControl(nil, m)
	abort.Stamp(b.BaseOffset(), b.LeaderEpoch())
	return abort
}

// commits reports whether the open transaction of a producer in a partition is committed.
func (d *decisions) commits(open *engine.Producer) bool {
	v := d.committing[open.ID]
	if v != nil && v.ClientVersion >= epochPerTransaction {
		// An older transaction may be open in a copy that the last call could not continue.
		return open.Epoch == v.ProducerEpoch-1
	}
	return v != nil && open.Epoch == v.ProducerEpoch
}

// anyBatch lets a restore read every batch that the internal topics may have accepted.
var anyBatch = record.LimitsFor(math.MaxInt32)
