package vfs

import (
	"errors"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// AIO is a Queue of Linux AIO, which containers allow by default. It takes only files with Direct and
// Dsync. The kernel signals the end of each write on an eventfd, and the owner then calls Reap.
//
// io_submit does not wait for the write or for the flush. It may wait for the inode, for room in the
// disk's queue, or for a frozen file system, so its caller needs a watchdog. RWF_NOWAIT is no remedy:
// it refuses each write that has to change the time of the file.
type AIO struct {
	ring    *aioRing // its address is also the handle of the context
	event   int
	refused func(name string, err error)

	mu     sync.Mutex
	writes [aioDepth]*Write // running writes; the index is the kernel's tag
	count  atomic.Int32     // writes whose Then has not returned
}

const (
	// aioDepth is the largest number of running writes. It counts against fs.aio-max-nr.
	aioDepth = 64
	// A file system without asynchronous writes waits for them within io_submit. After mostWaited such
	// writes in a row, or after an error of io_submit, Submit refuses the Write for refusedFor.
	mostWaited = 8
	refusedFor = 10 * time.Second
)

// The following types and constants are those of linux/aio_abi.h and fs/aio.c.

type aioRing struct {
	id, size                        uint32
	head, tail                      atomic.Uint32
	magic, compat, incompat, header uint32
}

type aioEvent struct {
	tag, request uint64
	result, _    int64
}

type aioRequest struct {
	tag              uint64
	_                [2]uint32 // key and flags of the write
	command, _       uint16
	fd               uint32
	address, length  uint64
	offset, _        int64
	flags, signalsFD uint32
}

const (
	aioMagic      = 0xa10a10a1
	aioCmdPwrite  = 1
	aioFlagSignal = 1
)

// kernelWrite is the part of a Write that AIO uses. Only the caller of Submit accesses it.
type kernelWrite struct {
	request      aioRequest
	instant      bool // the last write had ended when io_submit returned
	waited       int  // such writes in a row during which the thread has slept
	refusedUntil time.Time
}

var (
	errUnknownRing = errors.New("the kernel reports the ends of writes in an unknown format")
	errSynchronous = errors.New("the file system waits for the disk within io_submit")
)

// NewAIO returns a queue that signals on the eventfd event. It fails if the kernel has no AIO, if a
// policy forbids it, or if other programs have used up fs.aio-max-nr. Submit calls refused when it stops
// taking a file for some seconds.
func NewAIO(event int, refused func(name string, err error)) (*AIO, error) {
	q := &AIO{event: event, refused: refused}
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, aioDepth, uintptr(unsafe.Pointer(&q.ring)), 0); errno != 0 {
		return nil, os.NewSyscallError("io_setup", errno)
	}
	if r := q.ring; r.magic != aioMagic || r.incompat != 0 || uintptr(r.header) != unsafe.Sizeof(*r) {
		q.Close()
		return nil, errUnknownRing
	}
	return q, nil
}

// Close frees the queue, which takes some tens of milliseconds. No write may be running.
func (q *AIO) Close() {
	_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, uintptr(unsafe.Pointer(q.ring)), 0, 0) // the handle is valid
}

// Takes implements Queue.
func (q *AIO) Takes(w *Write) bool {
	f, ok := w.File.(*osFile)
	return ok && f.direct && f.dsync && !w.kernel.refused()
}

