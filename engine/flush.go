package engine

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/segment"
)

// Flush calls Sync and then NoteSync.
func (l *Log) Flush() (flushedTo int64, err error) {
	if flushedTo, err = l.Sync(); err == nil {
		err = l.NoteSync()
	}
	return flushedTo, err
}

// Sync makes everything durable that was appended before the call, and returns FlushedTo. It costs
// one fdatasync if the log has not rolled. Otherwise it syncs the older segments first, and the
// names of new files before their contents count as durable. After the first failed sync the whole
// directory is offline, because the kernel may have dropped unsynced data. Sync blocks, and may run
// at the same time as Append.
func (l *Log) Sync() (flushedTo int64, err error) {
	d := l.files.dir
	if l.SyncsInBackground() {
		if iosched.StateOf(d.disk).Committing || l.isCatchingUp() {
			l.writeBack(iosched.WriteBack)
		}
		return l.syncFiles()
	}
	bytes, began := l.unwritten(), d.o.Clock()
	flushedTo, err = l.syncFiles()
	if bytes > 0 {
		d.disk.Committed(bytes, d.o.Clock()-began, false)
	}
	return flushedTo, err
}

// syncFiles is Sync without the I/O scheduler.
func (l *Log) syncFiles() (flushedTo int64, err error) {
	l.flushing.Lock()
	err = l.flush()
	l.flushing.Unlock()
	return l.offsets.flushedTo.Load(), err
}

// NoteSync writes to the table of logs how far the log is durable. No request needs to wait for it:
// without it, a start after a crash only verifies more.
func (l *Log) NoteSync() error {
	err := l.note(noteFlush)
	if errors.Is(err, ErrDiskFull) {
		return nil // the table is updated later
	}
	return err
}

// WrittenTo returns the offset below which the records survive kill -9. It is LogEnd, unless batches
// that await their flush are in the buffers of DirOptions.Cache. Flushed ones may be only in the
// journal.
func (l *Log) WrittenTo() int64 {
	// The end is loaded first, so the view has its segment. A roll writes the buffers out.
	end := l.offsets.logEnd.Load()
	if v := l.view.Load(); v != nil && v.active().Waiting() {
		return min(end, l.offsets.flushedTo.Load())
	}
	return end
}

// flush does the work of Sync. The caller holds flushing.
func (l *Log) flush() error {
	if err := l.files.offline(); err != nil {
		return err
	}
	l.mu.Lock()
	o := l.mu.o
	if o == nil || (l.offsets.syncedTo.Load() == l.offsets.logEnd.Load() && o.names == o.namesSynced && len(o.list.unflushed) == 0) {
		l.mu.Unlock()
		return nil
	}
	// In the usual case, without a roll or an aborted transaction, this is one fdatasync without an
	// allocation.
	var sealed []*segment.Segment
	if len(o.list.unflushed) > 0 {
		sealed = slices.Clone(o.list.unflushed)
	}
	var txns []*index.Txn
	aborts, target := o.aborts, l.offsets.logEnd.Load()
	if aborts != o.abortsSynced {
		txns = txnsOf(o.list.txns)
	}
	active := o.list.active()
	names := o.names
	rootDirty := o.rootDirty
	end := position{target, active, active.Size()}
	dirDirty := names != o.namesSynced
	l.mu.Unlock()
	l.files.dir.syncs.begun.Add(1)
	defer l.files.dir.syncs.ended.Add(1)

	// Before the first durable record, the slot must name the topic. partition.metadata is not synced
	// yet, so after a power cut a later topic with the same name would take the partition directory
	// for its own.
	if rootDirty {
		if err := l.files.dir.syncTable(); err != nil {
			return err
		}
	}
	for _, s := range sealed {
		if _, err := s.Flush(); err != nil {
			return l.files.syncFailed(err)
		}
	}
	flushed, err := active.Flush()
	if isFull(err) && active.Waiting() { // the reserve may have room for the buffers
		if err := l.files.writeOut(active); err != nil {
			return err
		}
		flushed, err = active.Flush()
	}
	if err != nil {
		return l.files.syncFailed(err)
	}
	// The index entry of an aborted transaction must be durable before its marker counts as
	// durable. Otherwise readers could get aborted records after a power failure.
	for _, t := range txns {
		if err := t.Flush(true); err != nil {
			return l.files.syncFailed(err)
		}
	}
	o.abortsSynced = aborts
	if dirDirty {
		if err := l.files.syncDir(); err != nil {
			return l.files.syncFailed(err)
		}
	}
	if rootDirty {
		if err := l.files.dir.trySyncNames(); err != nil {
			return err
		}
	}
	l.mu.Lock()
	o.namesSynced = max(o.namesSynced, names)
	if rootDirty {
		o.rootDirty = false
	}
	o.list.forgetUnflushed(sealed)
	if o.aborts != aborts {
		// A transaction that was aborted during this sync may not be in its index file. Then only
		// the batches from before the sync count as durable.
		flushed = min(flushed, target)
	}
	l.offsets.syncedTo.Store(max(flushed, l.offsets.syncedTo.Load()))
	if flushed >= l.offsets.flushedTo.Load() {
		l.offsets.flushedTo.Store(flushed)
		o.durable = end
	}
	l.mu.Unlock()
	return nil
}

