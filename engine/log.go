package engine

import (
	"errors"
	"math"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
)

// Log is the log of one partition.
//
// Its state is mu.phase. A new log has no partition directory (phaseNone) before the first append.
// A log that was found on the disk is in phaseClosed if the table of logs tells its ends. Otherwise
// it is in phaseUnknown until a background job has recovered it. The first append or read requests
// a job that opens the files, and returns ErrWait meanwhile. In phaseOpen, mu.o holds the segments
// with the leader epochs, the producers and the transactions. If the log is not used for some time,
// Dir.Tick closes its files again. Remove ends the log (phaseGone).
//
// Jobs that change the list of segments hold the lock work, so only one of them runs at a time.
// Readers take no lock. They load view, which is replaced as a whole and never changed.
//
// Append, AppendFollower and TruncateTo are called by one goroutine at a time, all other methods by
// any goroutine.
type Log struct {
	files   partitionFiles
	offsets logOffsets
	slot    tableSlot

	view atomic.Pointer[view] // the segments; nil while the files are closed
	// waitOn is the segment whose background work made a call return ErrWait.
	waitOn     atomic.Pointer[segment.Segment]
	measured   atomic.Pointer[measurement] // result of the last look by Cleanable
	compaction compactionFile
	leaving    atomic.Bool // Leave was called
	// hasOffsetGaps means that compaction may have removed offsets from this log.
	hasOffsetGaps atomic.Bool

	work     sync.Mutex
	flushing sync.Mutex

	lastUsed atomic.Int64 // time in ms at which Tick last found the log in use
	openAt   int32        // index in dir.mu.open; guarded by dir.mu

	// The following fields are guarded by work.

	foreign    bool // the partition directory on disk belongs to another topic, according to the table
	ours       bool // the partition directory on disk belongs to this topic, according to the table
	wasOpen    bool // the log has been open since its directory was opened
	catchingUp bool // see SetCatchingUp; mu guards it, not work; here it fills padding
	// begun is the first append to the active segment, kept while the files are closed. nil: unknown.
	begun *begun
	// previous is an older log with the same name. Its partition directory must be removed before
	// this log gets one.
	previous *Log
	redo     *redo // batches in the journal that the recovery needs; nil: none

	// lastWrite is the sequence of the newest journal write with an entry of this log that is not
	// void. 0: none. Only the journal changes it.
	lastWrite atomic.Uint64

	mu logState
}

// initialize sets up a new Log with the state that was found when the directory was opened. The
// caller holds dir.mu.
func (l *Log) initialize(d *Dir) {
	l.slot.clear(&l.files)
	l.offsets.unstable.Store(math.MaxInt64)
	if l.previous != nil {
		return
	}
	readable, found := d.mu.partitionDirs[l.files.dirName]
	if !found && l.files.config.Load().Alone && l.continueRemovedLocked(d) {
		return
	}
	if !found {
		if f, ok := d.mu.records[l.slot.record.Key]; ok {
			// The partition directory was removed by hand. Its marks do not apply to the records
			// that will be appended from now on.
			l.files.logWarn("the partition directory was removed; the log starts again, empty", "logEnd", f.Written, "durable", f.Durable)
			// The old marks are removed durably before the first append. After a power failure they
			// would hide records that were acknowledged since.
			delete(d.mu.records, l.slot.record.Key)
			err := l.files.markRemovedDir(&f.Record)
			if err == nil {
				err = errors.Join(d.table.Release(f.Slot), d.table.Sync())
			}
			if err != nil {
				_ = d.fail(err) // each call on the log returns the error
			}
		}
		return
	}
	delete(d.mu.partitionDirs, l.files.dirName)
	l.mu.phase = phaseUnknown
	l.offsets.unstable.Store(0) // no transaction counts as finished before the log was opened
	f, ok := d.mu.records[l.slot.record.Key]
	delete(d.mu.records, l.slot.record.Key)
	if ok && (f.ID == l.files.id || l.files.id.IsZero() || f.ID.IsZero()) {
		l.slot.index = f.Slot
		l.slot.record = f.Record
		l.ours = f.ID == l.files.id
		l.slot.record.ID = l.files.id
		l.offsets.logStart.Store(f.LogStart)
		l.offsets.setDurable(f.Durable)
		l.offsets.logEnd.Store(max(f.Durable, f.LogStart))
		l.offsets.highWatermark.Store(f.HighWatermark)
		l.slot.startMoved.Store(f.StartMoved)
		l.takeRedoLocked()
		if readable && l.redo == nil && d.isExact(&f.Record) {
			l.mu.phase, l.mu.trusted = phaseClosed, true
			l.offsets.logEnd.Store(f.Written)
			l.offsets.unstable.Store(f.Unstable)
			return
		}
	} else if ok {
		// The partition directory belongs to an earlier topic of this name. Opening the log renames
		// the directory. Until then the slot stays, because it may be all that names the earlier
		// topic.
		l.slot.index, l.foreign = f.Slot, true
		l.takeRedoLocked()
	} else {
		l.offsets.logStart.Store(max(0, d.mu.kafka.logStarts[l.files.dirName]))
		l.offsets.setDurable(max(0, d.mu.kafka.recoveryPoints[l.files.dirName]))
		l.offsets.logEnd.Store(max(l.offsets.logStart.Load(), l.offsets.flushedTo.Load()))
		l.offsets.highWatermark.Store(max(0, d.mu.kafka.highWatermarks[l.files.dirName]))
		l.takeRedoLocked()
	}
	d.enqueueLocked(l)
}

