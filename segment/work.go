package segment

import (
	"errors"
	"fmt"
	"runtime/debug"
	"sync"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/internal/vfs"
)

const (
	minStep       = 64 << 10
	maxStep       = 64 << 20
	writebackStep = 2 << 20
	quickStep     = 1 << 20 // the largest allocation during which appends continue
	// heldStep is minStep for the many light logs of a limited disk. Each step lies elsewhere on the disk,
	// so a write that spans two needs two requests.
	heldStep = 1 << 20
)

// Kinds of background work that other calls wait for.
const (
	wantOpen = 1 << iota
	wantStep
	wantSeal
	wantPath
)

// background runs the work of a segment that may wait for the disk. Only one job runs at a time.
type background struct {
	s   *Segment
	run func() // the method value of loop, created once

	mu      sync.Mutex
	running bool // a job was given to Options.Go and has not ended
	wants   int
	need    int64    // size of the log that a waiting append needs
	closing []*files // files closed by Idle, which the job has to trim and release
	openErr error    // result of the last attempt, returned by the next call of wait
	stepErr error
	pathErr error
	waiters []func()
}

// want requests a kind of work, unless it is already requested.
func (w *background) want(kind int) {
	w.mu.Lock()
	w.wants |= kind
	w.start()
}

// close requests the trimming and release of files that were removed from Segment.open.
func (w *background) close(f *files) {
	w.mu.Lock()
	w.closing = append(w.closing, f)
	w.start()
}

// start starts a job if none is running. The caller holds mu, and start unlocks it.
func (w *background) start() {
	begin := !w.running
	w.running = true
	w.mu.Unlock()
	if begin {
		w.s.o.Go(w.run)
	}
}

// wait returns the error of the last attempt once, if there was one. Otherwise it requests the work
// and returns ErrWait.
func (w *background) wait(kind int, need int64) error {
	w.mu.Lock()
	failed := &w.openErr
	switch kind {
	case wantStep:
		failed = &w.stepErr
	case wantPath:
		failed = &w.pathErr
	}
	if err := *failed; err != nil {
		*failed = nil
		w.mu.Unlock()
		return err
	}
	w.need = max(w.need, need)
	w.wants |= kind
	w.start()
	return ErrWait
}

func (w *background) whenReady(f func()) {
	w.mu.Lock()
	if w.running {
		w.waiters = append(w.waiters, f)
		w.mu.Unlock()
		return
	}
	w.mu.Unlock()
	f()
}

// loop is the background job. It works until nothing is requested, and then calls the waiters.
func (w *background) loop() {
	for {
		w.mu.Lock()
		wants := w.wants
		closing := w.closing
		need := w.need
		w.wants = 0
		w.closing = nil
		w.need = 0
		if wants == 0 && len(closing) == 0 {
			w.running = false
			waiters := w.waiters
			w.waiters = nil
			w.mu.Unlock()
			for _, f := range waiters {
				f()
			}
			return
		}
		w.mu.Unlock()
		openErr, stepErr, pathErr := w.s.do(wants, closing, need)
		w.mu.Lock()
		if wants&wantOpen != 0 {
			w.openErr = openErr
		}
		if wants&wantStep != 0 {
			w.stepErr = stepErr
		}
		if wants&wantPath != 0 {
			w.pathErr = pathErr
		}
		w.mu.Unlock()
	}
}

