package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/storage/damagelist"
	"github.com/millrace/millrace/internal/storage/journal"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

var errGone = errors.New("synced records are missing")

// errNoSegment means that an empty log has no segment, and that the disk has no room for one.
var errNoSegment = errors.New("no room for the first segment")

// recovery reads the files of a closed log and returns its open state, which Log.install then
// publishes. openClean is the way after a clean stop, and recover the one after a crash. The
// caller holds Log.work while it uses a recovery.
type recovery struct {
	files   *partitionFiles
	offsets *logOffsets
	slot    *tableSlot
	mu      *logState
	redo    *redo // batches in the journal; nil: none
	wasOpen bool  // the log has been open since its directory was opened

	create     func() (*opened, error)        // makes the first segment
	lowerMarks func(offset, mark int64) error // see Log.lowerMarks
}

func (l *Log) newRecovery() *recovery {
	return &recovery{&l.files, &l.offsets, &l.slot, &l.mu, l.redo, l.wasOpen, l.create, l.lowerMarks}
}

// recoverAbove verifies the batches above the mark, truncates the log behind the last valid one,
// and updates epochs, producers and transactions. If the log ends below the mark, synced records
// are missing. That is damage: it is reported, and nothing is cut. With trustCache the mark may be
// the written one.
func (rc *recovery) recoverAbove(trustCache bool) (_ *opened, err error) {
	ls, err := rc.files.list()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err := rc.redo.addSegments(rc.files, &ls); err != nil {
		return nil, err
	}
	r := rc.slot.recordCopy()
	mark := rc.offsets.syncedTo.Load()
	through := int64(-1)
	durable := rc.files.config.Load().Durable
	// The page cache still has everything below the written mark, and the kernel will write it to
	// the disk.
	cached, written := false, int64(0)
	if rc.slot.isTrusted(rc.files.dir.how) {
		through = min(r.Through, r.Written)
		if cached = r.Boot != 0 && r.Boot == rc.files.dir.boot && !rc.files.dir.tailLost; cached && !durable {
			written = r.Written
		}
	}
	cached = cached && trustCache && !rc.files.elsewhere.Load()
	least := mark // the log is damaged if it ends earlier
	if cached || rc.wasOpen || !rc.files.config.Load().Alone {
		least = max(mark, written)
	}
	if cached {
		mark = least
	}
	if len(ls.bases) == 0 {
		// If all records were deleted, the name of the last, empty segment need not be durable.
		// After a power cut the manifest may be newer than the slot. It must be checked before
		// create, which removes the producer files and so would spoil a restore of the segments.
		m, _, err := rc.files.readManifest()
		if err != nil {
			return nil, err
		}
		mark = max(least, m.End())
		if end := rc.redo.end(); end > m.Start { // the journal continues a segment that was on the disk
			mark = max(mark, end)
		}
		if mark > rc.offsets.logStart.Load() {
			return nil, &segment.CorruptError{Path: rc.files.path(""), Err: fmt.Errorf("%w: no segment, synced up to offset %d", errGone, mark)}
		}
		rc.reportLostEnd(written, rc.offsets.logEnd.Load())
		o, err := rc.create()
		if isFull(err) && rc.redo == nil {
			err = errNoSegment
		}
		return o, err
	}
	o := newOpened(rc.files, rc.slot, &rc.mu.Mutex)
	// A sealed segment that was not flushed may still have space that was allocated ahead.
	// Therefore all segments that end at or above syncedTo are opened here, even if none of their
	// batches must be verified.
	i := len(ls.bases) - 1
	for i > 0 && ls.bases[i] >= rc.offsets.syncedTo.Load() {
		i--
	}
	if i+1 < len(ls.bases) && ls.bases[i+1] <= rc.offsets.syncedTo.Load() && rc.files.isPlaceholder(ls.bases[i]) {
		i++ // it has nothing to recover, and the open reports its offsets as damage
	}
	if err := o.addSealed(ls, i); err != nil {
		return nil, err
	}
	from, err := o.loadState(ls, max(mark, ls.bases[0]), through, r.Snapshot)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			o.abandon()
		}
	}()
	// epochs that began above the mark are learnt from the batches again
	if o.epochs.TruncateEnd(max(mark, ls.bases[0])) {
		o.epochs.dirty = true
	}
	rec, err := rc.recoverSegments(o, ls, i, mark, from, cached)
	if err == nil && o.list.active().NextOffset() < least {
		err = &segment.CorruptError{Path: rc.files.path(offsetName(o.list.active().Base(), logSuffix)), Position: rec.Position,
			Err: fmt.Errorf("%w: the log ends at offset %d, synced up to %d", errGone, o.list.active().NextOffset(), least)}
	}
	if err == nil && from < mark { // recoverSegments has read only the headers below the mark
		err = rc.replaySegments(o, from, o.list.active().NextOffset())
	}
	if err == nil {
		err = o.checkState(rc.offsets.logStart.Load(), from, cached)
	}
	if err != nil {
		return nil, err
	}
	end := o.list.active().NextOffset()
	rc.reportLostEnd(written, end)
	dropped, err := rc.dropProducerFilesAbove(o, end)
	if err != nil {
		return nil, err
	}
	o.changed = true
	o.names = 1
	o.rootDirty = true
	// Without a state of the producers in the table, a truncation may have ended early. The removal
	// of the old files may not be durable then, and they could return beside new records.
	cutShort := r.Through < 0
	// The new slot takes the place of the old recovery point, so its mark must not be lower.
	if durable || rc.redo != nil || (!rc.slot.isTrusted(rc.files.dir.how) && rc.files.dir.oldRecoveryPoints[rc.files.dirName] > 0) {
		if err := rc.syncRecovered(o, dropped || cutShort || ls.bases[len(ls.bases)-1] >= rc.offsets.syncedTo.Load()); err != nil {
			return nil, err
		}
	} else if cutShort {
		if err := rc.files.syncDir(); err != nil {
			return nil, rc.files.dir.fail(err)
		}
	}
	level := slog.LevelDebug
	// Thousands of logs may have nothing to recover, so their messages are only for debugging.
	if rec.Scanned > 0 || rec.Cut > 0 {
		level = slog.LevelInfo
	}
	rc.files.log(level, "log recovered", "from", mark, "logEnd", end, "replayedFrom", from, "scannedBytes", rec.Scanned, "cutBytes", rec.Cut)
	return o, nil
}

