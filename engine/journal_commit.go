package engine

import (
	"errors"
	"fmt"

	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/internal/storage/writepath"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
)

// taken is a log in the current write.
type taken struct {
	l   *Log
	o   *opened
	end position
	at  int // index in the arguments of Commit
}

// position is the end of a batch: its offset, and its place in a segment. Without a segment it is
// unknown.
type position struct {
	offset  int64
	segment *segment.Segment
	at      int64
}

// journalPosition tells how far the journal has followed an open log. Log.mu guards it.
type journalPosition struct {
	durable  position // end of the batches that are durable; the next journal write begins here
	previous int64    // bytes by which durable has moved last
	bypassed bool     // a sync of the files has moved it, and not the journal
}

// advance notes that the batches up to end are durable.
func (p *journalPosition) advance(end position, bypassed bool) {
	if end.segment == p.durable.segment && end.at > p.durable.at {
		p.previous = end.at - p.durable.at
	}
	p.durable = end
	p.bypassed = bypassed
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
	if o == nil || o.journal.durable.segment != o.list.active() {
		return true
	}
	bytes := o.list.active().Size() - o.journal.durable.at
	if o.journal.bypassed {
		if latency, behind := l.files.dir.disk.Behind(); behind {
			return !writepath.KeepsBypassing(bytes, o.journal.previous, latency)
		}
	}
	return !writepath.Bypasses(bytes, writepath.ManyLogs)
}

// KeepsBypassing is for a directory in which several logs are syncing their own files. now tells whether
// this log should do so next, and soon whether its last commit was large enough to expect that.
func (l *Log) KeepsBypassing() (now, soon bool) {
	latency, behind := l.files.dir.disk.Behind()
	l.mu.Lock()
	defer l.mu.Unlock()
	o := l.mu.o
	if !behind || o == nil || o.journal.durable.segment != o.list.active() {
		return false, false
	}
	now = writepath.KeepsBypassing(o.list.active().Size()-o.journal.durable.at, o.journal.previous, latency)
	return now, now || o.journal.previous >= threshold.Bytes(writepath.LeastBypass)
}

// Commit makes everything durable that was appended to the logs before the call, with one flush for
// many logs. committed[i] tells whether that is true for logs[i]. The caller calls Sync for the
// other logs: they have too many new bytes, or the journal has no room (see AwaitRoom). After an
// error the directory is offline. Commit blocks, and may run at the same time as Append.
func (d *Dir) Commit(logs []*Log, committed []bool) error {
	j := &d.journal
	clear(committed)
	j.lock()
	defer j.writing.Unlock()
	limit := writeLimit()
	for next, need := 0, 0; next < len(logs); {
		if err := d.Err(); err != nil {
			return err
		}
		room := j.room(need)
		if room == 0 {
			if len(logs) > journalBurst { // so many logs should not wait for a tick to get the first file
				j.want()
			}
			return nil
		}
		j.begin()
		for ; next < len(logs); next++ {
			if need, committed[next] = j.take(logs[next], next, min(room, limit), len(logs)); need > 0 {
				break // this log begins the next write
			}
		}
		if len(j.taken) == 0 {
			if j.current.end == 0 { // not even an empty file has room for this log
				next, need = next+1, 0
			}
			continue
		}
		if err := j.write(); err != nil {
			return unlessFull(err) // the files of the logs may need no new block
		}
		if err := d.Err(); err != nil {
			return err // the directory has gone offline during the write, so no mark may move
		}
		for _, t := range j.taken {
			committed[t.at] = t.l.committed(t)
		}
	}
	return nil
}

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

// writeLimit returns the size of the largest write. It must hold all that the journal takes of one log.
func writeLimit() int { return max(threshold.Count(journalWriteLimit), 1<<10) }

// begin starts an empty write.
func (j *journal) begin() {
	j.buf = extend(j.buf[:0], writeHeaderSize)
	clear(j.taken)
	j.taken = j.taken[:0]
}

