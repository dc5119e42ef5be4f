package engine

import (
	"cmp"
	"errors"
	"io/fs"

	"github.com/millrace/millrace/internal/base/deadline"
	"github.com/millrace/millrace/wire"
)

// Retain deletes the oldest segments, as far as the settings of the topic or LogStart allow. It
// deletes no segment that reaches above the high watermark. It blocks.
func (l *Log) Retain(now, highWatermark int64) (deleted int, err error) {
	return l.retain(now, highWatermark, l.files.config.Load(), false)
}

// retain is Retain with the limits of c. hasCopy means that the records stay part of the log in
// another place, so their producers must stay, too.
func (l *Log) retain(now, highWatermark int64, c *Config, hasCopy bool) (deleted int, err error) {
	l.work.Lock()
	defer l.work.Unlock()
	if err := l.checkFiles(); err != nil {
		return 0, err
	}
	if l.nothingToRetain(now, c, hasCopy) {
		return 0, l.files.offline()
	}
	o, err := l.openExisting()
	if o == nil {
		return 0, err
	}
	end := l.offsets.logEnd.Load()
	n, err := l.countDeletable(o, now, highWatermark, c, hasCopy)
	if err != nil {
		return 0, l.files.readFailed(err)
	}
	l.slot.startMoved.Store(n+1 < len(o.list.segments) && o.list.nextBase(n) <= l.offsets.logStart.Load())
	deleteFirst := func(n int) (deleted int, err error) {
		if hasCopy && n > 0 {
			if n, err = o.keepProducers(n, l.offsets.logStart.Load()); err != nil {
				return 0, err
			}
		}
		if n > 0 && !hasCopy && !o.hasProducersFile(o.list.segments[n].Base()) {
			// A crash has interrupted the roll, and a recovery may be unable to use a later file.
			// The deletion continues after a failure, because it must be able to free a full disk.
			_, _ = o.keepProducers(n, l.offsets.logStart.Load())
		}
		return n, l.deleteSegments(o, n, now)
	}
	defer func() { err = cmp.Or(err, l.refreshProvisional()) }()
	if n < len(o.list.segments) {
		return deleteFirst(n)
	}
	// Even the active segment has expired. A new one replaces it first, because it keeps the end of
	// the log.
	l.mu.Lock()
	if l.offsets.logEnd.Load() != end {
		l.mu.Unlock()
		return deleteFirst(n - 1) // an append came in between
	}
	o.roller.rolling = true
	l.mu.Unlock()
	r, err := l.roll()
	if errors.Is(err, ErrDiskFull) && n == 1 && l.files.dir.releaseReserve(reserveForMetadata) {
		l.mu.Lock()
		o.roller.rolling = l.offsets.logEnd.Load() == end
		l.mu.Unlock()
		if r, err = l.roll(); r == nil && err == nil {
			return 0, nil // an append came in between
		}
	}
	if errors.Is(err, ErrDiskFull) {
		// The deletion of the others makes room for a new segment.
		return deleteFirst(n - 1)
	}
	if err != nil {
		return 0, err
	}
	// With the files of the roll, keepProducers need not read the segments.
	_ = l.saveAfterRollIfCurrent(r) // afterRoll repeats it, and reports an error
	n, err = deleteFirst(n)
	l.afterRoll(r)
	return n, err
}

// hasProducersFile reports whether our file or Kafka's snapshot has the producers at offset.
func (o *opened) hasProducersFile(offset int64) bool {
	o.slot.mu.Lock()
	defer o.slot.mu.Unlock()
	return hasOffset(o.producerFiles.sidecars, offset) || hasOffset(o.producerFiles.snapshots, offset)
}

// nothingToRetain decides for closed logs whether retention has work, without opening them. The
// caller holds work.
func (l *Log) nothingToRetain(now int64, c *Config, hasCopy bool) bool {
	switch l.mu.currentPhase() {
	case phaseNone, phaseGone, phaseUnknown:
		return true
	case phaseOpen:
		return false
	}
	r := l.slot.recordCopy()
	if l.slot.startMoved.Load() {
		return false
	}
	if c.KeepAll {
		return true
	}
	// An earlier version did not store the age of a segment whose records have no timestamps.
	wall := l.files.dir.retentionTime(now)
	age := wall - r.Oldest
	ageUnknown := r.Oldest < 0 || (hasCopy && age < 0 && wall != 0)
	expired := c.RetentionMs >= 0 && (age > c.RetentionMs || ageUnknown) && r.Size > 0
	return !expired && (c.RetentionBytes < 0 || r.Size <= c.RetentionBytes)
}