// dropProducerFilesAbove durably deletes the producer files of records that a crash has lost, and
// reports whether there were any. They would count again when the log has grown.
func (rc *recovery) dropProducerFilesAbove(o *opened, end int64) (bool, error) {
	rc.slot.mu.Lock()
	dropped, err := o.producerFiles.dropOutside(0, end)
	rc.slot.mu.Unlock()
	if err == nil && dropped { // the files must not return when the log has grown again
		err = rc.files.syncDir()
	}
	return dropped, err
}

// syncRecovered makes the recovered records durable before a reader can take them for acknowledged.
// names means that file names in the partition directory may not be durable. That includes deleted
// producer files: if one returned, it would contain producers of records that were cut.
func (rc *recovery) syncRecovered(o *opened, names bool) error {
	for _, s := range o.list.unsynced() {
		if _, err := s.Flush(); err != nil {
			return rc.files.dir.failUnlessFull(err)
		}
	}
	for i := range o.list.txns {
		t := &o.list.txns[i]
		if t.Txn == nil {
			continue
		}
		err := t.Flush(true)
		if t.inMemory = isFull(err); err != nil && !t.inMemory {
			return rc.files.dir.fail(err)
		}
	}
	if !rc.slot.isTrusted(rc.files.dir.how) { // until the new slot is synced, only this file names the topic
		if err := rc.files.syncFile(partitionName); err != nil {
			return rc.files.dir.failUnlessFull(err)
		}
		names = true
	}
	if names {
		if err := errors.Join(rc.files.syncDir(), rc.files.dir.syncNames()); err != nil {
			return rc.files.dir.fail(err)
		}
	}
	o.list.unflushed = nil
	o.namesSynced = o.names
	o.rootDirty = false
	rc.mu.Lock()
	rc.offsets.setDurable(o.list.active().NextOffset())
	rc.mu.Unlock()
	return nil
}

