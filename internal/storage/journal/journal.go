// Package journal is the write-ahead log of a log directory. Its group commit makes the appends to many
// logs durable with one write and one flush.
//
// A commit copies the new batches of several logs into a journal file. The logs write and sync their own
// files later. A checkpoint syncs the logs of the full files, and then their marks, after which these
// files are reused. The writes below the oldest one that is still needed are called settled.
//
// Commit never waits for room. If there is none, the caller holds its producers back (AwaitRoom).
//
// A recovery must not restore batches that were truncated or deleted. A void entry therefore cancels all
// earlier entries of its log.
//
// Journal writes are ordered by their sequence numbers. Files are reused in the order in which they
// were written, so a void entry outlives the entries in earlier files. A torn write could still
// destroy a void entry and leave the entries before it in the same file. So a file is overwritten
// only when the disk says that all its writes are settled (see restate). The layout of a write is
// in docs/format.md.
//
// docs/design/write-path.md describes the design as a whole.
package journal

import (
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/wire"
)

// Options connect a journal to its log directory. L is a log, and E is the end of some of its batches.
type Options[L comparable, E any] struct {
	Dir
	FileBytes  int64 // size of each file; 0: it follows the load
	Disk       *iosched.Disk
	Log        *slog.Logger
	Clock      func() int64 // ns of a monotonic clock
	Now        func() int64 // ms, as Tick gets them
	Background func(job func())
	// Reserve takes disk space for a file, beyond the budget if it is needed. Release returns it.
	Reserve func(bytes int64, needed bool) bool
	Release func(bytes int64)

	// Take adds the new batches of a log to a write, or leaves the log out. done means that it has nothing
	// new. Committed follows when they are durable, and returns false if the log needs a sync nevertheless.
	// Both delay other writes, and may run at the same time.
	Take      func(l L, part *Part) (end E, done bool)
	Committed func(l L, end E) bool
	Identity  func(l L) (topic string, id wire.UUID, partition int32)
	// LastWrite returns a value that the log keeps for the journal: the sequence of its newest entry.
	LastWrite func(l L) *atomic.Uint64

	// SyncLogs syncs the files of some logs, and SyncMarks the notes of how far the logs are synced.
	SyncLogs  func(logs []L) error
	SyncMarks func() error
	// Mark makes Dir.Marked durable. It precedes the first file.
	Mark func() error

	// Fail takes the directory offline, and returns what Err returns from then on.
	Fail func(err error) error
	Err  func() error
	// NoRoom returns the error for a full disk, which takes nothing offline.
	NoRoom func() error
	Closed func() bool
}

// Journal is the write-ahead log of one log directory.
type Journal[L comparable, E any] struct {
	o Options[L, E]
	// The locks are taken in this order. write.go describes the steps of a write.
	making sync.Mutex // held while a job makes a file
	turn   sync.Mutex // held while a write is prepared and submitted, and to keep new writes out
	mu     sync.Mutex // not held across a write or a sync, because the end of each write needs it

	// The following fields are guarded by turn.

	part   Part
	marked bool // meta.properties says that there may be a journal

	// The following fields are guarded by mu. A change of current also needs the turn and drain.

	ring     [mostRunning]write[L, E]
	blank    write[L, E]    // the write without entries of restate
	running  []*write[L, E] // submitted writes that have not finished, the oldest first
	prepared uint64         // id of the last write
	// These are the numbers of the last write that was submitted, that has finished, and that has
	// finished without moving its marks.
	numbered, finishedTo, lastFailed uint64
	finished                         sync.Cond // finishedTo has risen
	due                              []func()  // see callDone

	current       *file[L]
	full          []*file[L] // full files in the order in which they were written; their logs are not synced yet
	free          []*file[L] // free files in the order in which they became free
	files         int
	number        uint64 // number in the name of the next file
	sequence      uint64 // sequence of the next write that finishes
	missed        bool   // there were commits before the first file; Tick makes it
	checkpointing bool   // jobs sync the logs of full files
	// stalled has the calls of AwaitRoom, and stuck means that the last checkpoint has failed.
	stalled  []func()
	stuck    bool
	busyLogs int // number of logs in the last checkpoint
	// bytesBefore is the value of bytes at the start of that checkpoint, and bytesDuring its rise until the end.
	bytesBefore, bytesDuring uint64
	// settledOnDisk is the value of settled in the newest write on the disk. A recovery looks at
	// all writes from there on.
	settledOnDisk uint64
	// refusedAt is the sequence of the last write that was refused or failed; 0: none. That write may be
	// on the disk nevertheless.
	refusedAt uint64
	orphan    orphan
	// owed holds removed logs, by directory name, whose void entry found no room on a full disk.
	// The entry is written before the partition directory is created again. A crash before that may
	// bring back the old log, as a crash before its removal would.
	owed map[string]L
	old  oldFiles

	settled  atomic.Uint64 // the logs of all writes below this sequence are synced
	wanted   atomic.Bool   // a job will make a file
	failed   atomic.Int64  // time in ms of the last failed attempt to make a file
	cutShort atomic.Bool   // a write has ended with vfs.ErrUnfinished

	writes, bytes, voids, synced, submits atomic.Uint64 // see Stats
	waits                                 atomic.Uint64
	size                                  atomic.Int64
	begun, ended                          atomic.Uint64 // see Flushes
}

