package engine

import (
	"cmp"
	"errors"
	"io/fs"
	"math"
	"slices"
	"syscall"

	"github.com/millrace/millrace/internal/base/deadline"
)

// tick does the work of an open log that depends on time. idle reports whether it requested to
// close the log.
func (l *Log) tick(now int64, mayClose bool) (idle bool) {
	l.flushIfDue(now)
	if err := l.note(noteTick); err != nil {
		return false // note has handled the error
	}
	l.mu.Lock()
	o := l.mu.o
	sumsDue := o != nil && o.sums.isDueLocked(o.list.active())
	if o != nil {
		o.producers.SetClock(now)
		o.producers.Trim()
		o.list.active().Tick(now)
		l.expireProducersLocked(o, now)
		if now-o.sealedIdleAt >= l.files.dir.o.IdleAfter {
			o.sealedIdleAt = now
			o.closeSealedLocked()
		}
	}
	l.mu.Unlock()
	if sumsDue {
		l.tickSums(o)
	}
	if l.files.used.Load() {
		l.files.used.Store(false)
		l.lastUsed.Store(now)
	} else if mayClose && o != nil && now-l.lastUsed.Load() >= l.files.dir.o.IdleAfter {
		_ = l.request(jobIdle)
		return true
	}
	return false
}

// Idle closes the files of the log, in the same way as a clean stop, if the log was not used in the
// last idleAfter ms before now. Dir.Tick requests this in the background. It blocks.
func (l *Log) Idle(now, idleAfter int64) {
	l.work.Lock()
	defer l.work.Unlock()
	if idleAfter > 0 && (l.files.used.Load() || now-l.lastUsed.Load() < idleAfter) {
		return
	}
	l.mu.Lock()
	waiting := l.mu.o != nil && (!l.mu.o.producers.Settled(l.offsets.highWatermark.Load()) || len(l.mu.o.provisional.undecided) > 0)
	l.mu.Unlock()
	if waiting && idleAfter > 0 {
		// The end of a transaction is not below the high watermark yet, or is damaged, and a closed
		// log does not keep that state.
		return
	}
	if err := l.closeFiles(closeClean); err != nil && !errors.Is(err, ErrOffline) {
		l.files.logError("closing an idle log failed", "err", err)
	}
}

// closing tells how the files of a log are closed.
type closing int

const (
	closeAway closing = iota // leave the files as a crash would
	// closeClean flushes, trims and writes everything, so that the next open scans nothing.
	closeClean
	// closeLater is the same as closeClean, but the result is durable only after a sync of the
	// whole file system, and finish completes it.
	closeLater
)

// shut closes the log because the directory closes.
func (l *Log) shut(how closing) error {
	l.work.Lock()
	defer l.work.Unlock()
	if how == closeLater && l.files.elsewhere.Load() {
		how = closeClean // the sync of the log directory's volume does not include the other volume
	}
	return l.closeFiles(how)
}

// takeOpen removes the state of the open files, and returns it. Later appends and reads request to
// open the log, and that job waits for work. The caller holds work. takeOpen locks flushing, and
// the caller unlocks it.
func (l *Log) takeOpen(next phase) *opened {
	l.flushing.Lock()
	defer l.slot.awaitNote()
	l.mu.Lock()
	defer l.mu.Unlock()
	o := l.mu.o
	l.mu.o = nil
	if o != nil {
		l.begun = o.roller.copyBegun()
		if o.changed && o.producers.Len() > 0 {
			kept := l.mu.txnsLocked()
			kept.recent = append(kept.recent, recentAppends{o.appendsFrom, l.files.dir.now.Load()})
		}
		l.mu.closedEpochs = &closedEpochs{Epochs: o.epochs.Clone(), verified: true}
		l.compaction.noteFillers(slices.ContainsFunc(o.list.segments, recordsLoss))
		l.files.low.Store(false) // Tick checks the volume again when the log is open
		// LastStable computes this lazily, and cannot do so without the open log. Otherwise readers
		// of committed records would wait for a transaction that has ended.
		l.offsets.unstable.Store(o.producers.Unstable(math.MaxInt64))
	}
	if o != nil || next == phaseGone {
		l.mu.phase = next
	}
	if next != phaseClosed { // the partition directory is deleted or put aside
		l.files.share.Load().Forget()
	}
	l.view.Store(nil)
	return o
}