// recoverSegments verifies the segments from index i on. The log ends with the first one that does
// not reach the start of the next.
func (rc *recovery) recoverSegments(o *opened, ls listing, i int, mark, from int64, cached bool) (total segment.Recovered, err error) {
	gaps, cleanedTo, err := rc.slot.expectsOffsetGaps(rc.files)
	if err != nil {
		return total, err
	}
	// A segment normally begins where the previous one has ended. Compaction may leave a segment
	// that ends earlier, but only in the part that is known to be durable. For a log of Kafka, or a
	// partition directory that was put into this log directory, that part is unknown, and the log
	// may have been compacted. Then each segment may end early.
	whole := max(mark, cleanedTo)
	unmarked := !rc.slot.isTrusted(rc.files.dir.how)
	if rc.files.dir.how == stopKafka || rc.files.dir.how == stopUnknown {
		whole = math.MaxInt64
	} else if unmarked && !rc.files.dir.tailLost {
		whole, gaps = math.MaxInt64, true
		rc.slot.setOffsetGaps()
	} else if unmarked {
		whole = max(whole, rc.files.dir.oldRecoveryPoints[rc.files.dirName])
	}
	tail := rc.slot.recordCopy().Tail()
	// A failed attempt to open the log as a clean one may have rebuilt the index without checking the
	// order of the batches.
	wasClean := rc.slot.recordCopy().Clean
	redo := journal.Reader{Dir: rc.redo.journalDir(rc.files)}
	defer redo.Close()
	verifiedEpoch := int32(record.NoLeaderEpoch) // an entry of format 0 or 1 does not lower it
	for ; i < len(ls.bases); i++ {
		base, next := ls.bases[i], int64(math.MaxInt64)
		if i+1 < len(ls.bases) {
			next = ls.bases[i+1]
		}
		verified := min(max(mark, base), next)
		isDeleted := next <= min(mark, rc.offsets.logStart.Load()) // the files behind it may have been removed by hand
		ro := segment.RecoverOptions{
			From:     verified,
			Durable:  rc.offsets.syncedTo.Load(),
			MinEpoch: max(o.lowestEpoch(mark <= base), verifiedEpoch),
			// Without the table and the checkpoint of the cleaner, only the batches show that a topic
			// was compacted once. Compaction leaves the last segment alone.
			Holes:          gaps || isDeleted || (unmarked && i+1 < len(ls.bases)),
			NoGapAtFrom:    !unmarked && i+1 == len(ls.bases) && mark > rc.offsets.logStart.Load(),
			Contiguous:     tail.Known && !unmarked,
			ContiguousFrom: max(tail.From, verified),
			Replay:         min(max(from, base), verified),
			DistrustIndex:  !cached || wasClean,
			CutWithoutCopy: true,
			// In fsync mode recovered records count as durable. The previous process may have died
			// after a failed sync, before it could note that.
			Rewrite: rc.files.dir.tailLost || rc.files.config.Load().Durable,
		}
		if rc.redo != nil {
			redo.Spans = rc.redo.Spans
			ro.Redo = segmentRedo{&redo, next}
		}
		expected := ro.Replay
		s, rec, err := segment.Recover(rc.files.path(""), base, rc.files.segmentOptions(), ro, func(b record.Batch, position int64) error {
			// No checksum covers the base offset. The batches behind a wrong one must not be cut.
			if b.NextOffset() > next {
				return &segment.CorruptError{Path: rc.files.path(offsetName(base, logSuffix)), Position: position,
					Err: fmt.Errorf("a batch of the segment ends at offset %d, but the next one begins at %d", b.NextOffset(), next)}
			}
			if !gaps && b.Magic() == 2 && b.BaseOffset() > expected {
				gaps = true
				rc.slot.setOffsetGaps()
			}
			if expected = b.NextOffset(); expected > verified {
				verifiedEpoch = max(verifiedEpoch, b.LeaderEpoch())
				o.epochs.noteBatch(b.LeaderEpoch(), b.BaseOffset())
			}
			if from >= mark && b.BaseOffset() >= from {
				o.replay(b)
			}
			return rc.interrupt(int64(b.Size()))
		})
		if err != nil {
			return total, err
		}
		total.Scanned += rec.Scanned
		total.Cut += rec.Cut
		total.Position = rec.Position
		o.list.add(s, ls.txnIndex(base, s.NextOffset()))
		if rec.EpochFell { // a raised epoch must not let the shortened log win an election
			if err := rc.files.markLostEndDurably(rc.slot.recordCopy().HighWatermark); err != nil {
				return total, err
			}
		}
		if i+1 == len(ls.bases) {
			break
		}
		if rec.Cut > 0 || (s.NextOffset() < next && !isDeleted && (!gaps || next > whole)) {
			return total, rc.dropSegments(o, ls.bases[i+1:], mark)
		}
		o.list.txns[len(o.list.txns)-1] = ls.txnIndex(base, next)
		o.list.seal()
	}
	return total, nil
}

