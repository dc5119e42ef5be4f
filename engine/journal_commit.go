package engine

import (
	"errors"
	"fmt"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/journal"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
)

// taken tells how far a journal write has taken the batches of a log.
type taken struct {
	o    *opened
	end  position
	from int64 // offset of the first batch in the write; 0 if the write has none
}

// position is the end of a batch: its offset, and its place in a segment. Without a segment it is
// unknown.
type position struct {
	offset  int64
	segment *segment.Segment
	at      int64
}

// inFlight is the end of the batches that a journal write has taken. It counts only while that write runs.
type inFlight struct {
	write uint64 // journal.Part.Write
	end   position
}

func (c *Config) usesJournal() bool { return c.Durable || c.GroupCommit }

// SharesFlush reports whether the next flush should be Dir.Commit, together with other logs.
// Otherwise it is Sync. Appends continue until a commit begins, so it may still refuse the log.
func (l *Log) SharesFlush() bool {
	if !l.files.config.Load().usesJournal() {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	o := l.mu.o
	if o == nil {
		return true
	}
	from := o.unwrittenFrom(o.inFlight.write)
	return from.segment != o.list.active() || !iosched.StateOf(l.files.dir.disk).Bypasses(from.segment.Size()-from.at, false)
}

// KeepsBypassing reports whether the log should sync its own files whatever SharesFlush says, because it is
// busy and its disk lacks the bandwidth to write it twice. soon equals now, and remains for compatibility.
func (l *Log) KeepsBypassing() (now, soon bool) {
	busyFrom := iosched.StateOf(l.files.dir.disk).BusyFrom
	if busyFrom == 0 || l.SyncsInBackground() {
		return false, false
	}
	v := l.view.Load()
	now = v != nil && v.active().RecentBytes() >= busyFrom
	return now, now
}

// Commit makes everything durable that was appended to the logs before the call, with one flush for
// many logs. committed[i] tells whether that is true for logs[i]. The caller calls Sync for the
// other logs: they have too many new bytes, or the journal has no room (see AwaitRoom). After an
// I/O error the directory is offline. Commit blocks, and may run at the same time as Append.
func (d *Dir) Commit(logs []*Log, committed []bool) error {
	if len(committed) < len(logs) {
		return fmt.Errorf("engine: a commit of %d logs needs as many elements in committed, which has %d", len(logs), len(committed))
	}
	return d.journal.Commit(logs, committed)
}

// StartCommit is Commit for a caller that must not block. It starts one write in q and returns. After
// the write it sets committed and err as Commit does, and then calls done. done may also run before
// StartCommit returns, or within another commit of this directory, so it must not need a lock that the
// caller of a commit holds. If the result is false, nothing was started, and the caller needs Commit:
// the journal is in use, one write is not enough, or q is nil or refuses it.
func (d *Dir) StartCommit(q vfs.Queue, logs []*Log, committed []bool, err *error, done func()) (started bool) {
	return q != nil && len(committed) >= len(logs) && d.journal.StartCommit(q, logs, committed, err, done)
}

// AwaitRoom is for a log that Commit has left out. If the journal is full and room is being made, it
// returns true, and calls retry once, on any goroutine. Otherwise the caller needs Sync.
func (d *Dir) AwaitRoom(retry func()) bool { return d.journal.AwaitRoom(retry) }

// MakingRoom reports whether AwaitRoom would return true. It lets a caller allocate its func only then.
func (d *Dir) MakingRoom() bool { return d.journal.MakingRoom() }

// Commit makes everything durable that was appended before the call, with the journal if possible.
// Otherwise it is the same as Sync.
func (l *Log) Commit() (flushedTo int64, err error) {
	if l.files.config.Load().usesJournal() {
		var done [1]bool
		if err := l.files.dir.Commit([]*Log{l}, done[:]); err != nil || done[0] {
			return l.offsets.flushedTo.Load(), err
		}
	}
	return l.Sync()
}

// take adds the new batches of the log to a journal write. done means that it has nothing new.
func (l *Log) take(part *journal.Part) (_ taken, done bool) {
	l.mu.Lock()
	o, end := l.mu.o, l.offsets.logEnd.Load()
	if l.offsets.flushedTo.Load() >= end {
		l.mu.Unlock()
		return taken{}, true
	}
	if o == nil || o.durable.segment == nil || l.files.offline() != nil {
		l.mu.Unlock()
		return taken{}, false
	}
	from := o.unwrittenFrom(part.Follows)
	if from.offset >= end {
		l.mu.Unlock()
		part.Await()
		return taken{o: o, end: from}, false
	}
	synced, firstOffset := l.offsets.syncedTo.Load(), from.offset
	segments := o.list.segments
	to := position{end, o.list.active(), o.list.active().Size()}
	first, bytes := len(segments)-1, -from.at
	for ; first >= 0; first-- {
		bytes += segments[first].Size()
		if segments[first] == from.segment {
			break
		}
	}
	takes := first >= 0 && !iosched.StateOf(l.files.dir.disk).Bypasses(bytes, part.Alone)
	l.mu.Unlock()
	if !takes {
		return taken{}, false
	}
	if !part.Reserve(l.files.topic, len(segments)-first, int(bytes)) {
		return taken{}, false
	}
	for _, s := range segments[first:] {
		size, next := s.Size(), s.NextOffset()
		if s == to.segment {
			size, next = to.at, to.offset
		}
		if size > from.at {
			e := journal.Entry{Kind: journal.Records, Topic: l.Topic(), ID: l.ID(), Partition: l.Partition(),
				Base: s.Base(), Synced: synced, From: from.offset, To: next}
			if err := s.ReadRaw(part.Add(&e, int(size-from.at)), from.at); err != nil {
				if !errors.Is(err, segment.ErrCold) {
					_ = l.files.fail(err) // the sync of the files returns it
				}
				part.Discard()
				return taken{}, false
			}
		}
		from.offset, from.at = next, 0
	}
	l.mu.Lock()
	o.inFlight = inFlight{part.Write, to}
	l.mu.Unlock()
	return taken{o, to, firstOffset}, false
}

// unwrittenFrom returns where a journal write begins that follows the running write with this number.
// The caller holds Log.mu.
func (o *opened) unwrittenFrom(follows uint64) position {
	if follows != 0 && o.inFlight.write == follows && o.inFlight.end.offset > o.durable.offset {
		return o.inFlight.end
	}
	return o.durable
}

// committed moves the mark of a log after its write is durable. It returns false if the log needs a
// sync of its files, too.
func (l *Log) committed(t taken) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.o == t.o && t.o.durable.segment != nil && t.end.offset >= l.offsets.flushedTo.Load() {
		if durable := max(l.offsets.flushedTo.Load(), t.o.durable.offset); t.from > durable {
			panic(fmt.Sprintf("engine: a journal write continues %s at offset %d, but the log is durable only to %d", l.files.dirName, t.from, durable))
		}
		l.offsets.flushedTo.Store(t.end.offset)
		t.o.durable = t.end
		t.end.segment.WriteBackSoon()
	}
	return l.offsets.flushedTo.Load() >= t.end.offset
}

// endLocked returns the end of the log if all of it is durable. The next write begins there.
func (o *opened) endLocked(offsets *logOffsets) position {
	if offsets.flushedTo.Load() != offsets.logEnd.Load() {
		return position{}
	}
	return position{offsets.logEnd.Load(), o.list.active(), o.list.active().Size()}
}