// closeFiles closes the files if they are open. The caller holds work.
func (l *Log) closeFiles(how closing) error {
	if how != closeAway && l.files.offline() != nil {
		return l.closeOffline()
	}
	if how != closeAway {
		if err := l.emptyBuffers(); isFull(err) && !l.files.dir.closed.Load() {
			return err
		}
	}
	o := l.takeOpen(phaseClosed)
	defer l.flushing.Unlock()
	if o == nil {
		return nil
	}
	l.files.dir.removeOpen(l)
	l.slot.mu.Lock()
	defer l.slot.mu.Unlock()
	defer o.producers.Clear()
	complete, err := o.closeSegments(how)
	if err == nil && complete {
		err = o.writeDown(&l.offsets, how == closeClean)
		// With a size that the files lack, the next start opens the log and finds its damage again.
		l.slot.record.Size += int64(len(l.missingRanges()) + len(o.provisional.skipped))
		if err == nil && how == closeClean {
			err = l.finishLocked()
		}
		if err == nil {
			return nil
		}
		// The records are synced. On a full disk, a recovery rebuilds what could not be written.
		l.slot.record.Clean = false
		err = unlessFull(err)
	}
	l.mu.setPhase(phaseUnknown)
	if err != nil && how != closeAway {
		return l.files.fail(err)
	}
	return nil
}

// closeOffline closes the files of an offline log. It first syncs the batches that are durable only
// in the journal, which cannot reach a closed log and which a clean stop removes. If that fails, the
// log stays open, or the stop is not clean. The caller holds work.
func (l *Log) closeOffline() (err error) {
	if l.files.dir.Err() == nil && l.offsets.syncedTo.Load() < l.offsets.flushedTo.Load() {
		err = l.syncOffline()
	}
	if err != nil && !l.files.dir.closed.Load() {
		return err
	}
	return cmp.Or(err, l.closeFiles(closeAway))
}

// emptyBuffers makes appends wait, and writes the batches that are in buffers. After an error
// appends continue. A log in use must not close without these batches, because it would give their
// offsets to others. The caller holds work.
func (l *Log) emptyBuffers() error {
	l.mu.Lock()
	o := l.mu.o
	if o == nil {
		l.mu.Unlock()
		return nil
	}
	o.roller.rolling = true
	l.mu.Unlock()
	err := l.files.writeOut(o.list.active())
	if err != nil {
		l.mu.Lock()
		o.roller.rolling = false
		l.mu.Unlock()
	}
	return err
}

// closeSegments closes the segments and the transaction indexes. complete is false if the next open
// must recover the log, for example because the disk has no room for a transaction index. The caller
// holds work, flushing and slot.mu.
func (o *opened) closeSegments(how closing) (complete bool, first error) {
	keep := func(err error) {
		if first == nil && err != nil && !errors.Is(err, fs.ErrNotExist) {
			first = err
		}
	}
	if how == closeAway {
		o.abandon()
		return false, nil
	}
	if o.roller.spare != nil {
		keep(o.roller.spare.Discard())
	}
	// Retention by time needs the largest timestamp of the first segment while the log is closed.
	timestamp, err := missingList(nil).ageOf(&o.list.view, 0).LargestTimestamp()
	// A damaged segment has no known timestamp.
	if !isCorrupt(err) {
		keep(err)
	}
	o.slot.record.Oldest = timestamp
	if o.rootDirty && how == closeClean {
		keep(o.files.dir.syncNames())
	}
	complete = true
	for i := range o.list.txns {
		keep(o.saveRebuilt(i))
	}
	if o.aborts > 0 {
		for _, t := range txnsOf(o.list.txns) {
			err := t.Flush(how == closeClean)
			complete = complete && !isFull(err)
			keep(unlessFull(err))
		}
	}
	for _, s := range o.list.segments {
		switch {
		case first != nil:
			_ = s.Close(false)
		case how == closeLater:
			keep(s.Finish())
		default:
			keep(s.Close(true))
		}
	}
	if !complete && first == nil && how == closeClean {
		keep(o.files.syncDir())
	}
	return complete, first
}

