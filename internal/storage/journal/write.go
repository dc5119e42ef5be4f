package journal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/vfs"
)

// Each write takes the same three steps.
//
//  1. The holder of Journal.turn prepares it (begin, collect).
//  2. That goroutine submits it to a vfs.Queue, and gives up the turn. The queue is the kernel's for
//     StartCommit. For all other writes it is a vfs.CallerQueue, so the waiting goroutine writes.
//  3. The queue ends the write, and the journal finishes its writes in the order of their submission.
//     Only then do the sequence, the end of the file and the marks of the logs move.
//
// So the state of the journal describes only finished writes, and a refused write leaves nothing to
// undo. Code that needs to know all writes calls drain first.
//
// A second write may begin behind a running one (see admits). It continues the batches of the first, so
// it fails if the first one fails. It may also survive a power cut alone, and therefore says in its
// bytes that its predecessor was not durable yet.
//
// The steps are called with turn and mu, unless they say otherwise.

// mostRunning is the number of writes that may be in flight.
const mostRunning = 2

// write is a write of the journal. It is used again after it has finished.
type write[L, E any] struct {
	result
	id, follows uint64 // see Part
	buf         []byte
	taken       []taken[L, E]

	number  uint64 // counts the submitted writes, while a refused one lends its sequence to the next
	io      vfs.Write
	direct  bool // the file is open with O_DIRECT, on ext4 or XFS
	queue   vfs.Queue
	own     vfs.CallerQueue
	settled uint64 // as in the header
	began   int64  // time of the submission in ns
	// toNewBlocks means that the write reaches beyond file.written.
	toNewBlocks bool
	ended       bool
	failure     error // nil if the write is durable
}

// result tells where the result of a write goes. See StartCommit for the fields, which may be nil.
type result struct {
	committed []bool
	err       *error
	done      func()
}

// taken is a log in a write.
type taken[L, E any] struct {
	l   L
	end E
	at  int // index in the arguments of Commit
}

// lock takes the turn and mu.
func (j *Journal[L, E]) lock() {
	j.turn.Lock()
	j.mu.Lock()
}

func (j *Journal[L, E]) unlock() {
	j.mu.Unlock()
	j.turn.Unlock()
}

// withoutMu releases mu for a call that does I/O.
func (j *Journal[L, E]) withoutMu(call func() error) error {
	j.mu.Unlock()
	defer j.mu.Lock()
	return call()
}

// drain waits until all writes have finished. The turn keeps new ones from beginning.
func (j *Journal[L, E]) drain() {
	for len(j.running) > 0 {
		j.await(j.running[0].number)
	}
}

// await waits until the write with this number has finished. It releases mu meanwhile, and does not
// need the turn.
func (j *Journal[L, E]) await(number uint64) {
	for j.finishedTo < number {
		oldest, q := j.running[0].number, j.running[0].queue
		_ = j.withoutMu(func() error { q.Hurry(); return nil }) // a failed assertion must not leave mu unlocked
		for j.finishedTo < oldest {
			j.finished.Wait()
		}
	}
}

// admits reports whether a write of need bytes may begin without waiting for those in flight.
//
// A second write stays in the file of the first, because a recovery applies later files despite a hole.
// That file must have O_DIRECT. Otherwise Linux reports an error once for each open file, and one write
// could take the error of the other. tmpfs and ZFS give that flag another meaning, and on btrfs a
// second write raises the p99, so the file must also be on ext4 or XFS.
func (j *Journal[L, E]) admits(need int) bool {
	if len(j.running) == 0 {
		return true
	}
	return len(j.running) < mostRunning && j.running[0].failure == nil && j.current.direct &&
		iosched.StateOf(j.o.Disk).Overlaps && j.roomInCurrent(need) > 0
}

// position returns the place of the next write in the current file.
func (j *Journal[L, E]) position() int64 {
	position := j.current.end
	for _, w := range j.running {
		position += int64(len(w.io.Bytes))
	}
	return position
}

// begin returns an empty write to the current file.
func (j *Journal[L, E]) begin(r result) *write[L, E] {
	w := &j.ring[0]
	if len(j.running) > 0 && j.running[0] == w {
		w = &j.ring[1]
	}
	w.follows = 0
	if len(j.running) > 0 {
		w.follows = j.running[0].id
	}
	j.prepared++
	w.id = j.prepared
	w.result = r
	w.io.File = j.current.file
	w.buf = extend(w.buf[:0], writeHeaderSize)
	clear(w.taken)
	w.taken = w.taken[:0]
	return w
}