// SetConfig applies changed topic settings.
func (l *Log) SetConfig(c Config) {
	l.files.dir.mu.Lock()
	shared := l.files.dir.internLocked(c)
	l.files.dir.mu.Unlock()
	l.files.config.Store(shared)
}

// Topic, ID and Partition identify the log.
func (l *Log) Topic() string    { return l.files.topic }
func (l *Log) ID() wire.UUID    { return l.files.id }
func (l *Log) Partition() int32 { return l.files.partition }

// LogStart returns the first readable offset.
func (l *Log) LogStart() int64 { return l.offsets.logStart.Load() }

// LogEnd returns the next offset to be written. It is a lower bound while Ready returns ErrWait.
func (l *Log) LogEnd() int64 { return l.offsets.logEnd.Load() }

// FlushedTo returns the first offset that is not known to be durable.
func (l *Log) FlushedTo() int64 { return l.offsets.flushedTo.Load() }

// HighWatermark returns the last value given to NoteHighWatermark, even before a restart. The
// result is always between LogStart and LogEnd. After a crash it may be an older value, and with
// Config.Alone or Config.Standby it then covers only flushed records.
func (l *Log) HighWatermark() int64 { return l.offsets.boundedHighWatermark() }

// NoteHighWatermark stores the high watermark for the next start. It costs one atomic store.
func (l *Log) NoteHighWatermark(offset int64) { l.offsets.highWatermark.Store(offset) }

// Size returns the number of bytes in all segments, or 0 for a log that was not recovered yet.
func (l *Log) Size() int64 {
	if v := l.view.Load(); v != nil {
		return v.size()
	}
	return l.slot.recordCopy().Size
}

// Ready reports whether LogStart, LogEnd and the leader epochs are known. It returns nil, ErrWait
// while the log must be recovered or checked first (see WhenReady), or the reason why the log is
// offline.
func (l *Log) Ready() error {
	if err := l.files.offline(); err != nil {
		return err
	}
	l.mu.Lock()
	unknown, trusted := l.mu.phase == phaseUnknown, l.mu.phase == phaseClosed && l.mu.trusted
	err := l.mu.takeErrLocked()
	l.mu.Unlock()
	switch {
	case err != nil:
		return err
	case unknown:
		return l.request(jobOpen)
	case trusted:
		return l.request(jobCompare)
	}
	return nil
}

