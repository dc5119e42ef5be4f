package engine

import (
	"errors"
	"io/fs"
	"maps"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
)

// ResetTo removes all records, and the log then begins and ends at offset. It is called when a
// snapshot has replaced the records, or when the log of the leader begins at offset. No append may
// run at the same time. Slices that readers hold stay valid. After a crash in between, the log has
// a first part of its old records, or none. It blocks.
func (l *Log) ResetTo(offset int64) error { return l.resetWith(offset, nil) }

// ResetWithProducers is ResetTo for a log whose earlier records are kept elsewhere. producers is
// the content of a producers file, and the log then begins at its offset. After a crash the log
// never begins there without these producers. The new start is durable when the call returns.
func ResetWithProducers(l *Log, producers []byte) error {
	offset, list, err := logstate.ParseProducers(producers)
	if err != nil {
		return err
	}
	if err := l.resetWith(offset, list); err != nil {
		return err
	}
	_, err = l.Sync() // the name of a new partition directory, which keeps the start
	return err
}

func (l *Log) resetWith(offset int64, producers []logstate.Producer) error {
	if offset < 0 {
		return wire.OffsetOutOfRange
	}
	l.work.Lock()
	defer l.work.Unlock()
	if err := l.open(true); err != nil {
		return err
	}
	l.flushing.Lock()
	defer l.flushing.Unlock()
	o := l.mu.current()
	defer l.endCut(o)
	if err := l.lowerMarks(0, 0); err != nil {
		return err
	}
	if err := l.compaction.store(&l.files, CompactionMarks{}); err != nil {
		return err
	}
	l.view.Store(nil) // readers wait, because their job to open the log waits for work
	l.compaction.noteReset()
	if err := l.reset(o, offset, producers); err != nil {
		return l.invalidate(o, err)
	}
	l.mu.setStartOrigin(false)
	if offset > 0 {
		if err := l.decideStart(l.mu.current(), offset); err != nil {
			return err
		}
	}
	if err := l.note(noteForce); err != nil {
		return err
	}
	return l.files.dir.syncTable()
}

// reset does the work of ResetTo. The caller holds work and flushing.
func (l *Log) reset(o *opened, offset int64, producers []logstate.Producer) error {
	for _, s := range slices.Backward(o.list.segments) {
		if err := l.files.discardSegment(s); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	// The state goes first, because a start would take it for that of the new segment.
	if err := o.dropAllState(); err != nil {
		return err
	}
	n := newOpened(&l.files, &l.slot, &l.mu.Mutex)
	if err := n.saveFirstProducers(offset, producers); err != nil {
		return err
	}
	t, err := l.files.newTxn(offset)
	if err != nil {
		return err
	}
	s, err := segment.Create(l.files.path(""), offset, l.files.segmentOptions())
	if err != nil {
		return err
	}
	// The old segments and producer files must not return beside new records.
	if err := l.files.syncDir(); err != nil {
		return err
	}
	n.list.add(s, txnIndex{Txn: t})
	n.changed = true
	n.names = 1
	n.epochs.dirty = true
	n.rootDirty = o.rootDirty
	n.roller.spare = o.roller.spare
	l.mu.Lock()
	o.producers.Uncount()
	n.producers.Load(producers)
	l.mu.o = n
	l.offsets.logEnd.Store(offset)
	l.offsets.logStart.Store(offset)
	l.offsets.setDurable(offset)
	l.offsets.highWatermark.Store(offset)
	l.offsets.unstable.Store(n.producers.Unstable(offset))
	l.slot.startMoved.Store(false)
	l.files.forgetAllDamage()
	l.view.Store(n.list.newView())
	l.mu.Unlock()
	l.measured.Store(nil)
	return nil
}

// saveFirstProducers durably writes the producers file to a partition directory without segments.
// The removal of the old segments becomes durable first, because the file does not fit them.
func (o *opened) saveFirstProducers(offset int64, producers []logstate.Producer) error {
	if len(producers) == 0 {
		return nil
	}
	o.slot.mu.Lock()
	defer o.slot.mu.Unlock()
	o.producerFiles.capturedAt = offset
	err := o.files.syncDir()
	if err == nil {
		err = o.producerFiles.save(offset, producers, &view{}, true)
	}
	if err == nil {
		err = o.files.syncDir()
	}
	return err
}

// dropAllState removes the files with producers, leader epochs and sums from a partition directory
// without segments. The removal is not durable yet.
func (o *opened) dropAllState() error {
	o.slot.mu.Lock()
	defer o.slot.mu.Unlock()
	_, err := o.producerFiles.dropOutside(math.MaxInt64, math.MaxInt64)
	return errors.Join(err, o.sums.dropAbove(o.files, 0), o.files.unlink(epochsName))
}

// dropLeftState durably removes the state that an interrupted ResetTo has left in a partition
// directory without segments.
func (o *opened) dropLeftState(ls listing) error {
	if !ls.hasEpochs && len(ls.snapshots)+len(ls.sidecars)+len(ls.txns)+len(ls.sums) == 0 {
		return nil
	}
	o.producerFiles.snapshots = ls.snapshots
	o.producerFiles.sidecars = ls.sidecars
	o.sums.list = ls.sums
	err := o.dropAllState()
	for _, base := range slices.Sorted(maps.Keys(ls.txns)) {
		err = errors.Join(err, o.files.unlink(offsetName(base, txnIndexSuffix)))
	}
	if err != nil {
		return err
	}
	return o.files.syncDir()
}

// Renew replaces a damaged log by an empty one. It is for a follower whose leader has all the
// records. The old directory is kept under a name that a start does not take for a partition. LostEnd
// is true afterwards, because a late replica may count on this copy. It blocks.
func (l *Log) Renew() error {
	if l.files.dir.closed.Load() {
		return ErrClosed
	}
	l.work.Lock()
	defer l.work.Unlock()
	if !l.Damaged() {
		return l.files.offline()
	}
	if err := l.files.markLostEndDurably(0); err != nil {
		return l.files.dir.failUnlessFull(err)
	}
	o := l.takeOpen(phaseNone)
	defer l.flushing.Unlock()
	if o != nil {
		l.files.dir.removeOpen(l)
		o.abandon()
	}
	kept, err := l.moveAside(strayDirSuffix, nil)
	if err != nil {
		return l.files.dir.failUnlessFull(err)
	}
	l.files.logWarn("a damaged replica starts again from its leader; its old directory is kept until you delete it",
		"kept", l.files.dir.path(kept))
	l.mu.Lock()
	l.mu.phase, l.mu.err = phaseNone, nil
	l.offsets.resetLocked(0)
	l.mu.Unlock()
	l.slot.startMoved.Store(false)
	l.measured.Store(nil)
	l.compaction.noteReset()
	l.files.damaged.Store(false)
	l.files.forgetAllDamage()
	l.files.failed.Store(nil)
	return nil
}

// invalidate drops the state of the open files after a failed change. The next use of the log
// recovers it from the disk.
func (l *Log) invalidate(o *opened, err error) error {
	l.mu.Lock()
	l.mu.o, l.mu.phase = nil, phaseUnknown
	l.offsets.logEnd.Store(l.offsets.flushedTo.Load())
	l.mu.Unlock()
	l.slot.awaitNote()
	l.files.dir.removeOpen(l)
	o.abandon()
	return l.files.fail(err)
}