// take adds the new batches of a log to the write. If the write would get larger than most bytes, need
// is the size of a write with this log alone. done means that the log has nothing new. logs is the
// number of logs in the commit.
func (j *journal) take(l *Log, at, most, logs int) (need int, done bool) {
	l.mu.Lock()
	o, end := l.mu.o, l.offsets.logEnd.Load()
	if l.offsets.flushedTo.Load() >= end {
		l.mu.Unlock()
		return 0, true
	}
	if o == nil || o.journal.durable.segment == nil || l.files.offline() != nil {
		l.mu.Unlock()
		return 0, false
	}
	from := o.journal.durable
	synced := l.offsets.syncedTo.Load()
	segments := o.list.segments
	to := position{end, o.list.active(), o.list.active().Size()}
	first, bytes := len(segments)-1, -from.at
	for ; first >= 0; first-- {
		bytes += segments[first].Size()
		if segments[first] == from.segment {
			break
		}
	}
	takes := first >= 0 && !writepath.Bypasses(bytes, logs)
	l.mu.Unlock()
	if !takes {
		return 0, false
	}
	start := len(j.buf)
	if size := int(bytes) + (len(segments)-first)*(entryHeader+len(l.files.topic)); start+size > most {
		return writeHeaderSize + size, false
	}
	for _, s := range segments[first:] {
		size, next := s.Size(), s.NextOffset()
		if s == to.segment {
			size, next = to.at, to.offset
		}
		if size > from.at {
			e := entry{kind: entryRecords, topic: l.Topic(), id: l.ID(), partition: l.Partition(), base: s.Base(), synced: synced, from: from.offset, to: next}
			j.buf = e.append(j.buf, int(size-from.at))
			if err := s.ReadRaw(j.buf[len(j.buf)-int(size-from.at):], from.at); err != nil {
				if !errors.Is(err, segment.ErrCold) {
					_ = l.files.fail(err) // the sync of the files returns it
				}
				j.buf = j.buf[:start]
				return 0, false
			}
		}
		from.offset, from.at = next, 0
	}
	if len(j.buf) > start { // only now, because a later segment may have been unreadable
		j.taken = append(j.taken, taken{l, o, to, at})
	}
	return 0, false
}

// committed moves the mark of a log after its write is durable. It returns false if the log needs a
// sync of its files, too.
func (l *Log) committed(t taken) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.o == t.o && t.o.journal.durable.segment != nil && t.end.offset >= l.offsets.flushedTo.Load() {
		l.offsets.flushedTo.Store(t.end.offset)
		t.o.journal.advance(t.end, false)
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

// write puts the collected entries into the current file and flushes it.
func (j *journal) write() error {
	f := j.current
	if j.mustRestate() {
		if err := j.restate(f); err != nil {
			return err
		}
	}
	settled := j.seal()
	if err := j.put(f, j.buf, settled); err != nil {
		return err
	}
	j.noteWritten()
	return nil
}

// mustRestate reports whether the current file has old writes which the disk does not call settled.
func (j *journal) mustRestate() bool {
	f := j.current
	return f.end == 0 && f.last != 0 && j.settledOnDisk <= f.last
}

// seal completes the bytes of the write, and returns the value of settled in them.
func (j *journal) seal() (settled uint64) {
	settled = j.settled.Load()
	j.buf = endWrite(j.buf, j.sequence, settled, j.d.meta.directoryID)
	if f := j.current; f.end == 0 {
		copy(f.head, j.buf)
	}
	return settled
}

// noteWritten notes that the current file has the collected entries.
func (j *journal) noteWritten() {
	f := j.current
	for _, t := range j.taken {
		if t.l.lastWrite.Load() < f.first {
			f.logs = append(f.logs, t.l)
		}
		t.l.lastWrite.Store(f.last)
	}
	f.entries += len(j.taken)
	j.writes.Add(1)
	j.bytes.Add(uint64(len(j.buf)))
}

// restate begins a reused file with an empty write, which says that the old writes are settled. It
// changes only the first sector. So a power cut leaves either all old writes or none.
func (j *journal) restate(f *journalFile) error {
	settled := j.settled.Load()
	sealWrite(f.head[:writeHeaderSize], j.sequence, settled, j.d.meta.directoryID)
	return j.put(f, f.head, settled)
}

// put durably appends a complete write to a file. A failed flush is final, because the kernel may
// have dropped the write. A write finds no space if a copy of the file shares its blocks. That
// affects no earlier write, and the next one takes its place.
func (j *journal) put(f *journalFile, b []byte, settled uint64) error {
	began := j.beginPut()
	_, err := f.file.WriteAt(b, f.end) // the file is open with vfs.Dsync
	return j.endPut(f, len(b), settled, began, err)
}

// beginPut counts a write that begins, and returns the time.
func (j *journal) beginPut() int64 {
	j.d.syncs.begun.Add(1)
	return j.d.o.Clock()
}

// endPut takes the result of a write of n bytes.
func (j *journal) endPut(f *journalFile, n int, settled uint64, began int64, err error) error {
	j.d.syncs.ended.Add(1)
	if err != nil {
		if sync := (*vfs.SyncError)(nil); errors.As(err, &sync) && isFull(sync.Err) {
			j.refusedAt = j.sequence
			return j.d.noRoom()
		}
		return j.d.fail(fmt.Errorf("journal: %w", err))
	}
	j.d.disk.Committed(int64(n), j.d.o.Clock()-began, true)
	if f.first == 0 {
		f.first, f.since = j.sequence, j.d.now.Load()
	}
	f.end += int64(n)
	f.last, j.settledOnDisk = j.sequence, settled
	j.sequence++
	return nil
}