// countDeletable returns the number of oldest segments that may be deleted, by Kafka's rules.
func (l *Log) countDeletable(o *opened, now, highWatermark int64, c *Config, hasCopy bool) (n int, err error) {
	wall := l.files.dir.wall(now)
	now = l.files.dir.retentionTime(now) // it is compared with timestamps
	total := o.list.size()
	for i, s := range o.list.segments {
		last := i == len(o.list.segments)-1
		next := o.list.nextBase(i)
		if next > highWatermark || (last && s.Size() == 0) {
			break
		}
		over := !last && next <= l.offsets.logStart.Load()
		if !over && !c.KeepAll && c.RetentionBytes >= 0 {
			over = total-s.Size() >= c.RetentionBytes
		}
		if !over && !c.KeepAll && c.RetentionMs >= 0 && now != 0 {
			timestamp, err := l.retentionTimestamp(&o.list.view, i, wall, hasCopy)
			if err != nil {
				return 0, err
			}
			over = timestamp >= 0 && now-timestamp > c.RetentionMs
		}
		if !over {
			break
		}
		total -= s.Size()
		n++
	}
	return n, nil
}

// retentionTimestamp returns the time from which retention counts for the segment with index i. With
// hasCopy, a segment with a timestamp in the future has the age of its last write.
func (l *Log) retentionTimestamp(v *view, i int, wall int64, hasCopy bool) (int64, error) {
	missing := l.missingRanges()
	s := missing.ageOf(v, i)
	timestamp, err := s.LargestTimestamp()
	if err != nil {
		return 0, err
	}
	if timestamp <= wall {
		return missing.timestampOf(v, i)
	}
	if !hasCopy {
		l.files.warnOfFuture(s.Base(), timestamp, wall)
		return timestamp, nil
	}
	written, err := s.Written()
	return written.UnixMilli(), err
}

// futureWarned is the shortest interval in ms between two warnings of a log about timestamps in the
// future.
const futureWarned = 24 * 60 * 60 * 1000

// warnOfFuture logs that retention by time keeps this segment and all later ones for longer than
// the settings say. The caller holds work.
func (pf *partitionFiles) warnOfFuture(base, timestamp, now int64) {
	d := pf.dir
	d.mu.Lock()
	at, warned := d.mu.warnedAt[pf]
	if warned = warned && at <= now && now-at < futureWarned; !warned {
		if d.mu.warnedAt == nil {
			d.mu.warnedAt = map[*partitionFiles]int64{}
		}
		d.mu.warnedAt[pf] = now
	}
	d.mu.Unlock()
	if warned {
		return
	}
	pf.logWarn("a segment has timestamps in the future: retention by time keeps it, and what follows it, until they have passed",
		"baseOffset", base, "aheadMs", timestamp-now)
}

