package engine

import (
	"errors"
	"math"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/storage/writepath"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
)

// Log is the log of one partition.
//
// Its state is mu.phase. A new log has no folder (phaseNone) before the first append. A log that
// was found on the disk is in phaseClosed if the table of logs tells its ends. Otherwise it is in
// phaseUnknown until a background job has recovered it. The first append or read requests a job
// that opens the files, and returns ErrWait meanwhile. In phaseOpen, mu.o holds the segments with
// the leader epochs, the producers and the transactions. If the log is not used for some time,
// Dir.Tick closes its files again. Remove ends the log (phaseGone).
//
// Jobs that change the list of segments hold the lock work, so only one of them runs at a time.
// Readers take no lock. They load view, which is replaced as a whole and never changed.
//
// Append, AppendFollower and TruncateTo are called by one goroutine at a time, all other methods by
// any goroutine.
type Log struct {
	dir   *Dir
	files partitionFiles

	// Written under mu and read without a lock. syncedTo <= flushedTo <= logEnd, and logStart <=
	// logEnd.
	logStart, logEnd atomic.Int64
	// flushedTo is the offset below which everything is durable, in synced files of the log or in
	// the journal.
	flushedTo atomic.Int64
	// syncedTo is the offset below which everything is in synced files of the log.
	syncedTo      atomic.Int64
	highWatermark atomic.Int64 // the last value given to NoteHighWatermark
	// unstable is the first offset of the oldest unfinished transaction. MaxInt64: none.
	unstable atomic.Int64
	view     atomic.Pointer[view] // the segments; nil while the files are closed
	// waitOn is the segment whose background work made a call return ErrWait.
	waitOn   atomic.Pointer[segment.Segment]
	measured atomic.Pointer[measurement] // result of the last look by Cleanable
	// compaction has the marks of compaction, once the log has been open. nil: all are zero.
	compaction atomic.Pointer[compactionState]
	leaving    atomic.Bool // Leave was called
	// startMoved means that a request has moved LogStart, so whole segments may lie below it.
	startMoved atomic.Bool
	// hasOffsetGaps means that compaction may have removed offsets from this log.
	hasOffsetGaps atomic.Bool

	openAt int32 // index in dir.mu.open; guarded by dir.mu

	// slot is the index in the table of logs; -1: none. It is guarded by tableMu. Here it needs no
	// padding, which matters for many partitions.
	slot int32

	work     sync.Mutex
	flushing sync.Mutex
	tableMu  sync.Mutex

	lastUsed atomic.Int64 // time in ms at which Tick last found the log in use

	// The following fields are guarded by work.
	//
	// previous is an older log with the same name. Its folder must be removed before this log gets
	// one.
	previous *Log
	foreign  bool              // the folder on disk belongs to another topic, according to the table
	ours     bool              // the folder on disk belongs to this topic, according to the table
	wasOpen  bool              // the log has been open since its directory was opened
	commits  writepath.Commits // journal.writing guards it, not work; here it fills padding
	begun    begun             // the first append to the active segment, kept while the files are closed
	redo     *redo             // batches in the journal that the recovery needs; nil: none

	// lastWrite is the sequence of the newest journal write with an entry of this log that is not
	// void. 0: none. It is written under journal.writing.
	lastWrite atomic.Uint64

	// The following fields are guarded by tableMu.

	record logRecord
	// notedEnd is the log end in the last written record. -1: unknown, so the record is written
	// again.
	notedEnd int64

	mu struct {
		sync.Mutex
		phase phase
		// trusted means that the ends of a closed log come from the table, and its files were not
		// checked since the start.
		trusted bool
		jobs    job // jobs that were given to Go and have not ended
		create  bool
		moved   bool  // a Log in another directory has replaced this one
		err     error // error of the last job, returned once by the next call that needs the job
		waiters []func()
		o       *opened // nil unless the phase is phaseOpen
		txns    *txnState
	}
}