// do runs the requested kinds of work.
func (s *Segment) do(wants int, closing []*files, need int64) (openErr, stepErr, pathErr error) {
	s.files.Lock()
	defer s.files.Unlock()
	for _, f := range closing {
		s.endIdle(f)
	}
	if s.files.closed {
		return ErrClosed, ErrClosed, ErrClosed
	}
	if wants&wantOpen != 0 {
		openErr = s.openOnRequestLocked()
	}
	f, steps := s.open.Load(), wants&wantStep != 0 && !s.sealed.Load()
	if f != nil && steps && f.readOnly {
		f, stepErr = s.reopenForAppending(f)
	}
	if f != nil && steps {
		smallest := int64(minStep)
		if f.path.Load() == pathHeld {
			smallest = heldStep
		}
		err := s.step(f, need, threshold.Bytes(smallest))
		if err != nil && !f.stepFailed { // each refused append tries again
			s.o.Log.Warn("allocating ahead failed", "path", s.name(), "room", f.room.Load(), "need", need, "err", err)
		}
		f.stepFailed = err != nil
		if err != nil {
			if need > f.room.Load() || f.offsets.Room() < 1 || f.times.Room() < 1 {
				stepErr = fmt.Errorf("segment %s: %w", s.name(), err)
			}
			_ = s.fail(err)
		}
	}
	if f != nil && wants&wantPath != 0 {
		pathErr = s.changePath(f)
	}
	if wants&wantSeal != 0 && !s.files.trimmed {
		f, err := s.openLocked()
		if err == nil {
			err = s.trimLocked(f)
		}
		if err != nil {
			_ = s.fail(err)
		}
	}
	if wants&wantSeal != 0 && s.Opened() && s.o.BeforeOpen != nil {
		s.o.BeforeOpen(s)
	}
	return openErr, stepErr, pathErr
}

// endIdle trims and releases files that Idle has closed. It does not trim if the segment was opened
// again meanwhile.
func (s *Segment) endIdle(f *files) {
	defer f.release(&s.o)
	defer s.idled.CompareAndSwap(f, nil)
	if s.files.closed || s.files.trimmed || s.open.Load() != nil {
		return
	}
	if err := s.trimLocked(f); err != nil {
		_ = s.fail(err)
		if err := s.storeIdled(); err != nil { // the trim may have ended before it came to the indexes
			_ = s.fail(err)
		}
		return
	}
	s.files.complete = true
}

// openOnRequestLocked opens the files for a call that has got ErrWait.
func (s *Segment) openOnRequestLocked() error {
	if s.sealed.Load() && !s.Opened() && s.o.MayOpen != nil && !s.o.MayOpen() {
		return fmt.Errorf("open segment %s: %w", s.name(), vfs.ErrNoDescriptor)
	}
	_, err := s.openLocked()
	return err
}

// openLocked returns the open files, and opens them if necessary. They are opened for appending,
// unless the segment is sealed and trimmed, or the disk is full.
func (s *Segment) openLocked() (*files, error) {
	if f := s.open.Load(); f != nil {
		return f, nil
	}
	if s.files.closed {
		return nil, ErrClosed
	}
	if err := s.storeIdled(); err != nil {
		return nil, fmt.Errorf("open segment: %w", err)
	}
	mode := forAppending
	if s.files.trimmed {
		mode = forReading
		if s.o.BeforeOpen != nil {
			s.o.BeforeOpen(s)
		}
		if err := s.checkSameFile(); err != nil {
			return nil, err
		}
		if err := s.checkIndexes(); err != nil {
			return nil, err
		}
	}
	var f *files
	offsets, times := int(s.idleOffsets.Load()), int(s.idleTimes.Load())
	err := s.writeUnwritten()
	if err == nil {
		f, err = s.openFiles(mode, offsets, times)
	}
	if errors.Is(err, vfs.ErrNoSpace) && (mode == forAppending || s.files.unwritten != nil) {
		f, err = s.openFiles(onFullDisk, offsets, times)
	}
	if err != nil {
		return nil, fmt.Errorf("open segment: %w", err)
	}
	s.files.complete = false
	s.open.Store(f)
	return f, nil
}

// step allocates more disk space for the log file: at least up to need. It tries to double the
// file, by no less than smallest. The indexes grow with it. The caller holds s.files.
func (s *Segment) step(f *files, need, smallest int64) error {
	size, room := s.size.Load(), f.room.Load()
	if used := f.held - max(0, room-size); used > 0 {
		s.o.Budget.Release(used) // the log has grown into this space
		f.held -= used
	}
	least := max(0, need-room)
	want := min(max(room, smallest), threshold.Bytes(maxStep)) // doubles the file
	want = min(max(want, least), f.maxBytes-room)
	var grant int64
	if f.allocates && want > 0 {
		var err error
		grant, err = s.allocate(f, room, want, max(least, min(threshold.Bytes(minStep), want)))
		for _, less := range [...]int64{max(least, threshold.Bytes(minStep)), least} {
			if errors.Is(err, vfs.ErrNoSpace) && 0 < less && less < want {
				grant, err = s.allocate(f, room, less, less)
			}
		}
		switch {
		case err == nil:
			room += grant
		case errors.Is(err, vfs.ErrNotSupported) && room == 0:
			s.withoutFallocate(f)
			room = f.room.Load()
		default:
			return err
		}
	}
	ahead := room - size
	if !f.allocates {
		ahead = min(ahead, threshold.Bytes(maxStep))
	}
	entries := s.indexEntries(ahead)
	if err := f.offsets.Grow(f.offsets.Len() + entries); err != nil {
		return err
	}
	if err := f.times.Grow(f.times.Len() + entries); err != nil {
		return err
	}
	f.room.Store(room)
	if f.allocates && room < f.maxBytes {
		f.stepAt.Store(room - min(grant/2, maxStep/2))
	}
	return nil
}

