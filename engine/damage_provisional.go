package engine

import (
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/damagelist"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// provisionalState describes the state that a log has derived while some of its batches were damaged
// or missing. Such a batch may have been a transaction marker, or the last batch of a producer. The
// log stays online, because it may have the only good copy of its other records, but
//   - it refuses committed reads of the transactions that were open where the damage begins,
//   - it refuses the producers whose last batch may be among the damaged ones, and
//   - it stores nothing that would let a later start skip those batches.
//
// When a repair, retention or an operator has removed the damage, the log is opened again, which
// derives the state from the good batches. Log.mu guards the fields.
type provisionalState struct {
	skipped   []batchcheck.Range // the damage that replays have passed over
	undecided []undecidedTxn
	// corrupt is the part of skipped that has bytes. Behind a wrong length it may hold intact
	// batches, which a read finds through the offset index, but whose transactions no replay has
	// seen.
	corrupt []batchcheck.Range
	// producersBelow is the end of the last damage in the replay of the producers; 0: there was none.
	// It does not change once the log is open.
	producersBelow int64
}

// undecidedTxn is a transaction whose marker may lie in a damaged range.
type undecidedTxn struct {
	AbortedTxn
	producerEpoch    int16
	coordinatorEpoch int32
	lastTimestamp    int64
	damage           batchcheck.Range
}

var (
	errUndecided       = errors.New("the outcome of a transaction is unknown")
	errUnknownSequence = errors.New("the last batch of the producer may be damaged")
	errSkipped         = errors.New("a batch is invalid or out of place")
)

// noteUndecided adds the open transactions that began before the end of a damaged range.
func (ps *provisionalState) noteUndecided(pf *partitionFiles, r batchcheck.Range, producers *logstate.Producers) {
	pf.dir.damage.hadUndecided.Store(true)
	for _, t := range producers.Open {
		if t.FirstOffset >= r.To {
			break
		}
		p := producers.Find(t.ProducerID)
		ps.undecided = append(ps.undecided, undecidedTxn{AbortedTxn(t), p.Epoch, max(0, p.CoordinatorEpoch), p.LastTimestamp, r})
	}
}

// skipInProducers notes that the replay of the log's own producers has passed over damage.
func (o *opened) skipInProducers(r batchcheck.Range) {
	o.provisional.skipped = append(o.provisional.skipped, r)
	o.provisional.producersBelow = max(o.provisional.producersBelow, r.To)
	o.producerFiles.isProvisional = true
}

// hasProvisionalIndex reports whether the transaction index of the segment that ends at next comes from
// provisional producers. It then lacks the transactions whose records are all damaged.
func (o *opened) hasProvisionalIndex(next int64) bool {
	return o.producerFiles.isProvisional && next > o.replayedFrom
}

// lostRanges returns the missing ranges of a log. Each of them ends where a segment begins.
func (o *opened) lostRanges() (list []batchcheck.Range) {
	for _, r := range o.files.damage() {
		if r.Kind == damagelist.Missing && r.To > o.list.segments[0].Base() {
			list = append(list, r.Range)
		}
	}
	return o.appendSkippedEnds(list)
}

// distrustLostRanges runs when a log that is being opened knows its missing ranges. They may have
// had transaction markers, so the transaction indexes of their segments are checked again. So is a
// later index with a transaction that the replay has followed across such a range.
func (o *opened) distrustLostRanges() {
	for _, r := range o.lostRanges() {
		isReplayed := r.To > o.replayedFrom || (r.To == o.replayedFrom && o.producerFiles.beganEmpty)
		if isReplayed {
			o.skipInProducers(r)
			o.provisional.noteUndecided(o.files, r, &o.producers)
		}
		spansRange := func(a index.Aborted) bool { return a.FirstOffset < r.To }
		for i := o.list.findOrFirst(r.From); i < len(o.list.segments); i++ {
			base, t := o.list.segments[i].Base(), o.list.txns[i]
			if (base < r.To && i+1 < len(o.list.segments)) || (isReplayed && slices.ContainsFunc(t.entries(), spansRange)) {
				o.list.txns[i] = t.distrusted(base, o.list.nextBase(i))
			}
		}
	}
}

// entriesOfSkippedMarkers returns the entries of an index whose markers a replay has skipped. They
// stay in the file, because millrace log repair restores the markers from them.
func (ps *provisionalState) entriesOfSkippedMarkers(entries []index.Aborted) (kept []index.Aborted) {
	for _, u := range ps.undecided {
		for _, a := range entries[searchAborted(entries, u.damage.From):searchAborted(entries, u.damage.To)] {
			if (AbortedTxn{a.ProducerID, a.FirstOffset}) == u.AbortedTxn {
				kept = append(kept, a)
			}
		}
	}
	return kept
}

// checkDecided returns an error if a range of offsets may have records of an undecided transaction.
func (ps *provisionalState) checkDecided(pf *partitionFiles, from, to int64) error {
	for _, u := range ps.undecided {
		if u.FirstOffset < to && from < u.damage.To {
			return u.err(pf)
		}
	}
	for _, r := range ps.corrupt {
		if r.From <= from && from < r.To { // a read that begins earlier ends at the damage
			return pf.damageError(r)
		}
	}
	return nil
}

func (ps *provisionalState) noteCorrupt(r damagelist.Range) {
	if r.Kind == damagelist.Changed {
		ps.corrupt = append(ps.corrupt, r.Range)
	}
}

func (u undecidedTxn) err(pf *partitionFiles) error {
	return &segment.CorruptError{Path: pf.path(""), Err: fmt.Errorf("%w: producer %d began it at offset %d, and %w: %s",
		errUndecided, u.ProducerID, u.FirstOffset, errDamagedRange, u.damage)}
}

// checkSequenceKnown returns the result for a batch that is no known duplicate, and for which the
// provisional producers have given the verdict err. The producer retries after the repair. A log
// without other replicas cannot wait for one. The caller holds Log.mu.
func (o *opened) checkSequenceKnown(b record.Batch, err error) error {
	if o.files.config.Load().Alone {
		return err
	}
	if p := o.producers.Find(b.ProducerID()); p != nil && err == nil {
		if last, ok := p.Last(); ok && last.LastOffset >= o.provisional.producersBelow {
			return nil
		}
	}
	return &segment.CorruptError{Path: o.files.path(""), Err: errUnknownSequence}
}

// ReadCommitted is Log.Read for a reader of committed records. It returns the bound that it has used,
// which the caller passes to Log.AbortedIn. That is lastStable, unless damage has left the outcome of
// a transaction unknown. The error is a *segment.CorruptError if such a transaction stops the reader
// at its offset. For a healthy log it adds one atomic load.
func (d Damage) ReadCommitted(offset, lastStable int64, maxBytes int, minOne, block bool) (s vfs.Slice, bound int64, err error) {
	if bound, err = d.decidedBound(offset, lastStable); err != nil || offset >= bound {
		return s, bound, err
	}
	s, err = d.l.Read(offset, bound, maxBytes, minOne, block)
	if err == nil && s.Length == 0 && minOne { // only a gap lies before the bound
		_, err = d.decidedBound(bound, lastStable)
	}
	return s, bound, err
}

func (d Damage) decidedBound(offset, lastStable int64) (int64, error) {
	l := d.l
	if !l.files.dir.damage.hadUndecided.Load() {
		return lastStable, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	o, bound := l.mu.o, lastStable
	if o == nil {
		return bound, nil
	}
	for _, u := range o.provisional.undecided {
		seemsOpen := slices.Contains(o.producers.Open, logstate.OpenTxn(u.AbortedTxn))
		if offset < u.FirstOffset {
			bound = min(bound, u.FirstOffset)
		} else if offset < u.damage.To || seemsOpen {
			if u.damage.To <= l.LogStart() { // damage among deleted records may not count otherwise
				l.files.suspectAt(l.LogStart(), errUndecided)
			}
			return 0, u.err(&l.files)
		}
	}
	return bound, nil
}

// refreshProvisional opens a log again if the damage that its state has skipped is gone. The caller
// holds work.
func (l *Log) refreshProvisional() error {
	o := l.mu.current()
	if o == nil || len(o.provisional.skipped) == 0 { // the list changes only under work
		return nil
	}
	for _, r := range o.provisional.skipped {
		isDamaged := slices.ContainsFunc(l.files.damage(), func(x damagelist.Range) bool { return x.Overlaps(r) })
		if r.To > o.list.segments[0].Base() && (isDamaged || l.files.isLost(r)) {
			return nil
		}
	}
	return l.reopen(func() error { return nil })
}
