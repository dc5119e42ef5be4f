package engine

import (
	"errors"
	"io/fs"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/damagelist"
	"github.com/millrace/millrace/internal/storage/manifest"
	"github.com/millrace/millrace/segment"
)

// TruncateTo cuts the log at offset, or at the base offset of the batch that contains it, unless
// that is a filler. No append may run at the same time. The segment that is cut is copied into a
// new file, because published bytes never change and readers may hold slices of the old file. It
// blocks.
func (l *Log) TruncateTo(offset int64) error {
	if err := l.splitFiller(offset); err != nil {
		return err
	}
	l.work.Lock()
	defer l.work.Unlock()
	if err := l.open(false); err != nil {
		return err
	}
	l.flushing.Lock()
	defer l.flushing.Unlock()
	o := l.mu.current()
	if o == nil || offset >= l.offsets.logEnd.Load() {
		return nil
	}
	offset = max(offset, o.list.segments[0].Base())
	asked := offset
	if offset < l.offsets.logEnd.Load() && offset > o.list.segments[0].Base() {
		h, err := o.list.headerAt(offset)
		switch {
		case err == nil:
			offset = min(offset, h.BaseOffset())
		case !errors.Is(err, errNoBatch):
			return l.files.fail(err)
		}
	}
	if err := DamageOf(l).checkBeforeCut(&o.list.view, offset, asked); err != nil {
		return l.files.fail(err)
	}
	mark, err := o.list.markBeforeCut(offset)
	if err != nil {
		return l.files.fail(err)
	}
	defer l.endCut(o)
	if err := l.lowerMarks(offset, mark); err != nil {
		return err
	}
	if err := l.compaction.lowerCompactedTo(&l.files, offset); err != nil {
		return err
	}
	l.view.Store(nil) // readers wait, because their job to open the log waits for work
	if err := l.truncate(o, offset, mark); err != nil {
		return l.invalidate(o, err)
	}
	if mark == offset && !l.hasOffsetGaps.Load() {
		return nil
	}
	return l.updateManifest(l.mu.current(), func(m *manifest.Manifest) { m.EndPendingAt(offset) })
}

// checkBeforeCut verifies the batches that decide where a log ends after a truncation: the one before
// offset, and the one that has lowered the asked offset. Missing records there are an error, too,
// because only a later segment shows that they are missing.
func (d Damage) checkBeforeCut(v *view, offset, asked int64) error {
	checked := []int64{offset - 1}
	if offset < asked {
		checked = append(checked, asked)
	}
	for _, last := range checked {
		i := v.find(last)
		if i < 0 {
			continue
		}
		if r := (batchcheck.Range{From: last, To: last + 1}); d.l.files.isMissing(r) {
			return d.l.files.damageError(r)
		}
		if err := v.segments[i].CheckAt(last, true, readableEpochs(d)); err != nil {
			return err
		}
	}
	return nil
}

// endCut lets the table follow an open log again after lowerMarks.
func (l *Log) endCut(o *opened) {
	l.mu.Lock()
	defer l.mu.Unlock()
	o.isCut = false
	l.files.dir.outdateCheckpoints() // the checkpoints replace the marks if the table is lost
}

// markBeforeCut returns an offset that the files reach at each step of a truncation. If a gap
// precedes the cut, they end earlier until a new segment begins there.
func (v *view) markBeforeCut(offset int64) (int64, error) {
	if offset == v.segments[0].Base() {
		return offset, nil
	}
	h, err := v.headerAt(offset - 1)
	if errors.Is(err, errNoBatch) || (err == nil && h.BaseOffset() >= offset) {
		return v.segments[v.find(offset-1)].Base(), nil
	}
	return offset, err
}

// lowerMarks durably lowers the marks in the table to mark, before anything is cut at offset.
// Otherwise a start after a crash would report the cut records as missing. The journal forgets the
// log before that. The caller holds work, and flushing unless the files are closed.
func (l *Log) lowerMarks(offset, mark int64) error {
	if err := l.leaveJournal(); err != nil {
		return err
	}
	if l.redo != nil {
		l.redo.Spans = nil
	}
	l.slot.mu.Lock()
	defer l.slot.mu.Unlock()
	if err := l.files.dir.lowerCleaned(l.files.dirName, offset); err != nil {
		return l.files.dir.failUnlessFull(err)
	}
	if err := l.files.lowerManifest(offset, mark, l.hasOffsetGaps.Load()); err != nil {
		return err
	}
	r := &l.slot.record
	if tail := r.Tail(); tail.Known { // compaction may have left gaps below the old mark
		r.SetTail(max(tail.From, r.Durable))
	}
	r.Durable, r.Written = min(r.Durable, mark), min(r.Written, mark)
	r.Through, r.Snapshot = -1, -1 // a start must look for the newest usable file
	r.LogStart = min(r.LogStart, offset)
	r.HighWatermark = l.files.storableHighWatermark(min(r.HighWatermark, offset), mark)
	r.Clean = false
	l.slot.notedEnd = -1
	l.mu.Lock()
	if o := l.mu.o; o != nil {
		o.isCut = true
	}
	l.offsets.syncedTo.Store(min(l.offsets.syncedTo.Load(), mark))
	l.offsets.flushedTo.Store(min(l.offsets.flushedTo.Load(), offset))
	l.mu.Unlock()
	if err := l.slot.write(l.files.dir.table); err != nil {
		return l.files.dir.failUnlessFull(err)
	}
	return l.files.dir.syncTable()
}

