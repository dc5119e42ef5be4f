package engine

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/filler"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/wire/record"
)

// LostTransactions returns the transactions whose markers may be among the records that Losses
// returns. FillLosses aborts them. It reads the segment before each loss, and blocks.
func (l *Log) LostTransactions() (list []AbortedTxn, err error) {
	l.work.Lock()
	defer l.work.Unlock()
	o, err := l.openExisting()
	if o == nil {
		return nil, err
	}
	for _, r := range o.lostRanges() {
		found, err := o.undecidedBy(r)
		if err != nil {
			return nil, err
		}
		for _, u := range found {
			if !slices.Contains(list, u.AbortedTxn) {
				list = append(list, u.AbortedTxn)
			}
		}
	}
	return list, nil
}

// undecidedBy returns the transactions that are open behind the last batch before the end of a lost
// range. The caller holds work.
func (o *opened) undecidedBy(lost batchcheck.Range) ([]undecidedTxn, error) {
	c := txnCheck{o: o, checker: new(txnChecker), segments: o.list.segments, at: o.list.findOrFirst(lost.To - 1), takesOutdated: true}
	_, err := c.replay(lost.To)
	return slices.DeleteFunc(c.found.undecided, func(u undecidedTxn) bool { return u.damage.To != lost.To }), err
}

// openProducersAt returns the producers whose transactions are open at an offset. The caller holds
// work.
func (o *opened) openProducersAt(offset int64) (producers []int64, err error) {
	c := txnCheck{o: o, checker: new(txnChecker), segments: o.list.segments, at: o.list.findOrFirst(offset)}
	if _, err := c.replay(offset); err != nil || c.isDamaged() {
		return nil, cmp.Or(err, errChanged)
	}
	for _, t := range c.checker.replayed.Open {
		producers = append(producers, t.ProducerID)
	}
	return producers, nil
}

// writeAbortMarker durably writes a segment with the abort marker for a transaction whose outcome is
// lost. An entry in the transaction index would not be enough, because a consumer drops all records
// of that producer until it reads a marker. The files of the log are closed.
func (o *opened) writeAbortMarker(u undecidedTxn, offset int64, epochs *logstate.Epochs) error {
	pf := o.files
	pf.logWarn("aborting a transaction whose outcome is lost", "producerId", u.ProducerID, "offset", u.FirstOffset)
	// A last stable offset that is too low only makes readers look at further entries.
	entry := index.Aborted{ProducerID: u.ProducerID, FirstOffset: u.FirstOffset, LastOffset: offset}
	if err := writeFile(pf.dir.fs, pf.path(offsetName(offset, txnIndexSuffix)), entry.Append(nil)); err != nil {
		return err
	}
	_, b := record.AppendLossMarker(nil, record.Marker{ProducerID: u.ProducerID, ProducerEpoch: u.producerEpoch,
		CoordinatorEpoch: u.coordinatorEpoch, Timestamp: u.lastTimestamp})
	b.Stamp(offset, max(epochs.At(offset), 0))
	return filler.WriteSegment(pf.dir.fs, pf.path(""), b)
}