// noteReason tells why the table gets a new record of a log.
type noteReason int

const (
	noteFlush noteReason = iota // the log was synced
	noteTick                    // a second has passed, or 16 MiB were appended
	noteForce                   // the record must be written now
)

// note writes the record of the log to the table. Before that it writes the small files that the
// record relies on. Everything below the written mark is then at least in the page cache: the
// batches, their index entries, the epochs, the aborted transactions, and the producers up to
// through. That costs one small write and no sync, unless epochs or producers have changed.
func (l *Log) note(why noteReason) error {
	l.slot.mu.Lock()
	defer l.slot.mu.Unlock()
	if err := l.files.dir.unusable(); err != nil {
		return err
	}
	l.mu.Lock()
	o := l.mu.o
	if o == nil {
		l.mu.Unlock()
		return nil
	}
	written := l.offsets.logEnd.Load()
	syncedTo := l.offsets.syncedTo.Load()
	hw := l.files.storableHighWatermark(l.HighWatermark(), l.offsets.flushedTo.Load())
	moved := written != l.slot.notedEnd || syncedTo != l.slot.record.Durable || hw != l.slot.record.HighWatermark
	if (why == noteFlush && syncedTo == l.slot.record.Durable) || (why == noteTick && !moved) || (o.isCut && why != noteForce) {
		l.mu.Unlock()
		return nil
	}
	// A follower that catches up may get many gaps, and each one would cost a sync of the table.
	if l.mayHaveGaps() && !l.catchingUp && !o.isCut {
		o.renewTailLocked(written)
	}
	var epochsFile []byte
	if o.epochs.dirty {
		epochsFile = o.epochs.Append(nil)
		o.epochs.dirty = false
	}
	var list []logstate.Producer
	save := o.producerFiles.isDueLocked(o.list.segments[0].Base())
	if save {
		list = o.producerFiles.captureLocked(&o.producers, written)
	}
	o.unnoted = 0
	var txns []*index.Txn
	aborts := o.aborts
	if aborts != o.abortsNoted {
		txns = txnsOf(o.list.txns)
	}
	var v *view
	if save {
		v = o.list.newView()
	}
	active, inFile := o.list.active(), written
	if active.Waiting() { // FlushedTo may be higher, but its last batches may be only in the journal
		inFile = min(max(syncedTo, l.slot.record.Written, o.producerFiles.snapshotAt), written)
	}
	l.mu.Unlock()

	if epochsFile != nil {
		if err := replaceFile(l.files.dir.fs, l.files.path(epochsName), epochsFile, false); err != nil {
			l.mu.Lock()
			o.epochs.dirty = true
			l.mu.Unlock()
			return l.files.fail(err)
		}
	}
	for _, t := range txns {
		if err := t.Flush(false); err != nil {
			return l.files.fail(err)
		}
	}
	o.abortsNoted = aborts
	if save { // a recovery replays from the written mark, which must not lie below the producers file
		if err := active.WriteOut(); err != nil {
			return l.files.fail(err)
		}
		inFile = written
		if err := o.producerFiles.save(written, list, v, true); err != nil {
			return l.files.fail(err)
		}
	}
	r := &l.slot.record
	r.LogStart, r.HighWatermark = l.offsets.logStart.Load(), hw
	r.Durable, r.Written = syncedTo, inFile
	l.mu.Lock()
	o.noteStateLocked()
	l.mu.Unlock()
	if err := l.slot.write(l.files.dir.table); err != nil {
		l.slot.notedEnd = -1 // Tick tries again
		return l.files.fail(err)
	}
	l.slot.notedEnd = inFile
	return nil
}

// noteStart writes a moved LogStart to the table. On a full disk the rest of the record stays as it
// is, because the small files that newer marks would rely on cannot be written.
func (l *Log) noteStart() error {
	if err := l.note(noteForce); !isFull(err) {
		return err
	}
	l.slot.mu.Lock()
	defer l.slot.mu.Unlock()
	l.slot.record.LogStart, l.slot.record.StartMoved = l.offsets.logStart.Load(), l.slot.startMoved.Load()
	if err := l.files.dir.withReserve(func() error { return l.slot.write(l.files.dir.table) }); err != nil {
		return l.files.fail(err)
	}
	return nil
}

// flushIfDue requests a flush if a record would be older than Config.FlushMs at the next tick.
func (l *Log) flushIfDue(now int64) {
	c := l.files.config.Load()
	if c.FlushMs <= 0 || c.Durable {
		return
	}
	l.mu.Lock()
	due := false
	if o := l.mu.o; o != nil {
		waiting := l.offsets.flushedTo.Load() < l.offsets.logEnd.Load()
		if o.flushedAt == 0 || o.flushedAt > now {
			o.flushedAt = now - TickMs // the log was opened since the last tick, or the clock has gone back
		}
		if due = waiting && now+TickMs-o.flushedAt > c.FlushMs; due || !waiting {
			o.flushedAt = now
		}
	}
	l.mu.Unlock()
	if due {
		l.files.dir.o.Rest(func() { _, _ = l.Flush() }) // after an error the next append finds the log offline
	}
}
