package engine

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// When a log opens, its leader epochs, producers and transactions come from their files or from the batches.

// loadState loads the epochs, the sums and the producers from their files. The arguments and the
// result are those of producerFiles.load.
func (o *opened) loadState(ls listing, end, through, snapshot int64) (from int64, err error) {
	if err := o.epochs.load(o.files, end); err != nil {
		return 0, err
	}
	o.sums.list = ls.sums
	return o.producerFiles.load(&o.producers, ls, end, through, snapshot), nil
}

// replaySegments updates epochs, producers and transactions with the batches between from and end.
// It blocks.
func (rc *recovery) replaySegments(o *opened, from, end int64) error {
	next := from
	for i, s := range o.list.segments {
		if from >= end || s.Base() >= end || i+1 < len(o.list.segments) && o.list.segments[i+1].Base() <= from {
			continue
		}
		err := s.Scan(max(from, s.Base()), func(b record.Batch, position int64) error {
			if b.BaseOffset() < from || b.BaseOffset() >= end {
				return nil
			}
			if b.BaseOffset() < next { // no checksum covers the base offset
				return &segment.CorruptError{Path: rc.files.path(offsetName(s.Base(), logSuffix)), Position: position,
					Err: fmt.Errorf("a batch begins at offset %d, but the one before it ends at %d", b.BaseOffset(), next)}
			}
			next = b.NextOffset()
			o.replay(b)
			return rc.interrupt(int64(b.Size()))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// replay updates the state with a batch of the log itself.
func (o *opened) replay(b record.Batch) {
	o.epochs.noteBatch(b.LeaderEpoch(), b.BaseOffset())
	if b.ProducerID() < 0 {
		return
	}
	o.producerFiles.noteProducer(b.BaseOffset())
	if done, ended := o.producers.Apply(b); ended && done.Aborted {
		o.rebuilt = append(o.rebuilt, done)
	}
}

// checkState completes the state after a replay that began at from, when all segments are open. It
// adds the aborted transactions to the indexes of their segments, and checks the epochs.
func (o *opened) checkState(logStart, from int64, cached bool) error {
	for i, s := range o.list.segments {
		next := o.list.nextBase(i)
		if next <= from && i+1 < len(o.list.segments) && !o.list.txns[i].isCut {
			continue // the last index and that of a cut segment may have entries of removed records
		}
		t, rebuilt, err := o.readTxn(i)
		if err != nil {
			return err
		}
		hadCutEntries := searchAborted(t.All(), s.NextOffset()) < len(t.All())
		t.TruncateTo(from)
		for _, done := range o.rebuilt {
			if done.LastOffset >= s.Base() && done.LastOffset < next {
				t.Append(abortedEntry(done))
			}
		}
		// The replay has covered the offsets from from on. The entries before it come from the file.
		below := min(from, next)
		sum := o.list.txns[i].knownSum(s.Base(), below)
		if sum.to > next {
			sum = abortSums{sum}.of(s.Base(), next)
		}
		o.list.txns[i] = txnIndex{unchecked: true, sum: sum, checkTo: below}.withFile(t, rebuilt)
		if err := o.saveRebuilt(i); err != nil {
			return err
		}
		// The entries of cut records must not return after a power cut. A start that finds a newer
		// producers file does not replay their offsets, and readers would drop committed records.
		if hadCutEntries {
			if err := unlessFull(t.Flush(true)); err != nil {
				return err
			}
		}
	}
	o.rebuilt = nil
	o.aborts++ // the indexes may differ from their files now
	return o.epochs.check(o.files, &o.list.view, logStart, from, cached)
}

// openClean opens a log after a clean stop. It checks only the end of the last segment. With exact,
// the record in the table must match, too.
func (rc *recovery) openClean(exact bool) (*opened, error) {
	ls, err := rc.files.list()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, doubt("the folder is gone")
	}
	if err != nil {
		return nil, err
	}
	n := len(ls.bases)
	if n == 0 {
		return nil, doubt("no segment")
	}
	r := rc.slot.recordCopy()
	if exact && ls.bases[n-1] != r.activeBase {
		return nil, doubt("the last segment is %d, not %d", ls.bases[n-1], r.activeBase)
	}
	o := newOpened(rc.files, rc.slot, &rc.mu.Mutex)
	if err := o.addSealed(ls, n-1); err != nil {
		return nil, err
	}
	s, err := segment.Open(rc.files.path(""), ls.bases[n-1], rc.files.segmentOptions())
	if err != nil {
		return nil, doubt("%v", err)
	}
	end := s.NextOffset()
	o.list.add(s, ls.txnIndex(s.Base(), end))
	if exact && (end != r.written || s.Size() != r.activeSize) {
		o.abandon()
		return nil, doubt("the last segment ends at offset %d, position %d, not %d, %d", end, s.Size(), r.written, r.activeSize)
	}
	through := int64(-1)
	if exact {
		through = r.through
	}
	from, err := o.loadState(ls, end, through, r.snapshot)
	if err == nil {
		err = rc.replaySegments(o, from, end)
	}
	if err == nil {
		err = o.checkState(rc.offsets.logStart.Load(), from, true)
	}
	if err != nil {
		o.abandon()
		return nil, err
	}
	if !exact {
		rc.offsets.setDurable(end) // Kafka's marker of a clean stop guarantees this
	}
	return o, nil
}