// allocate reserves between least and want bytes of the budget, and allocates them behind room.
func (s *Segment) allocate(f *files, room, want, least int64) (int64, error) {
	grant := s.o.Budget.take(want, least)
	f.allocating.Store(grant > quickStep)
	defer f.allocating.Store(false)
	if err := f.log.Allocate(room, grant); err != nil {
		s.o.Budget.Release(grant)
		if errors.Is(err, vfs.ErrNoSpace) {
			// ext4 keeps what a failed call has allocated, which is all the free space.
			_ = f.log.Truncate(room)
		}
		return 0, err
	}
	f.held += grant
	return grant, nil
}

// wantWriteback starts a writeback job. Only the appender calls it, while the files are open.
func (s *Segment) wantWriteback(f *files) {
	f.writebackAt.Store(never)
	if !f.pin.TryRetain() {
		return
	}
	s.o.Rest(func() {
		defer f.pin.Release()
		s.writeback(f)
	})
}

// writeback asks the kernel to write the appended bytes now. Otherwise a later sync would have to
// write them all at once.
func (s *Segment) writeback(f *files) {
	step := threshold.Bytes(writebackStep)
	boundary := s.size.Load() / step * step
	if iosched.StateOf(s.o.Disk).Committing {
		s.WriteBack(iosched.WriteBack, false)
	} else if boundary > f.wrote {
		f.log.StartWriteback(f.wrote, boundary-f.wrote)
		f.wrote = boundary
	}
	f.writebackAt.Store(boundary + step)
}

// trimLocked cuts the log and the indexes to their contents. It first adds the last entry of the
// time index, from which retention and look-ups learn the largest timestamp. No append runs. A file
// system that copies on write may need space to shorten a file. After vfs.ErrNoSpace, Close and the
// Flush of a sealed segment try again. The caller holds s.files.
func (s *Segment) trimLocked(f *files) (err error) {
	defer catchFault(debug.SetPanicOnFault(true), &err)
	if f.direct != nil {
		if err := f.direct.Finish(); err != nil {
			return err
		}
	}
	size := s.size.Load()
	f.stepAt.Store(never)
	f.room.Store(size)
	// The log comes first, because the last entry may need the space that it frees.
	err = s.keepTime(func() error {
		if f.readOnly {
			return s.cutLog(f, size)
		}
		return f.log.Truncate(size)
	})
	if err != nil {
		return err
	}
	s.o.Budget.Release(f.held)
	f.held = 0
	if !f.readOnly {
		err = s.trimIndexes(f)
	}
	if f.readOnly || errors.Is(err, vfs.ErrNoSpace) {
		copied := f.indexes().inMemory()
		if err = reserve(copied.times); err == nil {
			err = s.trimIndexes(copied)
		}
		if err == nil {
			err = s.storeIndexes(copied.indexes())
		}
	}
	if err == nil {
		s.files.trimmed = s.sealed.Load()
	}
	return err
}

// trimIndexes does the work of trimLocked for the indexes.
func (s *Segment) trimIndexes(f *files) error {
	s.stamps.Lock()
	timestamp, at := s.stamps.max, s.stamps.offset
	s.stamps.Unlock()
	if err := f.times.Grow(f.times.Len() + 1); err != nil {
		return err
	}
	if err := f.addLastTime(timestamp, at); err != nil {
		return err
	}
	s.idleTimes.Store(int32(f.times.Len()))
	if err := f.times.Trim(); err != nil { // an offset entry must not reach its file before its time entry
		return err
	}
	return f.offsets.Trim()
}