// compareJob compares the last segment of a closed log with the record in the table. If they
// differ, the partition directory was replaced, for example from a backup, and the ends of the log
// are unknown.
func (l *Log) compareJob() {
	l.work.Lock()
	if l.mu.current() != nil { // a read has found that the file of a segment was replaced
		err := l.checkFiles()
		l.work.Unlock()
		l.mu.endJob(jobCompare, err)
		return
	}
	r := l.slot.recordCopy()
	info, err := l.files.dir.fs.Stat(l.files.path(offsetName(r.ActiveBase, logSuffix)))
	differs, hasFillers := l.files.compareSizes(r)
	same := err == nil && info.Size() == r.ActiveSize && !differs
	if same && r.Written > r.ActiveBase {
		// A volume that was mounted again may have lost the record of a roll. So may a power failure,
		// after which releases before 0.5.0 could mark a stop as clean without opening the log.
		_, err = l.files.dir.fs.Stat(l.files.path(offsetName(r.Written, logSuffix)))
		same = err != nil
	}
	l.mu.Lock()
	if l.mu.phase == phaseClosed && l.mu.trusted {
		l.mu.trusted = false
		l.compaction.noteFillers(hasFillers)
		if !same {
			l.mu.phase = phaseUnknown
		}
	}
	l.mu.Unlock()
	l.work.Unlock()
	l.mu.endJob(jobCompare, nil)
}

// Failed reports whether the log is offline until the next start. Its directory has failed, or its
// own files are damaged or cannot be reached.
func (l *Log) Failed() bool { return l.files.dir.Err() != nil || l.files.failed.Load() != nil }

// Damaged reports whether durable records are missing from the files of the log, or were changed
// there. The log is then offline, or refuses only reads of the damaged part.
func (l *Log) Damaged() bool {
	return (l.files.damaged.Load() || len(l.damagedRanges()) > 0) && l.files.dir.Err() == nil
}

// exact reports whether the record in the table describes the log completely.
func (l *Log) exact() bool {
	return l.mu.currentPhase() != phaseUnknown && l.files.failed.Load() == nil
}

// request gives a job to DirOptions.Go, unless it is running already, and returns ErrWait.
func (l *Log) request(a job) error {
	if !l.mu.beginJob(a) {
		return ErrWait
	}
	switch a {
	case jobOpen:
		l.files.dir.o.Go(l.openJob)
	case jobRoll:
		l.files.dir.o.Go(l.rollJob)
	case jobTxns:
		l.files.dir.o.Go(func() { l.mu.endJob(jobTxns, l.checkTxns(false, nil)) })
	case jobSpare:
		l.files.dir.o.Go(l.spareJob)
	case jobUpdateTable:
		l.files.dir.o.Go(func() { l.mu.endJob(jobUpdateTable, l.note(noteTick)) })
	case jobIdle:
		l.files.dir.o.Go(func() {
			l.Idle(l.files.dir.now.Load(), l.files.dir.o.IdleAfter)
			l.mu.endJob(jobIdle, nil)
		})
	case jobOffsetGaps:
		l.files.dir.o.Go(l.offsetGapsJob)
	case jobCompare:
		l.files.dir.o.Go(l.compareJob)
	case jobReadEpochs:
		l.files.dir.o.Go(l.readEpochsJob)
	}
	return ErrWait
}

// WhenReady calls f once, when the job that made a call return ErrWait has ended, with or without
// success. f runs on a background goroutine, or at once if no job is running. f should repeat the
// call, which may return ErrWait again.
func (l *Log) WhenReady(f func()) {
	l.mu.Lock()
	if l.mu.jobs&awaitedJobs != 0 {
		l.mu.waiters = append(l.mu.waiters, f)
		l.mu.Unlock()
		return
	}
	l.mu.Unlock()
	if s := l.waitOn.Swap(nil); s != nil {
		s.WhenReady(f)
		return
	}
	f()
}

// Await blocks until the job has ended that made a call return ErrWait. The caller then repeats the
// call. It returns false if stop was closed before. A nil stop is never closed.
func (l *Log) Await(stop <-chan struct{}) bool {
	ready := make(chan struct{})
	l.WhenReady(func() { close(ready) })
	select {
	case <-ready:
		return true
	case <-stop:
		return false
	}
}

// wait returns ErrWait for background work that a segment has started itself.
func (l *Log) wait(s *segment.Segment) error {
	l.waitOn.Store(s)
	return ErrWait
}