// truncate does the work of TruncateTo. The caller holds work and flushing.
func (l *Log) truncate(o *opened, offset, mark int64) error {
	keep := len(o.list.segments)
	for (keep > 1 && o.list.segments[keep-1].Base() >= offset) || (keep == 1 && o.list.segments[0].Base() > offset) {
		keep--
	}
	for i := len(o.list.segments) - 1; i >= keep; i-- {
		if err := l.files.discardSegment(o.list.segments[i]); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	kept := slices.Clone(o.list.segments[:keep])
	l.mu.Lock()
	txns := slices.Clone(o.list.txns[:keep])
	l.mu.Unlock()
	for i := range txns {
		txns[i].reach, txns[i].wantReach = 0, false // transactions may be open again
		if txns[i].isProvisional || o.hasProvisionalIndex(o.list.nextBase(i)) {
			txns[i] = txns[i].distrusted(kept[i].Base(), min(o.list.nextBase(i), offset))
		}
	}
	last := kept[keep-1]
	var cut *segment.Segment // the last segment, if it was cut and another one follows
	var err error
	if last.NextOffset() > offset || last.Base() == offset { // an empty segment before a gap is active again
		if last, err = last.TruncateTo(offset); err == nil {
			kept[keep-1] = last
			if last.NextOffset() < offset {
				// Compaction has removed the offsets before the cut. Only the base offset of a new
				// segment can tell the end of the log.
				last.Seal()
				cut, txns[keep-1].isCut = last, true
			}
		}
	}
	if err == nil && last.Sealed() {
		var s *segment.Segment
		if s, err = segment.Create(l.files.path(""), offset, l.files.segmentOptions()); err == nil {
			kept, txns = append(kept, s), append(txns, txnIndex{})
		}
	}
	if err != nil {
		return err
	}

	l.slot.mu.Lock()
	_, err = o.producerFiles.dropOutside(0, offset)
	err = errors.Join(err, o.sums.dropAbove(o.files, offset))
	ls := listing{txns: map[int64]bool{}, snapshots: o.producerFiles.snapshots, sidecars: o.producerFiles.sidecars, sums: o.sums.list}
	l.slot.mu.Unlock()
	if err == nil {
		// The old segments and producer files must not return among the records that are appended
		// from now on. A power cut may keep these records although they were never synced.
		err = l.files.syncDir()
	}
	if err != nil {
		return err
	}
	l.files.forgetDamage(offset, math.MaxInt64, damagelist.Missing)
	n := newOpened(&l.files, &l.slot, &l.mu.Mutex)
	n.list = segmentList{view: view{kept}, txns: txns}
	ls.bases = n.list.bases()
	l.mu.Lock()
	o.producers.Uncount() // readers still use the old producers until the new ones are ready
	epochs := o.epochs.Clone()
	l.mu.Unlock()
	from, err := n.loadState(ls, offset, -1, -1)
	n.epochs.Epochs, n.epochs.matchedSum = epochs, true // their file may be older
	// The following batches may have an earlier epoch than those that were cut.
	n.epochs.TruncateEnd(offset)
	if err == nil {
		err = l.newRecovery().replaySegments(n, from, offset)
	}
	if err == nil {
		err = n.checkState(l.offsets.logStart.Load(), from, true)
	}
	if err == nil {
		n.distrustLostRanges()
		n.checkEpochsOfMissing()
		l.begun = o.roller.copyBegun()
		err = n.roller.findAge(n.list.active(), l.begun)
	}
	if err != nil {
		return err
	}
	l.mu.Lock()
	n.changed = true
	n.names = 1
	n.epochs.dirty = true
	n.rootDirty = o.rootDirty
	n.roller.spare, n.sums.changed = o.roller.spare, true
	for _, s := range o.list.unflushed {
		if slices.Contains(kept, s) {
			n.list.unflushed = append(n.list.unflushed, s)
		}
	}
	if cut != nil {
		n.list.unflushed = append(n.list.unflushed, cut)
	}
	l.mu.o = n
	l.offsets.logEnd.Store(offset)
	l.offsets.logStart.Store(min(l.offsets.logStart.Load(), offset))
	l.offsets.syncedTo.Store(min(l.offsets.syncedTo.Load(), offset))
	l.offsets.flushedTo.Store(min(l.offsets.flushedTo.Load(), offset))
	// n.journal stays unknown, so a sync of the log's own files makes the next records durable.
	l.offsets.highWatermark.Store(min(l.offsets.highWatermark.Load(), offset))
	l.offsets.unstable.Store(n.producers.Unstable(l.offsets.highWatermark.Load()))
	l.view.Store(n.list.newView())
	l.mu.Unlock()
	l.measured.Store(nil)
	if mark < offset {
		return l.markGapDurable()
	}
	return unlessFull(l.note(noteForce)) // the marks were lowered before
}

// markGapDurable durably raises the mark to the end of a log that was cut inside a gap. Above the
// mark, recovery takes a segment that ends early for incomplete, and drops the later ones with
// their synced records. The caller holds flushing.
func (l *Log) markGapDurable() error {
	err := l.flush()
	if err == nil {
		if err = l.note(noteForce); isFull(err) {
			err = l.noteDurableMark()
		}
	}
	if isFull(err) { // without the mark, a power cut would lose the records that are appended next
		return l.files.dir.fail(err)
	}
	if err != nil {
		return err
	}
	return l.files.dir.syncTable()
}

// noteDurableMark raises only the marks in the table, for a disk that has no room for the small
// files of a note. A recovery rebuilds those files from the batches.
func (l *Log) noteDurableMark() error {
	l.slot.mu.Lock()
	defer l.slot.mu.Unlock()
	r := &l.slot.record
	r.Durable = l.offsets.syncedTo.Load()
	r.Written = max(r.Written, r.Durable)
	if err := l.files.dir.withReserve(func() error { return l.slot.write(l.files.dir.table) }); err != nil {
		return l.files.fail(err)
	}
	return nil
}