// runAndUnlock submits a write of Commit, releases both locks, and waits. If it returns false, the
// marks of the logs may not have moved. The directory is then offline, or the disk is full, where the
// files of the logs may need no new block.
func (j *Journal[L, E]) runAndUnlock(w *write[L, E]) (ok bool) {
	if j.prepareFiles() != nil {
		j.unlock()
		return false
	}
	j.submit(w, &w.own)
	number := w.number
	j.unlock()
	w.own.Hurry()
	defer j.callDone() // a later write of StartCommit may have waited for this one
	j.mu.Lock()
	defer j.mu.Unlock()
	j.await(number)
	return j.lastFailed < number
}

// runAlone submits a write after drain, and waits for it with the turn.
func (j *Journal[L, E]) runAlone(w *write[L, E]) error {
	j.submit(w, &w.own)
	j.drain()
	return w.failure
}

// submit gives a write its place and starts it in q. It releases mu meanwhile, because io_submit may
// wait for the lock of the inode. It returns false if q refuses the write.
func (j *Journal[L, E]) submit(w *write[L, E], q vfs.Queue) bool {
	f, unfinished := j.current, len(j.running)
	w.queue = q
	w.direct = f.direct
	w.failure = nil
	if w.follows != 0 && j.lastFailed == j.numbered {
		w.failure = errPredecessor
	}
	j.numbered++
	w.number = j.numbered
	w.io.Bytes = nil
	w.io.Offset = j.position()
	// A commit without new batches only waits for its predecessor.
	w.ended = w.failure != nil || len(w.buf) == writeHeaderSize
	j.running = append(j.running, w)
	if w.ended {
		j.finishInOrder()
		return true
	}
	w.settled = j.settled.Load()
	h := header{j.sequence + uint64(unfinished), w.settled, j.o.ID, f.size}
	j.mu.Unlock()
	j.seal(w, f, h, unfinished)
	end := w.io.Offset + int64(len(w.io.Bytes))
	w.toNewBlocks = end > f.written
	f.written = max(f.written, end)
	j.begun.Add(1)
	w.began = j.o.Clock()
	started := q.Submit(&w.io)
	j.mu.Lock()
	if !started {
		j.ended.Add(1)
		j.numbered--
		j.running = j.running[:len(j.running)-1]
	}
	return started
}

// seal completes the bytes of a write. The caller holds only the turn.
func (j *Journal[L, E]) seal(w *write[L, E], f *file[L], h header, unfinished int) {
	if w == &j.blank {
		sealWrite(f.head[:writeHeaderSize], h)
		w.io.Bytes = f.head
		return
	}
	stateUnfinished(w.buf, unfinished)
	w.buf = endWrite(w.buf, h)
	w.io.Bytes = w.buf
	if w.io.Offset == 0 {
		copy(f.head, w.buf)
	}
}