// lowestEpoch returns the lowest leader epoch that a verified batch of the next segment may have. The
// checkpoint alone cannot decide that. After a power cut it may be from before a truncation, and name
// an epoch above that of the present batches. So the batch before the verified ones lowers the limit.
// That batch is in an earlier segment if the whole segment is verified; else segment.Recover finds
// it.
func (o *opened) lowestEpoch(wholeSegment bool) int32 {
	if !wholeSegment {
		return o.epochs.Latest()
	}
	if len(o.list.segments) > 0 {
		if h, err := o.list.headerAt(o.list.active().NextOffset() - 1); err == nil {
			return min(o.epochs.Latest(), h.LeaderEpoch())
		}
	}
	return record.NoLeaderEpoch
}

// dropSegments renames the segments after an incomplete one. Unsynced records before them were
// lost, so none of their records was acknowledged as durable. The log files stay for the user until
// the topic is deleted. Kafka ignores their new names.
func (rc *recovery) dropSegments(o *opened, bases []int64, mark int64) error {
	if bases[0] < mark {
		return &segment.CorruptError{Path: rc.files.path(offsetName(o.list.active().Base(), logSuffix)), Position: o.list.active().Size(),
			Err: fmt.Errorf("%w: the segment ends at offset %d, synced up to %d", errGone, o.list.active().NextOffset(), mark)}
	}
	rc.files.logWarn("renamed the segments after an incomplete one", "baseOffsets", slices.Clone(bases))
	for _, base := range bases {
		if err := rc.files.putAside(base); err != nil {
			return err
		}
		for _, suffix := range []string{indexSuffix, timeIndexSuffix, txnIndexSuffix} {
			_ = rc.files.unlink(offsetName(base, suffix)) // an index without its log is ignored
		}
	}
	// The segments must not return when the log has grown over their offsets.
	if err := rc.files.syncDir(); err != nil {
		return rc.files.dir.fail(err)
	}
	return nil
}

// putAside renames the log file of a segment. It never replaces an existing file.
func (pf *partitionFiles) putAside(base int64) error {
	name := pf.path(offsetName(base, logSuffix))
	for n := 1; ; n++ {
		aside := name + ".torn"
		if n > 1 {
			aside = fmt.Sprintf("%s.%d.torn", name, n)
		}
		if _, err := pf.dir.fs.Stat(aside); errors.Is(err, fs.ErrNotExist) {
			return pf.dir.fs.Rename(name, aside)
		} else if err != nil {
			return err
		}
	}
}

// openClean opens a log after a clean stop. It checks only the end of the last segment. With exact,
// the record in the table must match, too.
func (rc *recovery) openClean(exact bool) (*opened, error) {
	ls, err := rc.files.list()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, doubt("the partition directory is gone")
	}
	if err != nil {
		return nil, err
	}
	n := len(ls.bases)
	if n == 0 {
		return nil, doubt("no segment")
	}
	r := rc.slot.recordCopy()
	if exact && ls.bases[n-1] != r.ActiveBase {
		return nil, doubt("the last segment is %d, not %d", ls.bases[n-1], r.ActiveBase)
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
	if exact && (end != r.Written || s.Size() != r.ActiveSize) {
		o.abandon()
		return nil, doubt("the last segment ends at offset %d, position %d, not %d, %d", end, s.Size(), r.Written, r.ActiveSize)
	}
	through := int64(-1)
	if exact {
		through = r.Through
	}
	from, err := o.loadState(ls, end, through, r.Snapshot)
	if err == nil {
		err = rc.replaySegments(o, from, end)
	}
	if err == nil {
		err = o.checkState(rc.offsets.logStart.Load(), from, true)
	}
	if err == nil {
		// A power cut may have lost all that followed the clean stop, except the files of a roll.
		_, err = rc.dropProducerFilesAbove(o, end)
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

// replaySegments updates producers and transactions with the batches between from and end. Damage
// among them makes that state provisional. It blocks.
func (rc *recovery) replaySegments(o *opened, from, end int64) error {
	scan := verifiedScan{files: rc.files, from: from, to: end, logStart: rc.offsets.logStart.Load()}
	scan.onDeletedGap = o.passDeletedGap
	scan.onBatch = func(b record.Batch) error {
		o.replay(b)
		return rc.interrupt(int64(b.Size()))
	}
	scan.onDamage = func(r damagelist.Range) {
		rc.files.noteSkipped(r)
		o.skipInProducers(r.Range)
		o.provisional.noteCorrupt(r)
		o.provisional.noteUndecided(rc.files, r.Range, &o.producers)
	}
	for i := range o.list.segments {
		if err := scan.run(&o.list.view, i); err != nil {
			return err
		}
	}
	return nil
}