// opened is the state that a log keeps in memory while its files are open. Log.mu guards it, except
// for fields with another comment.
type opened struct {
	list   segmentList
	epochs logstate.Epochs

	producers logstate.Producers
	// snapshotAt is the offset in the name of the newest producers file. -1: there were no
	// producers; noSnapshot: there is no usable file.
	snapshotAt int64
	// producersNew is the base offset of the first batch whose producer state is not in that file.
	// MaxInt64: none.
	producersNew int64
	sinceCapture int64 // the same, for the last copy of the producers that was made for writing
	capturedAt   int64 // end of the log at the time of that copy
	snapshotSize int   // size in bytes of the producers file

	epochsDirty bool // leader-epoch-checkpoint does not contain the current epochs yet
	// expiredAt and sealedIdleAt are the times in ms at which Tick last expired producers and
	// closed old segments.
	expiredAt, sealedIdleAt int64
	// flushedAt is the time in ms at which Tick last found no records to flush, or requested a
	// flush.
	flushedAt int64

	names         int      // number of changes of file names in the folder
	namesSynced   int      // how many of these changes are durable
	rootDirty     bool     // the name of the folder itself is not durable
	hasOffsetGaps bool     // the table says that offsets may be missing
	changed       bool     // something was appended since the log was opened
	isCut         bool     // a truncation has lowered the marks, so the table must not get the old end
	journaled     position // end of the batches that are durable; the next journal write begins here
	written       position // end of the batches whose writeback was requested; see journalEarly
	unnoted       int64    // bytes appended since the record in the table was last written
	unsaved       int64    // bytes appended since the producers were last written
	aborts        int      // aborted transactions appended since the log was opened
	abortsNoted   int      // how many of them are written to their index files; guarded by tableMu
	abortsSynced  int      // how many of them are durable; guarded by flushing

	firstTimestamp int64 // timestamp of the first batch in the active segment; -1: none
	begun          begun // the first append to the active segment
	jitter         int64 // ms by which the active segment rolls earlier
	rolling        bool  // appends wait until the roll has happened
	spare          *segment.Spare
	pace           pace

	rebuilt []logstate.CompletedTxn // aborted transactions that a replay found, until their indexes are open

	sums savedSums
	// checker is held while a transaction index is compared with the batches. It keeps the open
	// transactions at the end of the last replay, so that the next segment needs no snapshot.
	checker struct {
		sync.Mutex
		replayed   *logstate.Producers
		replayedTo int64
	}

	// Offsets in the names of the producer files on disk, ascending. Guarded by tableMu.
	snapshots, sidecars []int64
}

// begun tells when a segment got its first batch.
type begun struct{ base, at int64 } // at is in ms; 0: unknown, or no batch yet

type phase uint8

const (
	phaseNone    phase = iota // there is no folder, and the log is empty
	phaseClosed               // the ends are known, and no file is open
	phaseUnknown              // the files must be read to find the ends
	phaseOpen
	phaseGone // removed, or the directory is closed
)

func (p phase) String() string {
	return [...]string{"none", "closed", "unknown", "open", "gone"}[p]
}

// job is a set of background jobs.
type job uint8

const (
	jobOpen job = 1 << iota
	jobRoll
	jobTxns
	jobSpare
	jobNote
	jobIdle
	jobOffsetGaps
	jobCompare

	// awaitedJobs are the jobs for which a call returns ErrWait.
	awaitedJobs = jobOpen | jobRoll | jobTxns | jobOffsetGaps | jobCompare
)