// writeDown writes the small files that the next open relies on, and completes the record of the
// table. The caller holds slot.mu.
func (o *opened) writeDown(offsets *logOffsets, sync bool) error {
	end := offsets.logEnd.Load()
	// The file that note has written is not durable yet. With closeLater a sync of the file system
	// follows.
	if o.epochs.dirty || (o.changed && sync) {
		if err := o.epochs.save(o.files, sync); err != nil {
			return err
		}
	}
	if sync && (o.changed || o.rootDirty) { // Kafka does not read the table, so only this file tells it the topic
		if err := o.files.syncFile(partitionName); err != nil {
			return err
		}
	}
	if o.changed && o.producerFiles.producersNew < end {
		list := o.producers.Sorted()
		v := o.list.newView()
		o.producerFiles.capturedAt, o.producerFiles.sinceCapture = end, end
		// Without room for these files, the next open replays the batches since the last ones.
		// Kafka's snapshot is not written without our file, because it has fewer batches.
		err := o.producerFiles.save(end, list, v, sync)
		if err == nil {
			err = o.producerFiles.writeSnapshot(end, list, v, sync)
		}
		if err := unlessFull(err); err != nil {
			return err
		}
	}
	if err := o.saveSums(offsets); err != nil {
		return err
	}
	if sync && o.changed && o.producers.HasTransactions() { // without it, an offline repair must abort if a marker is lost
		if err := o.files.syncFile(AbortSumsName); err != nil {
			return err
		}
	}
	if sync && (o.changed || o.rootDirty || o.epochs.dirty || o.names != o.namesSynced) {
		if err := o.files.syncDir(); err != nil {
			return err
		}
	}
	r := &o.slot.record
	r.LogStart, r.HighWatermark = offsets.logStart.Load(), offsets.boundedHighWatermark()
	r.Durable, r.Written = end, end
	o.noteStateLocked()
	r.DropTail()
	r.ActiveSize, r.Size = o.list.active().Size(), o.list.size()
	r.Unstable = o.producers.Unstable(math.MaxInt64)
	r.Clean = true
	return nil
}

// finish marks the log as cleanly closed in the table, after all of it is durable.
func (l *Log) finish() error {
	l.slot.mu.Lock()
	defer l.slot.mu.Unlock()
	if !l.slot.record.Clean || l.slot.index < 0 {
		return nil
	}
	err := l.finishLocked()
	if isFull(err) {
		l.mu.setPhase(phaseUnknown) // the table lacks the record, so the stop is not marked as clean
	}
	return unlessFull(err)
}

func (l *Log) finishLocked() error {
	l.offsets.setDurable(l.slot.record.Durable)
	l.slot.notedEnd = -1
	return l.slot.write(l.files.dir.table)
}

// Leave tells that Remove will be called. From now on Dir.Log returns a new, empty log for this
// partition.
func (l *Log) Leave() { l.leaving.Store(true) }

// KeepFiles makes Remove rename the partition directory to *-stray, which is never deleted. A log
// without a partition directory keeps the markers of LostEnd and LoweredFrom for its successor.
func (l *Log) KeepFiles() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.keep = true
}