// Sizes in bytes.
const (
	leastRoom = 16 << 10 // a file with less room is full
	mostWrite = 1 << 20  // largest write
)

const (
	// MostFiles limits the files if Options.FileBytes gives their size.
	MostFiles = 9
	// Step is the number of logs that a checkpoint writes back and syncs together.
	Step = 32
	// fewLogs is the number of logs that may sync their own files until a tick makes the first file.
	fewLogs = 6
	// retryAfter is the time in ms after which a file is tried again that could not be made.
	retryAfter = 60_000
)

// New returns a journal without files. Start comes next.
func New[L comparable, E any](o Options[L, E]) *Journal[L, E] {
	j := &Journal[L, E]{o: o, sequence: 1, marked: o.Marked, owed: map[string]L{}}
	j.finished.L = &j.mu
	connect := func(w *write[L, E]) {
		w.io.Ended = func(err error) { j.end(w, err) }
		w.io.Then = j.callDone
	}
	connect(&j.blank)
	for i := range j.ring {
		connect(&j.ring[i])
	}
	return j
}

// Stats counts the work since the start.
type Stats struct {
	Writes    uint64 // each with one flush
	Bytes     uint64
	Voids     uint64 // writes with a void entry
	Synced    uint64 // logs that checkpoints have synced
	Submitted uint64 // writes of StartCommit
	Waits     uint64 // times that a log has waited for room
	Size      int64  // bytes of the files that were made
}

// Stats returns the counters. It does not wait for a write.
func (j *Journal[L, E]) Stats() Stats {
	return Stats{j.writes.Load(), j.bytes.Load(), j.voids.Load(), j.synced.Load(), j.submits.Load(), j.waits.Load(), j.size.Load()}
}

// Flushes returns the number of writes that have ended, with any result, and whether one is running.
func (j *Journal[L, E]) Flushes() (ended uint64, running bool) {
	ended = j.ended.Load()
	return ended, j.begun.Load() > ended
}

// Tick syncs the logs of a file that is in use for long, and repeats work that has failed.
func (j *Journal[L, E]) Tick(now int64, lowSpace bool) {
	if at := j.failed.Load(); at != 0 && now-at >= retryAfter {
		j.failed.Store(0)
	}
	j.lock()
	defer j.unlock()
	j.drain() // the checkpoint of a retired file must know all its logs
	maxAge := j.usage().MaxAge()
	isOld := func(f *file[L]) bool { return f != nil && f.first != 0 && now-f.since >= maxAge }
	if isOld(j.current) {
		j.retire()
	}
	if len(j.full) > 0 && isOld(j.full[0]) {
		j.startCheckpoint()
	}
	if len(j.owed) > 0 && !lowSpace {
		for _, dirName := range slices.Sorted(maps.Keys(j.owed))[:min(len(j.owed), threshold.Count(Step))] {
			if j.voidOwedLocked(dirName) != nil {
				break // the disk is full, or the directory is offline
			}
		}
	}
	// The first file is made here, so that it does not slow down the start, and a process that ends
	// soon needs none.
	if j.missed && j.files == 0 {
		j.want()
	}
}
