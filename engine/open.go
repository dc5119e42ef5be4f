package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"math"

	"github.com/millrace/millrace/segment"
)

// openJob opens the log, with a recovery if necessary.
func (l *Log) openJob() {
	l.work.Lock()
	l.mu.Lock()
	create, phase := l.mu.create, l.mu.phase
	l.mu.create = false
	l.mu.Unlock()
	err := l.files.dir.o.OpenLimit.mayOpen(&l.files, phase)
	if err == nil {
		err = l.open(create)
	}
	l.work.Unlock()
	l.mu.endJob(jobOpen, err)
	if err != nil && l.files.offline() == nil && !errors.Is(err, ErrDiskFull) && !errors.Is(err, ErrClosed) && !errors.Is(err, ErrTooManyOpen) {
		l.files.logError("opening a log failed", "err", err)
	}
}

// open opens the files of a log in any phase. If the log has no partition directory, it creates one
// only if create is set. The caller holds work.
func (l *Log) open(create bool) error {
	if err := l.files.offline(); err != nil {
		return err
	}
	if l.files.dir.closed.Load() {
		return ErrClosed
	}
	if l.previous != nil {
		if err := l.previous.Remove(); err != nil {
			return err
		}
		l.previous = nil
	}
	phase := l.mu.currentPhase()
	if phase == phaseUnknown {
		if err := l.newRecovery().interrupt(stopFileCost); err != nil {
			return err
		}
	}
	if phase == phaseClosed || phase == phaseUnknown {
		if err := l.files.dir.withReserve(func() error { return l.files.dir.restorePartitionDir(l.redo) }); err != nil {
			return l.files.fail(err)
		}
		otherTopic, err := l.checkMetadata()
		if err != nil {
			return l.files.fail(err)
		}
		if otherTopic {
			phase = phaseNone
			l.mu.setPhase(phase)
		}
	}
	rc, before := l.newRecovery(), l.slot.recordCopy()
	var o *opened
	var err error
	switch phase {
	case phaseOpen:
		return nil
	case phaseGone:
		return ErrClosed
	case phaseNone:
		if !create {
			return nil
		}
		o, err = l.create()
	case phaseClosed:
		if o, err = rc.openClean(true); errors.Is(err, errDoubt) {
			l.files.logWarn("the log does not match its last clean stop", "err", err)
			o, err = rc.recover()
		}
	case phaseUnknown:
		err = errDoubt
		if l.redo != nil {
			// The journal has batches that the files may lack.
		} else if l.files.dir.how == stopKafka {
			o, err = rc.openClean(false)
		} else if l.slot.isTrusted(l.files.dir.how) && l.slot.recordCopy().Clean {
			o, err = rc.openClean(true)
		}
		if errors.Is(err, errDoubt) {
			// Batches that are only in the journal may need space.
			err = l.files.dir.withReserve(func() (err error) {
				o, err = rc.recover()
				return err
			})
		}
	}
	if errors.Is(err, errNoSegment) {
		l.mu.Lock()
		l.mu.phase = phaseNone // the first append makes the segment
		l.offsets.unstable.Store(math.MaxInt64)
		l.mu.Unlock()
		if create {
			return l.files.dir.noRoom()
		}
		return nil
	}
	if isCorrupt(err) {
		o, err = rc.recoverAfterDamage(err)
	}
	if err != nil {
		if isCorrupt(err) {
			l.keepEndOfRedo()
			keepErr := l.redo.keep(&l.files)
			if keepErr == nil {
				keepErr = l.redone()
			}
			err = errors.Join(err, keepErr)
		}
		return l.files.fail(err)
	}
	l.checkLastEpoch(o, &before)
	if phase == phaseClosed {
		o.appendsFrom = o.list.active().NextOffset()
	}
	if err := l.install(o); err != nil {
		return err
	}
	return l.redone()
}

