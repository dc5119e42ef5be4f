package journal

import (
	"errors"

	"github.com/millrace/millrace/internal/vfs"
)

// submission is a commit whose write runs in a vfs.Queue. The submission holds Journal.writing until
// the write has ended, although no goroutine waits for it.
type submission struct {
	write     vfs.Write
	settled   uint64
	began     int64
	committed []bool
	err       *error
	cutShort  bool // a write has ended with vfs.ErrUnfinished
}

// StartCommit is Commit for a caller that must not block. It starts one write in q and returns. After
// the write it sets committed and err as Commit does, and then calls done. done may also run before
// StartCommit returns. If the result is false, nothing was started, and the caller needs Commit: the
// journal is in use, one write is not enough, or q refuses it.
func (j *Journal[L, E]) StartCommit(q vfs.Queue, logs []L, committed []bool, err *error, done func()) (started bool) {
	if j.o.Err() != nil || !j.writing.TryLock() {
		return false
	}
	clear(committed)
	*err = nil
	if !j.takeAll(q, logs, committed) {
		j.writing.Unlock()
		return false
	}
	if len(j.taken) == 0 {
		j.writing.Unlock()
		done()
		return true
	}
	s := &j.submitted
	if s.write.Ended == nil {
		s.write.Ended = j.endSubmitted
	}
	s.settled = j.seal()
	s.committed = committed
	s.err = err
	s.write.Bytes = j.buf
	s.write.Offset = j.current.end
	s.write.Then = done
	s.began = j.beginPut()
	if last := j.queue.Load(); last == nil || *last != q {
		j.queue.Store(new(q))
	}
	if q.Submit(&s.write) {
		return true
	}
	j.ended.Add(1)
	j.writing.Unlock()
	return false
}

// takeAll collects the new batches of all logs. It returns false if they need more than one write,
// or if q does not take the file.
func (j *Journal[L, E]) takeAll(q vfs.Queue, logs []L, committed []bool) bool {
	room := j.room(0)
	if room == 0 || j.mustRestate() {
		return false
	}
	j.submitted.write.File = j.current.file
	if !q.Takes(&j.submitted.write) {
		return false
	}
	_, need := j.collect(logs, committed, 0, room)
	return need == 0
}

// endSubmitted ends the commit of StartCommit.
func (j *Journal[L, E]) endSubmitted(err error) {
	defer j.writing.Unlock()
	s := &j.submitted
	if errors.Is(err, vfs.ErrUnfinished) {
		// The next write takes its place, as after a full disk. The logs sync their own files.
		j.ended.Add(1)
		j.refusedAt = j.sequence
		if !s.cutShort {
			j.o.Log.Warn("a write to the journal was cut short, so its partitions are synced alone; check the limit of file sizes", "path", j.o.Path)
		}
		s.cutShort = true
		return
	}
	if err = j.endPut(j.current, len(j.buf), s.settled, s.began, err); err == nil {
		j.noteWritten()
		j.submits.Add(1)
	}
	if !j.finish(err, s.committed) {
		*s.err = j.o.Err()
	}
}

// lock locks writing. It may wait for a write.
func (j *Journal[L, E]) lock() {
	if j.writing.TryLock() {
		return
	}
	if q := j.queue.Load(); q != nil {
		(*q).Hurry()
	}
	j.writing.Lock()
}
