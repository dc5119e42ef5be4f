package engine

import (
	"io/fs"
	"sync/atomic"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/journal"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
)

// A batch of a durable topic is appended to its segment, and is then only in the page cache or in
// buffers. Commit copies it into the write-ahead log (package journal). From then on it is durable,
// and FlushedTo covers it. The segments are synced later, by a checkpoint, and syncedTo follows. So
// even after kill -9 the journal may have the only copy of durable batches (see journal_replay.go).
// A log with many new bytes syncs its own files instead (writepath.Disk.Bypasses).
//
// A recovery must not restore batches that were truncated or deleted. So every change of a log
// other than an append first syncs its files, and then writes a void entry. This entry cancels all
// earlier entries of the log (leaveJournal). It is written for a truncation, for ResetTo and Renew,
// for the deletion of a topic, and when the directory of a damaged log is renamed. Retention needs
// no void entry, because a recovery ignores batches below the first segment. Compaction needs none:
// before it changes a part of a log, the table of logs durably has a syncedTo above that part, and
// a recovery ignores entries below it.
//
// Log.mu may be locked while the journal holds its locks, but none of the other locks of a Log.

// newJournal connects a journal to the directory.
func (d *Dir) newJournal() *journal.Journal[*Log, taken] {
	// Thousands of segments can use up their budget, and then need the largest journal.
	budget := segment.NewBudget(d.budgetBytes)
	return journal.New(journal.Options[*Log, taken]{
		Dir:        d.journalFiles,
		FileBytes:  d.o.JournalBytes,
		Reserve:    budget.Reserve,
		Release:    budget.Release,
		Disk:       d.disk,
		Log:        d.o.Log,
		Clock:      d.o.Clock,
		Now:        d.now.Load,
		Background: d.o.Background,
		Take:       (*Log).take,
		Committed:  (*Log).committed,
		Identity:   func(l *Log) (string, wire.UUID, int32) { return l.files.topic, l.files.id, l.files.partition },
		LastWrite:  func(l *Log) *atomic.Uint64 { return &l.lastWrite },
		SyncLogs:   func(logs []*Log) error { return d.failCheckpoint(d.syncLogs(logs)) },
		SyncMarks:  func() error { return d.failCheckpoint(d.table.Sync()) },
		Mark:       func() error { return d.writeVersion(versionJournal) },
		Fail:       d.fail,
		Err:        d.unusable,
		NoRoom:     d.noRoom,
		Closed:     d.closed.Load,
	})
}

// listJournal finds the files of the journal among the entries of the directory, whose identity is
// known.
func (d *Dir) listJournal(entries []fs.DirEntry) (journal.Listing, error) {
	d.journalFiles = journal.Dir{FS: d.fs, Path: d.o.Path, ID: d.meta.directoryID, Marked: d.meta.version == versionJournal}
	return d.journalFiles.List(entries)
}

// JournalStats counts the work of the journal since the start.
type JournalStats struct {
	Groups uint64 // writes to the journal, each with one flush
	Bytes  uint64 // bytes of these writes
	Voids  uint64 // writes with a void entry
	Synced uint64 // syncs of logs in the background
	Budget int64  // most new bytes of one log that a write takes
	// Submitted is the part of Groups for which no thread has waited.
	Submitted uint64
	Waits     uint64 // times that backpressure has held a log back, because the journal was full
	Size      int64  // bytes of the files
}

// JournalStats returns the counters of the journal.
func (d *Dir) JournalStats() JournalStats {
	s := d.journal.Stats()
	return JournalStats{s.Writes, s.Bytes, s.Voids, s.Synced, iosched.StateOf(d.disk).JournalLimit(), s.Submitted, s.Waits, s.Size}
}

// leaveJournal makes the journal forget a log, before its records are removed or replaced. The
// records in the journal are made durable in the files of the log first. No append may run at the
// same time. The caller holds work, and flushing unless the files are closed.
func (l *Log) leaveJournal() error {
	l.mu.Lock()
	if o := l.mu.o; o != nil {
		o.durable = position{} // no later write takes records that are about to be removed
		o.inFlight = inFlight{}
	}
	l.mu.Unlock()
	j := l.files.dir.journal
	if !j.Knows(l) {
		return nil
	}
	if err := l.flush(); err != nil {
		return err
	}
	return j.Void(l)
}

// forgetInJournal cancels the entries of a log whose partition directory is about to be removed.
func (d *Dir) forgetInJournal(l *Log) error {
	return d.journal.Forget(l, d.space.refused.Load() || d.space.low.Load())
}

// endJournal removes the journal after all logs were synced, so that Kafka and earlier versions can
// use the directory.
func (d *Dir) endJournal() error {
	if removed, err := d.journal.Remove(); !removed {
		return err
	}
	err := d.withReserve(func() error { return d.writeVersion(versionKafka) })
	if isFull(err) {
		d.o.Log.Warn("the disk has no room for a new "+metaName+": Kafka refuses the directory until the next clean stop", "path", d.o.Path)
		return nil
	}
	return err
}