// openExisting opens the files. It returns nil if the log is empty. The caller holds work.
func (l *Log) openExisting() (*opened, error) {
	if err := l.open(false); err != nil {
		return nil, err
	}
	return l.mu.current(), nil
}

// errDoubt means that the files are not in the state that a clean stop leaves.
var errDoubt = errors.New("not the state after a clean stop")

func doubt(format string, a ...any) error {
	return fmt.Errorf("%w: %s", errDoubt, fmt.Sprintf(format, a...))
}

// checkMetadata compares partition.metadata with the topic ID. The directory of another topic with
// the same name is renamed and not deleted. If the disk has no room for a missing file, the next
// open writes it.
func (l *Log) checkMetadata() (otherTopic bool, err error) {
	b, err := readFile(l.files.dir.fs, l.files.path(partitionName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	missing := err != nil
	id, err := parsePartitionMetadata(b)
	if err == nil && l.ours && id != l.files.id {
		err = fmt.Errorf("it says topic %s", id) // the file has no checksum, but the table has
	}
	switch {
	case err != nil && l.foreign: // a power failure may have emptied the file
	case missing:
		return false, unlessFull(l.files.writeMetadata())
	case err != nil:
		l.files.logWarn("partition.metadata rewritten", "err", err)
		return false, unlessFull(l.files.writeMetadata())
	case l.foreign && id == l.files.id: // only the slot is from the earlier topic
		l.slot.mu.Lock()
		defer l.slot.mu.Unlock()
		slot := l.slot.index
		l.slot.index, l.foreign = -1, false
		return false, l.files.dir.table.Release(slot)
	case l.files.id.IsZero() || id == l.files.id:
		return false, nil
	}
	l.files.logWarn("renamed the partition directory of another topic with this name", "topicId", id.String())
	if _, err := l.moveAside(strayDirSuffix, nil); err != nil {
		return false, err
	}
	l.foreign = false
	l.mu.Lock()
	defer l.mu.Unlock()
	l.offsets.resetLocked(0)
	return true, nil
}

// create makes the partition directory and the first segment. They are durable after the first
// flush.
func (l *Log) create() (*opened, error) {
	if err := l.files.dir.makeWayFor(l.files.dirName); err != nil {
		return nil, err
	}
	if err := l.files.dir.finishRemovals(); err != nil {
		return nil, err
	}
	if err := l.files.dir.journal.VoidOwed(l.files.dirName); err != nil {
		return nil, err
	}
	if err := l.files.dir.beginUncleaned(l.files.dirName); err != nil {
		return nil, err
	}
	if err := l.files.dir.fs.MkdirAll(l.files.path(""), 0o755); err != nil {
		return nil, err
	}
	ls, err := l.files.list()
	if err != nil {
		return nil, err
	}
	if len(ls.bases) > 0 {
		return l.adopt()
	}
	if err := newOpened(&l.files, &l.slot, &l.mu.Mutex).dropLeftState(ls); err != nil {
		return nil, err
	}
	if err := l.files.writeMetadata(); err != nil {
		return nil, err
	}
	if err := l.listRemoved(); err != nil {
		return nil, err
	}
	base := l.offsets.logEnd.Load()
	s, err := segment.Create(l.files.path(""), base, l.files.segmentOptions())
	if err != nil {
		return nil, err
	}
	o := newOpened(&l.files, &l.slot, &l.mu.Mutex)
	o.list.add(s, txnIndex{})
	o.rootDirty = true // the first flush of the segment also syncs the name of the partition directory
	return o, nil
}

// adopt opens a partition directory that has appeared since the start, or that belongs to a deleted
// topic whose files could not be removed. A directory of another topic is renamed, and the log gets
// a directory of its own. The caller holds work.
func (l *Log) adopt() (*opened, error) {
	end := l.offsets.logEnd.Load()
	otherTopic, err := l.checkMetadata()
	if err != nil {
		return nil, err
	}
	if !otherTopic {
		return l.newRecovery().recover()
	}
	l.mu.Lock()
	l.offsets.resetLocked(end)
	l.mu.Unlock()
	return l.create()
}

// install makes the open log visible. Appends are possible from now on, so the table must not have
// the log as clean any more.
func (l *Log) install(o *opened) error {
	if err := l.prepare(o); err != nil {
		o.abandon()
		return l.files.fail(err)
	}
	l.mu.Lock()
	l.offsets.logStart.Store(l.slot.record.LogStart)
	l.offsets.logEnd.Store(l.slot.record.Written)
	l.offsets.setDurable(l.slot.record.Durable)
	o.durable = o.endLocked(&l.offsets)
	l.offsets.unstable.Store(o.producers.Unstable(l.offsets.highWatermark.Load()))
	l.mu.o = o
	l.mu.phase, l.mu.trusted = phaseOpen, false
	l.mu.Unlock()
	l.files.forgetRemovedDir() // the damage of the log has taken its place
	l.files.used.Store(true)
	l.wasOpen = true
	l.ours = l.ours || !l.files.id.IsZero() // the table now names the topic
	l.view.Store(o.list.newView())
	l.files.dir.addOpen(l)
	return nil
}

// prepare completes the state of an open log and writes its record to the table.
func (l *Log) prepare(o *opened) (err error) {
	if last := len(o.list.txns) - 1; o.list.txns[last].Txn == nil {
		t, rebuilt, err := o.readTxn(last)
		if err != nil {
			return err
		}
		o.list.txns[last] = txnIndex{Txn: t, inMemory: rebuilt}
	}
	if err = o.roller.findAge(o.list.active(), l.begun); err != nil {
		return err
	}
	o.roller.jitter = o.roller.drawJitter()
	gaps, cleanedTo, err := l.slot.expectsOffsetGaps(&l.files)
	if err == nil && gaps {
		err = l.compaction.load(&l.files, cleanedTo, o.list.active().NextOffset(), l.offsets.highWatermark.Load())
	}
	if err != nil {
		return err
	}
	if err := l.compaction.loadGivenUp(&l.files); err != nil {
		return err
	}
	l.hasOffsetGaps.Store(gaps)
	if gaps && !l.files.config.Load().Alone {
		o.unverifiedGap = o.list.findUnverifiedGap(l.offsets.logStart.Load(), l.offsets.highWatermark.Load())
	}
	l.slot.mu.Lock()
	defer l.slot.mu.Unlock()
	if l.slot.index < 0 {
		l.slot.index = l.files.dir.table.Allocate()
	}
	end := o.list.active().NextOffset()
	if err := o.sums.dropAbove(o.files, end); err != nil {
		return err
	}
	r := &l.slot.record
	if err := l.compareSegments(o, gaps); err != nil {
		return err
	}
	o.distrustLostRanges()
	o.checkEpochsOfMissing()
	r.LogStart = min(max(l.offsets.logStart.Load(), o.list.segments[0].Base()), end)
	r.Durable, r.Written = min(l.offsets.syncedTo.Load(), end), end
	if err := l.reportDurableLoss(end); err != nil {
		return err
	}
	lowered, err := l.lowerHighWatermark(end)
	if err != nil {
		return err
	}
	r.DropTail()
	if gaps {
		r.SetTail(end)
	}
	o.noteStateLocked()
	if err := l.slot.write(l.files.dir.table); isFull(err) && l.offsets.logStart.Load() <= end {
		l.slot.notedEnd = -1 // Tick tries again; until then a start recovers more than necessary
	} else if err != nil {
		return err
	}
	// A power failure has removed records below a mark. After another one, the old LogStart would
	// hide the records that are appended from now on, and the old high watermark would cover them.
	// Without Config.Durable, the first flush of the log syncs the table in time.
	if l.offsets.logStart.Load() > end || (lowered && l.files.config.Load().Durable) {
		return l.files.dir.syncTable()
	}
	return nil
}