// initialize sets up a new Log with the state that was found when the directory was opened. The
// caller holds dir.mu.
func (l *Log) initialize(d *Dir) {
	l.slot = -1
	l.record = l.newRecord()
	l.unstable.Store(math.MaxInt64)
	if l.previous != nil {
		return
	}
	readable, found := d.mu.folders[l.files.folder]
	if !found {
		if f, ok := d.mu.records[l.record.key]; ok {
			// The folder was removed by hand. Its marks do not apply to the records that will be
			// appended from now on.
			l.files.logWarn("the folder was removed; the log starts again, empty", "logEnd", f.written, "durable", f.durable)
			// The old marks are removed durably before the first append. After a power failure they
			// would hide records that were acknowledged since.
			delete(d.mu.records, l.record.key)
			if err := errors.Join(d.table.release(f.slot), d.table.sync()); err != nil {
				_ = d.fail(err) // each call on the log returns the error
			}
		}
		return
	}
	delete(d.mu.folders, l.files.folder)
	l.mu.phase = phaseUnknown
	l.unstable.Store(0) // no transaction counts as finished before the log was opened
	f, ok := d.mu.records[l.record.key]
	delete(d.mu.records, l.record.key)
	if ok && (f.id == l.files.id || l.files.id.IsZero() || f.id.IsZero()) {
		l.slot, l.record, l.ours = f.slot, f.logRecord, f.id == l.files.id
		l.record.id = l.files.id
		l.logStart.Store(f.logStart)
		l.setDurable(f.durable)
		l.logEnd.Store(max(f.durable, f.logStart))
		l.highWatermark.Store(f.highWatermark)
		l.startMoved.Store(f.startMoved)
		l.takeRedoLocked()
		// After a power failure, a clean slot may be older than the last flush. The log must then
		// be opened to check it.
		if readable && f.clean && l.redo == nil && (d.how == stopClean || f.boot != 0 && f.boot == d.boot) {
			l.mu.phase, l.mu.trusted = phaseClosed, true
			l.logEnd.Store(f.written)
			l.unstable.Store(f.unstable)
			return
		}
	} else if ok {
		// The folder belongs to an earlier topic of this name. Opening the log renames the folder.
		// Until then the slot stays, because it may be all that names the earlier topic.
		l.slot, l.foreign = f.slot, true
		l.takeRedoLocked()
	} else {
		l.logStart.Store(max(0, d.mu.kafka.logStarts[l.files.folder]))
		l.setDurable(max(0, d.mu.kafka.recoveryPoints[l.files.folder]))
		l.logEnd.Store(max(l.logStart.Load(), l.flushedTo.Load()))
		l.highWatermark.Store(max(0, d.mu.kafka.highWatermarks[l.files.folder]))
		l.takeRedoLocked()
	}
	d.enqueueLocked(l)
}

func (l *Log) newRecord() logRecord {
	return logRecord{key: keyOf(l.files.folder), id: l.files.id, snapshot: -1, oldest: -1, unstable: math.MaxInt64}
}

// setDurable sets the mark of a log whose files are synced up to offset, and that has nothing in
// the journal above it.
func (l *Log) setDurable(offset int64) {
	l.syncedTo.Store(offset)
	l.flushedTo.Store(offset)
}

// SetConfig applies changed topic settings.
func (l *Log) SetConfig(c Config) {
	l.dir.mu.Lock()
	shared := l.dir.internLocked(c)
	l.dir.mu.Unlock()
	l.files.config.Store(shared)
}

// Topic, ID and Partition identify the log.
func (l *Log) Topic() string    { return l.files.topic }
func (l *Log) ID() wire.UUID    { return l.files.id }
func (l *Log) Partition() int32 { return l.files.partition }

// LogStart returns the first readable offset.
func (l *Log) LogStart() int64 { return l.logStart.Load() }

// LogEnd returns the next offset to be written. It is a lower bound while Ready returns ErrWait.
func (l *Log) LogEnd() int64 { return l.logEnd.Load() }

// FlushedTo returns the first offset that is not known to be durable.
func (l *Log) FlushedTo() int64 { return l.flushedTo.Load() }

// HighWatermark returns the last value given to NoteHighWatermark, even before a restart. The
// result is always between LogStart and LogEnd.
func (l *Log) HighWatermark() int64 {
	return min(max(l.highWatermark.Load(), l.logStart.Load()), l.logEnd.Load())
}