// Submit implements Queue. One goroutine at a time calls it and Takes.
func (q *AIO) Submit(w *Write) bool {
	if !q.Takes(w) {
		return false
	}
	f, k := w.File.(*osFile), &w.kernel
	tag := q.enter(w)
	if tag < 0 {
		return false
	}
	k.request = aioRequest{
		tag: uint64(tag), command: aioCmdPwrite, fd: uint32(f.fd), offset: w.Offset, flags: aioFlagSignal, signalsFD: uint32(q.event),
		address: uint64(uintptr(unsafe.Pointer(unsafe.SliceData(w.Bytes)))), length: uint64(len(w.Bytes)),
	}
	list, tail := [1]*aioRequest{&k.request}, q.ring.tail.Load()
	var sleeps int64
	if k.instant { // the thread may only have been preempted
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		sleeps = sleepsOfThread()
	}
	if _, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, uintptr(unsafe.Pointer(q.ring)), 1, uintptr(unsafe.Pointer(&list))); errno != 0 {
		q.mu.Lock()
		q.writes[tag] = nil
		q.mu.Unlock()
		q.count.Add(-1)
		k.refusedUntil = time.Now().Add(refusedFor)
		q.refused(f.name, os.NewSyscallError("io_submit", errno))
		return false
	}
	ended := q.hasEnded(tag, tail)
	if k.noteSubmit(ended, ended && k.instant && sleepsOfThread() > sleeps) {
		q.refused(f.name, errSynchronous)
	}
	return true
}

// sleepsOfThread returns how often the calling thread has given up its processor to wait.
func sleepsOfThread() int64 {
	var usage unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_THREAD, &usage) // the arguments are valid
	return int64(usage.Nvcsw)
}

// enter returns the tag of a new write, or -1 if the queue is full.
func (q *AIO) enter(w *Write) (tag int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if tag = slices.Index(q.writes[:], nil); tag >= 0 {
		q.writes[tag] = w
		q.count.Add(1)
	}
	return tag
}

// hasEnded reports whether the kernel has put the end of a write into the ring, at from or later.
func (q *AIO) hasEnded(tag int, from uint32) bool {
	for i, tail := from, q.ring.tail.Load(); i != tail; i = (i + 1) % q.ring.size {
		if q.ring.event(i).tag == uint64(tag) {
			return true
		}
	}
	return false
}

func (r *aioRing) event(i uint32) *aioEvent {
	return (*aioEvent)(unsafe.Add(unsafe.Pointer(r), unsafe.Sizeof(*r)+uintptr(i)*unsafe.Sizeof(aioEvent{})))
}

func (k *kernelWrite) refused() bool {
	if !k.refusedUntil.IsZero() && time.Now().After(k.refusedUntil) {
		k.refusedUntil = time.Time{}
	}
	return !k.refusedUntil.IsZero()
}

// noteSubmit notes whether a write had ended when io_submit returned, and whether the thread has slept
// for it. It reports whether the next writes are refused.
func (k *kernelWrite) noteSubmit(ended, slept bool) (refuse bool) {
	k.instant = ended
	k.waited++
	refuse = slept && k.waited == mostWaited
	if refuse {
		k.refusedUntil = time.Now().Add(refusedFor)
	}
	if refuse || !slept {
		k.waited = 0
	}
	return refuse
}

// Hurry implements Queue. It does nothing, because the owner calls Reap by itself.
func (q *AIO) Hurry() {}

// Running reports whether a later call of Reap has work to do, or a running one.
func (q *AIO) Running() bool { return q.count.Load() > 0 }

// Reap calls the funcs of the writes that have ended. It makes no system call. Any goroutine may call it.
func (q *AIO) Reap() {
	for r := q.ring; r.head.Load() != r.tail.Load(); {
		w, result := q.take()
		if w == nil {
			return
		}
		then := w.Then
		w.Ended(w.File.(*osFile).resultOf(result, len(w.Bytes)))
		then()
		q.count.Add(-1)
	}
}

// take removes the oldest event from the ring. It returns nil if there is none.
func (q *AIO) take() (w *Write, result int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	head := q.ring.head.Load()
	if head == q.ring.tail.Load() {
		return nil, 0
	}
	e := *q.ring.event(head)
	q.ring.head.Store((head + 1) % q.ring.size)
	w = q.writes[e.tag]
	q.writes[e.tag] = nil
	return w, e.result
}

// resultOf turns the kernel's result of a write of n bytes into its error.
func (f *osFile) resultOf(result int64, n int) error {
	switch errno := unix.Errno(-result); {
	case result == int64(n):
		return nil
	case result >= 0, errno == unix.EINTR, errno == unix.EAGAIN:
		return ErrUnfinished
	default:
		return syncError(f.wrap("io_submit", errno))
	}
}
