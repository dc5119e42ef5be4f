package journal

import (
	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/internal/vfs"
)

// Commit makes the new batches of the logs durable, with as few writes as possible. committed[i] is false
// if Options.Take has left logs[i] out, or if the journal has no room (see AwaitRoom). After an error the
// directory is offline. Commit blocks.
func (j *Journal[L, E]) Commit(logs []L, committed []bool) error {
	clear(committed)
	for next, need := 0, 0; next < len(logs); {
		j.lock()
		w, room := j.awaitBegin(need, len(logs))
		if w == nil {
			j.unlock()
			break
		}
		w.committed = committed
		next, need = j.collect(w, logs, next, room)
		if len(w.taken) == 0 {
			if j.position() == 0 { // not even an empty file has room for this log
				next, need = next+1, 0
			}
			j.unlock()
		} else if !j.runAndUnlock(w) {
			break
		}
	}
	return j.o.Err()
}

// awaitBegin waits until the journal admits a write of need bytes for a commit of so many logs, and
// begins it. It returns nil if the directory is offline or no file has room.
func (j *Journal[L, E]) awaitBegin(need, logs int) (w *write[L, E], room int) {
	for !j.admits(need) {
		j.await(j.running[0].number)
	}
	if j.o.Err() != nil {
		return nil, 0
	}
	if room = j.room(need); room > 0 {
		return j.begin(result{}), room
	}
	if logs > fewLogs {
		j.want()
	}
	return nil, 0
}

// StartCommit is Commit for a caller that must not block. It starts one write in q and returns. After
// the write it sets committed and err as Commit does, and then calls done. done may also run before
// StartCommit returns. If the result is false, nothing was started, and the caller needs Commit: the
// journal is in use, one write is not enough, or q refuses it.
func (j *Journal[L, E]) StartCommit(q vfs.Queue, logs []L, committed []bool, err *error, done func()) (started bool) {
	if j.o.Err() != nil || !j.turn.TryLock() {
		return false
	}
	defer j.callDone() // a commit without new batches has finished already
	j.mu.Lock()
	defer j.unlock()
	if !j.admits(0) {
		return false
	}
	room := j.room(0)
	if room == 0 || j.needsPreparing() {
		return false
	}
	clear(committed)
	*err = nil
	w := j.begin(result{committed, err, done})
	if !q.Takes(&w.io) {
		return false
	}
	_, need := j.collect(w, logs, 0, room)
	return need == 0 && j.submit(w, q)
}

// collect fills a write of at most room bytes with the new batches of the logs from index next on. It
// returns the index of the first log that does not fit, and the size of a write with that log alone.
// It releases mu meanwhile.
func (j *Journal[L, E]) collect(w *write[L, E], logs []L, next, room int) (rest, need int) {
	j.mu.Unlock()
	defer j.mu.Lock()
	most := min(room, max(threshold.Count(mostWrite), 1<<10)) // it must hold all that Take adds of one log
	for ; next < len(logs); next++ {
		if need, w.committed[next] = j.take(w, logs[next], next, most, len(logs) == 1); need > 0 {
			break // this log begins the next write
		}
	}
	return next, need
}

// take adds the new batches of a log to a write. If the write would get larger than most bytes, need
// is the size of a write with this log alone. done means that the log has nothing new.
func (j *Journal[L, E]) take(w *write[L, E], l L, at, most int, alone bool) (need int, done bool) {
	j.part = Part{Alone: alone, Write: w.id, Follows: w.follows, buf: w.buf, start: len(w.buf), most: most}
	end, done := j.o.Take(l, &j.part)
	w.buf = j.part.buf
	if len(w.buf) > j.part.start || j.part.awaits {
		w.taken = append(w.taken, taken[L, E]{l, end, at})
	}
	return j.part.need, done
}

// Part is the place of one log in a write.
type Part struct {
	Alone bool // the commit has no other log
	// Write identifies this write, and Follows the one that is in flight; 0: none. A log that Follows
	// has taken continues behind those batches.
	Write, Follows uint64

	buf    []byte
	start  int // length of buf before the entries of this log
	most   int // limit of the write in bytes
	need   int // see take
	awaits bool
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

// Await replaces Add for a log whose new batches are all in the write Follows.
func (p *Part) Await() { p.awaits = true }

// Discard removes the entries that were added.
func (p *Part) Discard() { p.buf = p.buf[:p.start] }
