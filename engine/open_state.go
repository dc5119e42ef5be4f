package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// When a log opens, its leader epochs, producers and transactions come from their files or from the batches.

// loadState loads the epochs and the producers from their files, as far as they are not newer than
// end. It returns the offset from which batches must be replayed to get the state at end. If
// through >= 0, the table says that the file snapshot has the state of the producers at through.
func (l *Log) loadState(o *opened, ls listing, end, through, snapshot int64) (from int64, err error) {
	o.snapshots, o.sidecars, o.sums.list = ls.snapshots, ls.sidecars, ls.sums
	if b, err := readFile(l.files.dir.fs, l.files.path(epochsName)); err == nil {
		if o.epochs, err = logstate.ParseEpochs(b); err == nil && len(b) > 0 && b[len(b)-1] != '\n' {
			o.epochs, err = logstate.Epochs{}, errors.New("the last line has no end, so its offset may be cut short")
		}
		if err != nil {
			l.files.logWarn("leader epochs rebuilt", "err", err)
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	if o.epochs.TruncateEnd(end + 1) { // the last epoch may begin at the end of an emptied log
		o.epochsDirty = true
	}
	// After a power cut the record may be older than a deletion of segments. The batches behind through
	// are then gone, and only a newer file knows their producers.
	isNewer := func(offset int64) bool { return offset >= ls.bases[0] && offset <= end }
	if through < ls.bases[0] && (slices.ContainsFunc(ls.sidecars, isNewer) || slices.ContainsFunc(ls.snapshots, isNewer)) {
		through = -1
	}
	from, ok := l.loadNamed(o, end, through, snapshot)
	if !ok {
		from = l.loadNewest(&o.producers, ls, end, ls.bases[0])
		switch {
		case slices.Contains(ls.sidecars, from):
			o.snapshotAt = from
		case o.producers.Len() > 0:
			o.snapshotAt = noSnapshot // the producers come from Kafka's file
		}
	}
	return from, nil
}

// replaySegments updates epochs, producers and transactions with the batches between from and end.
// It blocks.
func (l *Log) replaySegments(o *opened, from, end int64) error {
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
				return &segment.CorruptError{Path: l.files.path(offsetName(s.Base(), logSuffix)), Position: position,
					Err: fmt.Errorf("a batch begins at offset %d, but the one before it ends at %d", b.BaseOffset(), next)}
			}
			next = b.NextOffset()
			o.replay(b)
			return l.interruptRecovery(int64(b.Size()))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// replay updates the state with a batch of the log itself.
func (o *opened) replay(b record.Batch) {
	if b.LeaderEpoch() > o.epochs.Latest() && o.epochs.Assign(b.LeaderEpoch(), b.BaseOffset()) {
		o.epochsDirty = true
	}
	if b.ProducerID() < 0 {
		return
	}
	o.noteProducer(b.BaseOffset())
	if done, ended := o.producers.Apply(b); ended && done.Aborted {
		o.rebuilt = append(o.rebuilt, done)
	}
}

// checkState completes the state after a replay that began at from, when all segments are open. It
// adds the aborted transactions to the indexes of their segments. It also compares the epochs with
// two batches: the last one before the replay, whose epoch comes from the checkpoint, and the last
// one of the log. After a power failure the checkpoint may be damaged, so the batches on both sides
// of each epoch's start are compared, too.
func (l *Log) checkState(o *opened, from int64, cached bool) error {
	for i, s := range o.list.segments {
		next := o.list.nextBase(i)
		if next <= from && i+1 < len(o.list.segments) && !o.list.txns[i].isCut {
			continue // the last index and that of a cut segment may have entries of removed records
		}
		t, rebuilt, err := l.readTxn(o, i)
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
		if err := l.saveRebuilt(o, i); err != nil {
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
	looks := []int64{from, o.list.active().NextOffset()}
	if !cached {
		for _, start := range o.epochs.Starts() {
			looks = append(looks, start, start+1)
		}
	}
	var corrupt *segment.CorruptError
	for i, offset := range looks {
		first := max(o.list.segments[0].Base(), l.offsets.logStart.Load())
		if offset <= first || offset > o.list.active().NextOffset() {
			continue
		}
		h, err := o.list.headerAt(offset - 1)
		if errors.Is(err, errNoBatch) && i == 1 {
			return l.rebuildEpochs(o) // the log ends with a gap, so no batch confirms the checkpoint
		}
		if isGap := errors.Is(err, errNoBatch) || err == nil && h.BaseOffset() >= offset; isGap && !o.epochFitsBeforeGap(first, offset-1) {
			return l.rebuildEpochs(o)
		}
		if errors.Is(err, errNoBatch) || i >= 2 && errors.As(err, &corrupt) {
			continue // only reads of the damaged part fail
		}
		if err != nil {
			return err
		}
		// The checkpoint may lack epochs at its end, because it is older than the log, and at its
		// start, if LogStart has moved back.
		if h.LeaderEpoch() >= 0 && (o.epochs.At(max(offset-1, h.BaseOffset())) != h.LeaderEpoch() || o.epochs.At(first) < 0 && o.list.hasEpoch(first)) {
			l.files.logWarn("leader epochs rebuilt", "offset", offset-1,
				"leaderEpoch", h.LeaderEpoch(), "checkpoint", o.epochs.String())
			return l.rebuildEpochs(o)
		}
	}
	return nil
}

// epochFitsBeforeGap reports whether the last batch between first and the missing offset gap has
// the epoch that o.epochs names. It finds that batch by bisection. A batch that cannot be read
// fits.
func (o *opened) epochFitsBeforeGap(first, gap int64) bool {
	fits := true
	for low, high := first, gap; low < high; {
		middle := low + (high-low)/2
		h, err := o.list.headerAt(middle)
		if err != nil || h.BaseOffset() > gap {
			high = middle
			continue
		}
		low, fits = h.NextOffset(), h.LeaderEpoch() < 0 || o.epochs.At(h.LastOffset()) == h.LeaderEpoch()
	}
	return fits
}

// hasEpoch reports whether the batch at offset has a leader epoch. Entries of formats 0 and 1 have
// none.
func (v *view) hasEpoch(offset int64) bool {
	h, err := v.headerAt(offset)
	return err != nil || h.LeaderEpoch() >= 0
}

// rebuildEpochs finds the start of each leader epoch by bisection. Epochs never decrease, so this
// reads only a few dozen headers.
func (l *Log) rebuildEpochs(o *opened) error {
	first, end := o.list.segments[0].Base(), o.list.active().NextOffset()
	o.epochs, o.epochsDirty = logstate.Epochs{}, true
	if first >= end {
		return nil
	}
	newest := int32(math.MaxInt32)
	if h, err := o.list.headerAt(end - 1); err == nil {
		newest = h.LeaderEpoch()
	} else if !errors.Is(err, errNoBatch) {
		return err
	}
	for at := first; at < end; {
		h, err := o.list.headerAt(at)
		if errors.Is(err, errNoBatch) {
			return nil
		}
		if err != nil {
			return err
		}
		epoch := h.LeaderEpoch()
		o.epochs.Assign(epoch, max(at, h.BaseOffset()))
		if epoch >= newest {
			return nil
		}
		low, high := at, end // the epoch at low is still the same, and the one at high is not
		for high-low > 1 {
			middle := low + (high-low)/2
			h, err := o.list.headerAt(middle)
			switch {
			case errors.Is(err, errNoBatch) || err == nil && h.LeaderEpoch() > epoch:
				high = middle
			case err != nil:
				return err
			default:
				low = middle
			}
		}
		at = high
	}
	return nil
}