// deleteSegments removes the first n segments from the log. First it moves LogStart durably. Then
// it renames the files, so that a start ignores them, and later they are deleted. Slices of them
// stay valid. The caller holds work.
func (l *Log) deleteSegments(o *opened, n int, now int64) error {
	if n == 0 {
		return nil
	}
	if err := l.decideStart(o, o.list.nextBase(n-1)); err != nil {
		return err
	}
	l.flushing.Lock()
	defer l.flushing.Unlock()
	// The deletion is not durable at once. After a power failure the files may be there again, and
	// then the marks must still be right.
	if l.offsets.syncedTo.Load() < o.list.nextBase(n-1) {
		if err := l.flush(); err != nil && !errors.Is(err, ErrDiskFull) {
			return err // deletions must work on a full disk
		}
	}
	// A recovery drops all segments after an incomplete one. So a segment that could not be synced
	// must not stay. The first flush of the next segment syncs the partition directory, and so the
	// deletion.
	unsynced := l.offsets.syncedTo.Load() < o.list.nextBase(n-1)
	l.mu.Lock()
	gone := o.list.drop(n)
	start := o.list.segments[0].Base()
	l.offsets.logStart.Store(max(l.offsets.logStart.Load(), start))
	o.epochs.dropBelow(l.offsets.logStart.Load())
	l.view.Store(o.list.newView())
	l.mu.Unlock()
	l.measured.Store(nil)
	unnoted := l.noteStart()
	if unnoted != nil && !errors.Is(unnoted, ErrDiskFull) {
		return unnoted
	}
	at := deadline.After(now, l.files.config.Load().FileDeleteDelayMs)
	for _, s := range gone {
		err := s.Retire(deletedSuffix)
		if isFull(err) { // a longer name may need another block of the partition directory
			if err = s.Delete(); err == nil {
				continue
			}
		}
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			err = s.Close(false)
		}
		if err != nil && unsynced {
			return l.files.dir.fail(err)
		} else if err != nil {
			return l.files.fail(err)
		}
		l.files.dir.deleteLater(trash{at: at, name: l.files.dirName + "/" + offsetName(s.Base(), logSuffix) + deletedSuffix, unlink: s.Delete})
	}
	l.slot.mu.Lock()
	_, _ = o.producerFiles.dropOutside(start, l.offsets.logEnd.Load()) // files below the start of the log are not used
	l.slot.mu.Unlock()
	// A full disk may have refused both the manifest and the table, and a start would then report the
	// deleted records as missing. The deletion may have made room.
	if unnoted != nil {
		if err := l.noteStart(); err != nil && !errors.Is(err, ErrDiskFull) {
			return err
		}
	}
	l.files.logInfo("segments deleted", "count", n, "logStart", l.offsets.logStart.Load())
	return nil
}

// DeleteBefore durably moves LogStart up to offset, and deletes the segments that lie wholly below
// it. The other records below it can no longer be read. It blocks.
func (l *Log) DeleteBefore(offset int64) error {
	l.work.Lock()
	defer l.work.Unlock()
	_, removed := l.files.removedDir()
	if err := l.open(removed); err != nil {
		return err
	}
	l.mu.Lock()
	if offset > l.offsets.logEnd.Load() {
		l.mu.Unlock()
		return wire.OffsetOutOfRange
	}
	o := l.mu.o
	if o == nil {
		l.mu.Unlock()
		return nil // there is no partition directory, so there are no records
	}
	l.mu.Unlock()
	if offset > l.offsets.logStart.Load() {
		// Nothing reports missing records below the start, so a recovery must not depend on those
		// segments. A healing or a crash may have left the next one without its producer file.
		if n := o.list.find(offset); n > 0 && !o.hasProducersFile(o.list.segments[n].Base()) {
			_, _ = o.keepProducers(n, offset) // the deletion must be able to free a full disk
		}
		if err := l.decideStart(o, offset); err != nil {
			return err
		}
	}
	l.mu.Lock()
	if offset > l.offsets.logStart.Load() {
		l.offsets.logStart.Store(offset)
		l.slot.startMoved.Store(true)
		o.epochs.dropBelow(offset)
	} // Otherwise retention has moved LogStart further, but that may not be durable yet.
	l.mu.Unlock()
	if err := l.noteStart(); err != nil {
		return err
	}
	if err := l.files.dir.syncTable(); err != nil {
		return err
	}
	l.files.dir.outdateCheckpoints()
	return l.deleteBelowStart()
}

// deleteBelowStart durably deletes the segments that lie wholly below LogStart, without waiting for
// Retain. Nothing reports damage in them, but a replay or a compaction would still read them, and a
// transaction whose marker is missing there would stay open. The caller holds work.
func (l *Log) deleteBelowStart() error {
	o := l.mu.current()
	if o == nil {
		return nil
	}
	if n := o.list.findOrFirst(l.LogStart()); n > 0 {
		if err := l.deleteSegments(o, n, l.files.dir.now.Load()); err != nil {
			return err
		}
		if err := l.files.syncDir(); err != nil {
			return unlessFull(l.files.syncFailed(err))
		}
	}
	return l.refreshProvisional()
}
