package engine

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/internal/storage/writepath"
	"github.com/millrace/millrace/internal/vfs"
)

// The journal makes appends to many logs durable with one write and one flush.
//
// A batch of a topic with the durability fsync is appended to its segment, and is then only in the
// page cache or in buffers. Commit copies the new batches of several logs into a journal file with
// one journal write. From then on they are durable, and FlushedTo of each log covers them. The
// segments are written and synced later, in the background (settle), and syncedTo follows. A journal
// file is reused once all its logs are synced, and then the table of logs. So even after kill -9 the
// journal may have the only copy of durable batches.
//
// Commit never waits for room in the journal. If there is none, the caller holds its producers back
// until there is (AwaitRoom). A log with many new bytes syncs its own files (writepath.Bypasses).
//
// After a crash, each log takes its batches from the journal while it verifies its segments (see
// journal_replay.go).
//
// A recovery must not restore batches that were truncated or deleted. So every change of a log
// other than an append first syncs its files, and then writes a void entry. This entry cancels all
// earlier entries of the log (leaveJournal). It is written for a truncation, for ResetTo and Renew,
// for the deletion of a topic, and when the directory of a damaged log is renamed. Retention needs
// no void entry, because a recovery ignores batches below the first segment. Compaction needs none:
// before it changes a part of a log, the table of logs durably has a syncedTo above that part, and
// a recovery ignores entries below it.
//
// Journal writes are ordered by their sequence numbers. Files are reused in the order in which they
// were written, so a void entry outlives the entries in earlier files. A torn write could still
// destroy a void entry and leave the entries before it in the same file. So a file is overwritten
// only when the disk says that all its writes are settled (see restate). The layout of a write is
// in docs/format.md.
type journal struct {
	d *Dir
	// writing is held during a journal write, from the reading of its batches up to the move of
	// the marks. Log.mu may be locked meanwhile, but none of the other locks of a Log.
	writing sync.Mutex
	making  sync.Mutex // held while a job makes a file; locked before writing

	// The following fields are guarded by writing.

	current  *journalFile
	full     []*journalFile // full files in the order in which they were written; their logs are not synced yet
	free     []*journalFile // free files in the order in which they became free
	files    int
	number   uint64 // number in the name of the next file
	sequence uint64 // sequence of the next write
	missed   bool   // there were commits before the first file; Tick makes it
	settling bool   // jobs sync the logs of full files
	marked   bool   // meta.properties says that there may be a journal
	buf      []byte
	taken    []taken
	// stalled has the calls of AwaitRoom, and stuck means that the last checkpoint has failed.
	stalled  []func()
	stuck    bool
	busyLogs int // number of logs in the last checkpoint
	// bytesBefore is the value of bytes at the start of that checkpoint, and bytesDuring its rise until the end.
	bytesBefore, bytesDuring uint64
	// submitted is the commit of StartCommit.
	submitted submission
	// settledOnDisk is the value of settled in the newest write on the disk. A recovery looks at
	// all writes from there on.
	settledOnDisk uint64
	// refusedAt is the sequence of the last write that found no space; 0: none. That write may be
	// on the disk nevertheless.
	refusedAt uint64
	// owed holds removed logs, by directory name, whose void entry found no room on a full disk.
	// The entry is written before the partition directory is created again. A crash before that may
	// bring back the old log, as a crash before its removal would.
	owed map[string]*Log

	settled atomic.Uint64             // the logs of all writes below this sequence are synced
	wanted  atomic.Bool               // a job will make a file
	failed  atomic.Int64              // time in ms of the last failed attempt to make a file
	queue   atomic.Pointer[vfs.Queue] // the queue of the last StartCommit
	old     replay                    // what a crash has left

	writes, bytes, voids, synced, submits atomic.Uint64 // see JournalStats
}

// Sizes in bytes.
const (
	journalBlock      = vfs.Block // writes begin at a multiple of this
	journalLeastRoom  = 16 << 10  // a file with less room is full
	journalWriteLimit = 1 << 20   // largest write
)

const (
	// journalFiles limits the files if DirOptions.JournalBytes gives their size.
	journalFiles = 9
	// journalStep is the number of logs that a checkpoint writes back and syncs together.
	journalStep = 32
	// journalBurst limits the logs that a checkpoint syncs together while they have unwritten bytes, because
	// a sync takes no turns at the disk.
	journalBurst = 6
	// journalRetry is the time in ms after which a file is tried again that could not be made.
	journalRetry = 60_000
)

// JournalStats counts the work of the journal since the start.
type JournalStats struct {
	Groups uint64 // writes to the journal, each with one flush
	Bytes  uint64 // bytes of these writes
	Voids  uint64 // writes with a void entry
	Synced uint64 // syncs of logs in the background
	Budget int64  // most new bytes of one log that a write takes
	// Submitted is the part of Groups for which no thread has waited.
	Submitted uint64
}

// JournalStats returns the counters of the journal.
func (d *Dir) JournalStats() JournalStats {
	j := &d.journal
	return JournalStats{j.writes.Load(), j.bytes.Load(), j.voids.Load(), j.synced.Load(), threshold.Bytes(writepath.MostJournaled), j.submits.Load()}
}

// tick syncs the logs of a file that is in use for long, and repeats work that has failed.
func (j *journal) tick(now int64) {
	if at := j.failed.Load(); at != 0 && now-at >= journalRetry {
		j.failed.Store(0)
	}
	j.lock()
	defer j.writing.Unlock()
	maxAge := j.usage().MaxAge()
	isOld := func(f *journalFile) bool { return f != nil && f.first != 0 && now-f.since >= maxAge }
	if isOld(j.current) {
		j.retire()
	}
	if len(j.full) > 0 && isOld(j.full[0]) {
		j.startSettling()
	}
	if len(j.owed) > 0 && !j.d.space.low.Load() {
		for _, dirName := range slices.Sorted(maps.Keys(j.owed))[:min(len(j.owed), threshold.Count(journalStep))] {
			if j.voidOwedLocked(dirName) != nil {
				break // the disk is full, or Tick returns the error
			}
		}
	}
	// The first file is made here, so that it does not slow down the start, and a process that ends
	// soon needs none.
	if j.missed && j.files == 0 {
		j.want()
	}
}

// end removes the journal after all logs were synced, so that Kafka and earlier versions can use
// the directory.
func (j *journal) end() error {
	j.close()
	j.lock()
	defer j.writing.Unlock()
	if j.old.left > 0 || !j.marked {
		return nil // a log that cannot be reached needs the old files
	}
	if err := j.removeFiles(); err != nil {
		return err
	}
	j.marked = false
	err := j.d.withReserve(func() error { return j.d.writeVersion(versionKafka) })
	if isFull(err) {
		j.d.o.Log.Warn("the disk has no room for a new "+metaName+": Kafka refuses the directory until the next clean stop", "path", j.d.o.Path)
		return nil
	}
	return err
}

// close closes the files and leaves their contents.
func (j *journal) close() {
	j.making.Lock() // a job that comes later finds the directory closed
	defer j.making.Unlock()
	j.lock()
	defer j.writing.Unlock()
	for _, f := range slices.Concat(j.full, j.free, []*journalFile{j.current}) {
		if f != nil {
			_ = f.file.Close() // all writes were synced
			j.d.budget.Release(f.size)
		}
	}
	j.full = nil
	j.free = nil
	j.current = nil
}
