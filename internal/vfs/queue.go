package vfs

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
)

// Queue starts writes and does not wait for them. AIO is the queue of the kernel, CallerQueue
// that of goroutines which may block, and ManualQueue that of tests and of the simulator.
type Queue interface {
	// Takes reports whether Submit is likely to start a write to w.File, so that the caller does not
	// fill it in vain.
	Takes(w *Write) bool
	// Submit starts a write. If it returns false, nothing was written and no func of w is called.
	Submit(w *Write) bool
	// Hurry is called before a wait for the end of a write. It makes sure that Write.Ended is called
	// without the help of the caller.
	Hurry()
}

// Write is a write to a file that was opened with Dsync. It belongs to the queue from Submit until
// the call of Ended, and so does the memory of Bytes. It may be used again afterwards.
type Write struct {
	File   File
	Bytes  []byte
	Offset int64
	// Ended gets the error that WriteAt would have returned, or ErrUnfinished. It must not block.
	Ended func(err error)
	// Then is called after Ended, on a goroutine that holds no lock. It must not block.
	Then func()

	kernel kernelWrite
}

// ErrUnfinished means that a write has stored only some of its bytes, or none, and that none is known
// to be durable. It says nothing against the disk.
var ErrUnfinished = errors.New("the write was cut short")

// CallerQueue holds one write until a goroutine waits for it. That goroutine then makes the system
// call in Hurry, so the write needs no thread of its own. Write.Then is left to the submitter.
type CallerQueue struct{ waiting atomic.Pointer[Write] }

// Takes implements Queue.
func (q *CallerQueue) Takes(*Write) bool { return q.waiting.Load() == nil }

// Submit implements Queue.
func (q *CallerQueue) Submit(w *Write) bool { return q.waiting.CompareAndSwap(nil, w) }

// Hurry implements Queue. It returns at once if another goroutine has begun the write.
func (q *CallerQueue) Hurry() {
	if w := q.waiting.Swap(nil); w != nil {
		_, err := w.File.WriteAt(w.Bytes, w.Offset)
		w.Ended(err)
	}
}

// ManualQueue keeps each write until its owner ends it, so that writes end late and in any order. It
// works with any File. One goroutine uses it.
type ManualQueue struct {
	// Later runs job at some later time. Each job ends one write, and then calls Write.Then.
	Later func(job func())
	// Refuse reports whether Submit returns false. nil: it never does.
	Refuse func() bool
	// Limit returns how many blocks of a write reach the file. With fewer than all, the write ends with
	// ErrUnfinished. nil: all.
	Limit func(blocks int) int

	waiting []*manualWrite
}

// manualWrite is one use of a Write.
type manualWrite struct{ *Write }

// Takes implements Queue.
func (q *ManualQueue) Takes(*Write) bool { return true }

// Submit implements Queue.
func (q *ManualQueue) Submit(w *Write) bool {
	if q.Refuse != nil && q.Refuse() {
		return false
	}
	use, then := &manualWrite{w}, w.Then
	q.waiting = append(q.waiting, use)
	q.Later(func() {
		q.end(use)
		then()
	})
	return true
}

// Hurry implements Queue. It ends all writes.
func (q *ManualQueue) Hurry() {
	for len(q.waiting) > 0 {
		q.end(q.waiting[0])
	}
}

// Running reports whether a write has not ended yet.
func (q *ManualQueue) Running() bool { return len(q.waiting) > 0 }

// Tear adds the running writes to left, which is the disk after a crash. Each write reaches it with
// none, some or all of its sectors. The writes keep running on their own disk.
func (q *ManualQueue) Tear(left *Mem, r *rand.Rand) error {
	for _, w := range q.waiting {
		f, err := left.OpenFile(w.File.Name(), os.O_RDWR|Dsync, 0)
		if errors.Is(err, fs.ErrNotExist) {
			continue // the crash has removed the name
		}
		if err != nil {
			return err
		}
		percent := [...]int{0, 50, 90, 100}[r.IntN(4)]
		for at := 0; at < len(w.Bytes) && err == nil; at += memSector {
			if r.IntN(100) < percent {
				_, err = f.WriteAt(w.Bytes[at:min(at+memSector, len(w.Bytes))], w.Offset+int64(at))
			}
		}
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// end writes the bytes, unless it has done so before.
func (q *ManualQueue) end(w *manualWrite) {
	i := slices.Index(q.waiting, w)
	if i < 0 {
		return
	}
	q.waiting = slices.Delete(q.waiting, i, i+1)
	n := len(w.Bytes)
	if q.Limit != nil {
		n = min(n, q.Limit(n/Block)*Block)
	}
	var err error
	if n > 0 {
		_, err = w.File.WriteAt(w.Bytes[:n], w.Offset)
	}
	if err == nil && n < len(w.Bytes) {
		err = ErrUnfinished
	}
	w.Ended(err)
}