// end takes the result of a write from its queue. The caller holds neither lock.
func (j *Journal[L, E]) end(w *write[L, E], err error) {
	j.ended.Add(1)
	if err == nil {
		now := j.o.Clock()
		if w.direct {
			iosched.NoteDirectWrite(j.o.Disk, now-w.began, w.follows != 0, now)
		}
		bytes := int64(len(w.io.Bytes))
		if w.toNewBlocks {
			j.o.Disk.CommittedToNewBlocks(bytes, now-w.began)
		} else {
			j.o.Disk.Committed(bytes, now-w.began, true)
		}
	} else {
		err = j.classify(err)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	w.ended = true
	w.failure = cmp.Or(w.failure, err)
	j.finishInOrder()
}

// classify handles the error of a write, and needs no lock. A failed flush is final, because the
// kernel may have dropped the write. A write finds no space if a copy of the file shares its blocks.
// That affects no earlier write, and neither does a write that was cut short. The next write takes
// its place.
func (j *Journal[L, E]) classify(err error) error {
	if errors.Is(err, vfs.ErrUnfinished) {
		if !j.cutShort.Swap(true) {
			j.o.Log.Warn("a write to the journal was cut short, so its partitions are synced alone; check the limit of file sizes", "path", j.o.Path)
		}
		return err
	}
	if sync := (*vfs.SyncError)(nil); errors.As(err, &sync) && errors.Is(sync.Err, vfs.ErrNoSpace) {
		return j.o.NoRoom()
	}
	return j.o.Fail(fmt.Errorf("journal: %w", err))
}

// finishInOrder finishes the writes that have ended, up to the first one in flight. It does not need
// the turn.
func (j *Journal[L, E]) finishInOrder() {
	for len(j.running) > 0 && j.running[0].ended {
		w := j.running[0]
		if w.number != j.finishedTo+1 {
			panic(fmt.Sprintf("journal: write %d finishes after write %d", w.number, j.finishedTo))
		}
		j.running = slices.Delete(j.running, 0, 1)
		j.finish(w)
		j.finishedTo = w.number
		j.finished.Broadcast()
	}
}

// finish notes the result of the oldest write, and moves the marks of its logs.
func (j *Journal[L, E]) finish(w *write[L, E]) {
	if w.failure != nil {
		j.noteRefused(w)
	} else if w.io.Bytes != nil {
		j.noteWritten(w)
	}
	offline := j.o.Err() // the directory may have gone offline during the write
	if w.failure != nil || offline != nil {
		j.lastFailed = w.number
	} else if w.committed != nil {
		for _, t := range w.taken {
			w.committed[t.at] = j.o.Committed(t.l, t.end)
		}
	}
	if w.done != nil {
		*w.err = offline
		j.due = append(j.due, w.done)
	}
}

var errPredecessor = errors.New("the write before this one has failed")

// noteRefused notes a write that does not count. After any error it may still reach the disk.
func (j *Journal[L, E]) noteRefused(w *write[L, E]) {
	j.refusedAt = j.sequence
	if len(j.running) > 0 {
		j.running[0].failure = errPredecessor
	}
	if w.io.Bytes != nil && w.io.Offset > j.current.end {
		j.orphan = orphan{j.current.file, w.io.Offset}
	}
}

// noteWritten notes that the current file has a write.
func (j *Journal[L, E]) noteWritten(w *write[L, E]) {
	f := j.current
	if f.first == 0 {
		f.first, f.since = j.sequence, j.o.Now()
	}
	f.end += int64(len(w.io.Bytes))
	f.last, j.settledOnDisk = j.sequence, w.settled
	j.sequence++
	j.checkWritten(w)
	if w == &j.blank {
		return
	}
	for _, t := range w.taken {
		if j.o.LastWrite(t.l).Load() < f.first {
			f.logs = append(f.logs, t.l)
		}
		j.o.LastWrite(t.l).Store(f.last)
	}
	f.entries += len(w.taken)
	j.writes.Add(1)
	j.bytes.Add(uint64(len(w.buf)))
	if w.done != nil {
		j.submits.Add(1)
	}
}

// checkWritten asserts that the state of the journal agrees with the bytes of its newest write,
// which are all that a recovery sees. Later decisions rest on that state, such as the omission of a
// void entry.
func (j *Journal[L, E]) checkWritten(w *write[L, E]) {
	f, b := j.current, w.io.Bytes
	sequence, settled := binary.BigEndian.Uint64(b[16:]), binary.BigEndian.Uint64(b[24:])
	isInPlace := w.io.Offset+int64(len(b)) == f.end && sequence == f.last
	settlesOwnFile := settled > f.first && len(j.old.files) == 0 // otherwise settled refers to the old files
	if !isInPlace || settlesOwnFile || settled != j.settledOnDisk {
		panic(fmt.Sprintf("journal: write %d at position %d says %d is settled, but its file has the writes %d to %d up to position %d, and %d is noted",
			sequence, w.io.Offset, settled, f.first, f.last, f.end, j.settledOnDisk))
	}
}

// callDone calls the funcs of StartCommit whose writes have finished. The caller holds no lock.
func (j *Journal[L, E]) callDone() {
	j.mu.Lock()
	for len(j.due) > 0 {
		done := j.due[0]
		j.due = slices.Delete(j.due, 0, 1)
		j.mu.Unlock()
		done()
		j.mu.Lock()
	}
	j.mu.Unlock()
}