// Remove ends the log and renames its partition directory, which is deleted later. Slices that
// readers hold stay valid. It blocks.
func (l *Log) Remove() error {
	defer l.files.forgetAllDamage()
	l.work.Lock()
	defer l.work.Unlock()
	if l.mu.isGone() {
		return nil
	}
	if l.files.dir.closed.Load() {
		return ErrClosed
	}
	if p := l.previous; p != nil {
		l.previous = nil
		if err := p.Remove(); err != nil {
			return err
		}
	}
	keep := l.mu.keepsFiles()
	if !keep || l.mu.hasDir() {
		_, lostName := l.files.dir.lostEnds.take(l.files.replicaID())
		_, loweredName := l.files.dir.lowered.take(l.files.replicaID())
		l.files.dir.removeMarkers(lostName, loweredName)
	}
	if keep {
		// The journal and the buffers forget the log. After a failure the files stay as they are.
		if l.redo != nil {
			_ = l.open(false)
		}
		_, _ = l.Sync()
	}
	onDisk := l.mu.hasDir() || l.slot.isTaken()
	o := l.takeOpen(phaseGone)
	defer l.flushing.Unlock()
	if o != nil {
		l.files.dir.removeOpen(l)
		for _, s := range slices.Backward(o.list.segments) {
			_ = s.Close(false) // the files are deleted, or they are synced
		}
		if o.roller.spare != nil {
			_ = o.roller.spare.Discard()
		}
		o.producers.Clear()
	}
	l.mu.Lock()
	waiters := l.mu.waiters
	l.mu.waiters = nil
	l.mu.Unlock()
	var err error
	if onDisk && keep {
		var name string
		if name, err = l.moveAside(strayDirSuffix, nil); err == nil && l.files.topic != metadataTopic { // The quorum logs its own reason.
			l.files.logWarn("the partition is not on this broker any more; its directory is kept until you delete it", "kept", l.files.dir.path(name))
		}
	} else if onDisk {
		_, err = l.moveAside(deleteDirSuffix, l.files.dir.removePartitionDir)
	}
	l.files.dir.mu.Lock()
	if l.files.dir.mu.logs[l.files.dirName] == l {
		delete(l.files.dir.mu.logs, l.files.dirName)
	}
	delete(l.files.dir.mu.warnedAt, &l.files)
	l.files.dir.mu.Unlock()
	for _, f := range waiters {
		f()
	}
	if err != nil && l.files.dir.Err() == nil {
		return l.files.dir.failUnlessFull(err)
	}
	return err
}

// moveAside renames the partition directory, frees its slot in the table, and returns the new name.
// If unlink is not nil, it is called later to delete the directory. The caller holds work.
func (l *Log) moveAside(suffix string, unlink func(path string) error) (name string, err error) {
	if err := l.files.dir.forgetInJournal(l); err != nil {
		return "", err
	}
	if err := l.redone(); err != nil {
		return "", err
	}
	l.slot.mu.Lock()
	defer l.slot.mu.Unlock()
	name = asideName(l.files.topic, l.files.partition, [2]uint64{l.files.dir.o.Rand(), l.files.dir.o.Rand()}, suffix)
	err = l.files.dir.fs.Rename(l.files.path(""), l.files.dir.path(name))
	if unlink != nil && (isUnreachable(err) || isFull(err) || errors.Is(err, syscall.EROFS)) {
		l.files.removeInPlace(err)
		unlink = nil
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return name, err
	}
	if suffix == strayDirSuffix {
		l.files.dir.readKeptNote(name)
	}
	if unlink != nil && l.slot.postponeRemoval(&l.files) {
		return name, nil
	}
	// The partition directory must not return after a power failure, when its slot no longer names
	// the topic.
	if err := l.files.dir.fs.SyncDir(l.files.dir.o.Path); err != nil {
		return name, err
	}
	if l.slot.index >= 0 {
		err := l.files.dir.table.Release(l.slot.index)
		l.slot.index = -1
		if err != nil {
			return name, err
		}
	}
	l.slot.clear(&l.files)
	if err := errors.Join(l.files.forgetLosses(-1), l.files.recordLostStart(0), l.files.dir.forgetCleaned(l.files.dirName)); err != nil {
		return name, err
	}
	// The marks must not apply to a new topic with the same name.
	if err := l.files.dir.table.Sync(); err != nil {
		return name, err
	}
	if unlink != nil {
		path, at := l.files.dir.path(name), deadline.After(l.files.dir.now.Load(), l.files.config.Load().FileDeleteDelayMs)
		l.files.dir.deleteLater(trash{at: at, name: name, unlink: func() error { return unlink(path) }})
	}
	l.files.dir.outdateCheckpoints()
	return name, nil
}

// removeInPlace removes the files of a deleted partition whose directory cannot be renamed: it is a
// mount point, or the disk has no room for the new name. What remains is logged: the other
// partitions of the log directory stay online.
func (pf *partitionFiles) removeInPlace(cause error) {
	path := pf.path("")
	if err := pf.dir.removeFiles(path); err != nil {
		pf.logError("the files of a deleted partition remain: delete them yourself", "path", path, "err", err)
		return
	}
	if err := pf.dir.fs.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		pf.logWarn("the directory of a deleted partition remains, without its files", "path", path, "err", cause)
	}
}