// NoteHighWatermark stores the high watermark for the next start. It costs one atomic store.
func (l *Log) NoteHighWatermark(offset int64) { l.highWatermark.Store(offset) }

// Size returns the number of bytes in all segments, or 0 for a log that was not recovered yet.
func (l *Log) Size() int64 {
	if v := l.view.Load(); v != nil {
		return v.size()
	}
	l.tableMu.Lock()
	defer l.tableMu.Unlock()
	return l.record.size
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
	err := l.takeErrLocked()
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
// differ, the folder was replaced, for example from a backup, and the ends of the log are unknown.
func (l *Log) compareJob() {
	l.work.Lock()
	r := l.recordCopy()
	info, err := l.dir.fs.Stat(l.files.path(offsetName(r.activeBase, logSuffix)))
	same := err == nil && info.Size() == r.activeSize
	if same && l.dir.how != stopClean && r.written > r.activeBase {
		// A volume that was mounted again may have lost the record of a roll.
		_, err = l.dir.fs.Stat(l.files.path(offsetName(r.written, logSuffix)))
		same = err != nil
	}
	l.mu.Lock()
	if l.mu.phase == phaseClosed && l.mu.trusted {
		l.mu.trusted = false
		if !same {
			l.mu.phase = phaseUnknown
		}
	}
	l.mu.Unlock()
	l.work.Unlock()
	l.end(jobCompare, nil)
}

// Failed reports whether the log is offline until the next start. Its directory has failed, or its
// own files are damaged or cannot be reached.
func (l *Log) Failed() bool { return l.files.offline() != nil }

// Damaged reports whether durable records are missing from the files of the log, or were changed
// there. The log is then offline, or refuses only reads of the damaged part.
func (l *Log) Damaged() bool { return l.files.damaged.Load() && l.dir.Err() == nil }

// exact reports whether the record in the table describes the log completely.
func (l *Log) exact() bool {
	l.mu.Lock()
	unknown := l.mu.phase == phaseUnknown
	l.mu.Unlock()
	return !unknown && l.files.failed.Load() == nil
}

// onDisk reports whether the log has a folder.
func (l *Log) onDisk() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.phase == phaseClosed || l.mu.phase == phaseUnknown || l.mu.phase == phaseOpen
}

func (l *Log) gone() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.phase == phaseGone
}

// takeErrLocked returns the error of the last background job once. The following call tries again.
func (l *Log) takeErrLocked() error {
	err := l.mu.err
	l.mu.err = nil
	return err
}

// begin marks a job as running. It returns false if the job is running already, or the log was
// removed.
func (l *Log) begin(a job) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.jobs&a != 0 || l.mu.phase == phaseGone {
		return false
	}
	l.mu.jobs |= a
	return true
}

// end marks a job as finished and calls the waiters.
func (l *Log) end(a job, err error) {
	l.mu.Lock()
	l.mu.jobs &^= a
	var waiters []func()
	if a&awaitedJobs != 0 {
		if err != nil {
			l.mu.err = err
		}
		waiters, l.mu.waiters = l.mu.waiters, nil
	}
	l.mu.Unlock()
	for _, f := range waiters {
		f()
	}
}

// request gives a job to DirOptions.Go, unless it is running already, and returns ErrWait.
func (l *Log) request(a job) error {
	if !l.begin(a) {
		return ErrWait
	}
	switch a {
	case jobOpen:
		l.dir.o.Go(l.openJob)
	case jobRoll:
		l.dir.o.Go(l.rollJob)
	case jobTxns:
		l.dir.o.Go(l.txnsJob)
	case jobSpare:
		l.dir.o.Go(l.spareJob)
	case jobNote:
		l.dir.o.Go(l.noteJob)
	case jobIdle:
		l.dir.o.Go(l.idleJob)
	case jobOffsetGaps:
		l.dir.o.Go(l.offsetGapsJob)
	case jobCompare:
		l.dir.o.Go(l.compareJob)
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
