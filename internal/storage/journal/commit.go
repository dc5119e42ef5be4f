package journal

import (
	"errors"
	"fmt"

	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/internal/vfs"
)

// taken is a log in the current write.
type taken[L, E any] struct {
	l   L
	end E
	at  int // index in the arguments of Commit
}

// Commit makes the new batches of the logs durable, with as few writes as possible. committed[i] is false
// if Options.Take has left logs[i] out, or if the journal has no room (see AwaitRoom). After an error the
// directory is offline. Commit blocks.
func (j *Journal[L, E]) Commit(logs []L, committed []bool) error {
	clear(committed)
	j.lock()
	defer j.writing.Unlock()
	for next, need := 0, 0; next < len(logs); {
		if err := j.o.Err(); err != nil {
			return err
		}
		room := j.room(need)
		if room == 0 {
			if len(logs) > fewLogs {
				j.want()
			}
			return nil
		}
		next, need = j.collect(logs, committed, next, room)
		if len(j.taken) == 0 {
			if j.current.end == 0 { // not even an empty file has room for this log
				next, need = next+1, 0
			}
			continue
		}
		if !j.finish(j.write(), committed) {
			return j.o.Err()
		}
	}
	return nil
}

// collect begins a write of at most room bytes with the new batches of the logs from index next on. It
// returns the index of the first log that does not fit, and the size of a write with that log alone.
func (j *Journal[L, E]) collect(logs []L, committed []bool, next, room int) (rest, need int) {
	j.begin()
	most := min(room, max(threshold.Count(mostWrite), 1<<10)) // it must hold all that Take adds of one log
	for ; next < len(logs); next++ {
		if need, committed[next] = j.take(logs[next], next, most, len(logs) == 1); need > 0 {
			break // this log begins the next write
		}
	}
	return next, need
}

// finish moves the marks of the collected logs after a write with this result. If it returns false, they
// have not moved. The directory is then offline, or the disk is full, where the files of the logs may need
// no new block.
func (j *Journal[L, E]) finish(result error, committed []bool) bool {
	if result != nil || j.o.Err() != nil { // the directory may have gone offline during the write
		return false
	}
	for _, t := range j.taken {
		committed[t.at] = j.o.Committed(t.l, t.end)
	}
	return true
}

// begin starts an empty write.
func (j *Journal[L, E]) begin() {
	j.buf = extend(j.buf[:0], writeHeaderSize)
	clear(j.taken)
	j.taken = j.taken[:0]
}

// Part is the place of one log in the current write.
type Part struct {
	Alone bool // the commit has no other log

	buf   []byte
	start int // length of buf before the entries of this log
	most  int // limit of the write in bytes
	need  int // see take
}

// Reserve reports whether the write has room for so many entries of a topic, with so many bytes of
// batches in all. If not, the log begins the next write.
func (p *Part) Reserve(topic string, entries, bytes int) bool {
	if size := bytes + entries*(entryHeader+len(topic)); p.start+size > p.most {
		p.need = writeHeaderSize + size
	}
	return p.need == 0
}

// Add adds an entry, and returns the place for its batches.
func (p *Part) Add(e *Entry, size int) []byte {
	p.buf = e.append(p.buf, size)
	return p.buf[len(p.buf)-size:]
}

// Discard removes the entries that were added.
func (p *Part) Discard() { p.buf = p.buf[:p.start] }

// take adds the new batches of a log to the write. If the write would get larger than most bytes, need
// is the size of a write with this log alone. done means that the log has nothing new.
func (j *Journal[L, E]) take(l L, at, most int, alone bool) (need int, done bool) {
	j.part = Part{Alone: alone, buf: j.buf, start: len(j.buf), most: most}
	end, done := j.o.Take(l, &j.part)
	j.buf = j.part.buf
	if len(j.buf) > j.part.start {
		j.taken = append(j.taken, taken[L, E]{l, end, at})
	}
	return j.part.need, done
}

// write puts the collected entries into the current file and flushes it.
func (j *Journal[L, E]) write() error {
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
func (j *Journal[L, E]) mustRestate() bool {
	f := j.current
	return f.end == 0 && f.last != 0 && j.settledOnDisk <= f.last
}

// seal completes the bytes of the write, and returns the value of settled in them.
func (j *Journal[L, E]) seal() (settled uint64) {
	settled = j.settled.Load()
	j.buf = endWrite(j.buf, header{j.sequence, settled, j.o.ID, j.current.size})
	if f := j.current; f.end == 0 {
		copy(f.head, j.buf)
	}
	return settled
}

// noteWritten notes that the current file has the collected entries.
func (j *Journal[L, E]) noteWritten() {
	f := j.current
	for _, t := range j.taken {
		if j.o.LastWrite(t.l).Load() < f.first {
			f.logs = append(f.logs, t.l)
		}
		j.o.LastWrite(t.l).Store(f.last)
	}
	f.entries += len(j.taken)
	j.writes.Add(1)
	j.bytes.Add(uint64(len(j.buf)))
}

// restate begins a reused file with an empty write, which says that the old writes are settled. It
// changes only the first sector. So a power cut leaves either all old writes or none.
func (j *Journal[L, E]) restate(f *file[L]) error {
	settled := j.settled.Load()
	sealWrite(f.head[:writeHeaderSize], header{j.sequence, settled, j.o.ID, f.size})
	return j.put(f, f.head, settled)
}

// put durably appends a complete write to a file. A failed flush is final, because the kernel may
// have dropped the write. A write finds no space if a copy of the file shares its blocks. That
// affects no earlier write, and the next one takes its place.
func (j *Journal[L, E]) put(f *file[L], b []byte, settled uint64) error {
	began := j.beginPut()
	_, err := f.file.WriteAt(b, f.end) // the file is open with vfs.Dsync
	return j.endPut(f, len(b), settled, began, err)
}

// beginPut counts a write that begins, and returns the time.
func (j *Journal[L, E]) beginPut() int64 {
	j.begun.Add(1)
	return j.o.Clock()
}

// endPut takes the result of a write of n bytes.
func (j *Journal[L, E]) endPut(f *file[L], n int, settled uint64, began int64, err error) error {
	j.ended.Add(1)
	if err != nil {
		j.refusedAt = j.sequence // after any error the write may still reach the disk
		if sync := (*vfs.SyncError)(nil); errors.As(err, &sync) && errors.Is(sync.Err, vfs.ErrNoSpace) {
			return j.o.NoRoom()
		}
		return j.o.Fail(fmt.Errorf("journal: %w", err))
	}
	j.o.Disk.Committed(int64(n), j.o.Clock()-began, true)
	if f.first == 0 {
		f.first, f.since = j.sequence, j.o.Now()
	}
	f.end += int64(n)
	f.last, j.settledOnDisk = j.sequence, settled
	j.sequence++
	return nil
}
