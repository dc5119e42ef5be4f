package segment

import (
	"errors"
	"fmt"
	"os"
)

// Seal ends appending. A background job then trims the files and adds the last entry to the time
// index. It is a call of the appender.
func (s *Segment) Seal() {
	if s.sealed.Swap(true) {
		return
	}
	if f := s.open.Load(); f != nil && s.o.Cache != nil {
		s.countWritten(f, s.size.Load())
	}
	s.work.want(wantSeal)
}

// Idle closes the files if they are open, and trims them if the segment is not sealed. The next
// Append or Slice opens them again. It is a call of the appender, but any goroutine may call it for
// a sealed segment, even while Close runs. It does nothing while batches are Waiting.
func (s *Segment) Idle() {
	if f := s.open.Load(); f != nil && !s.Waiting() {
		s.idleOffsets.Store(int32(f.offsets.Len()))
		s.idleTimes.Store(int32(f.times.Len()))
		if f.offsets.Unstored()+f.times.Unstored() > 0 {
			s.idled.Store(f)
		}
		if s.open.CompareAndSwap(f, nil) {
			s.work.close(f)
		}
	}
}

// InUse reports whether a reader holds the open files, so that CloseFiles would free nothing.
func (s *Segment) InUse() bool {
	f := s.open.Load()
	return f != nil && f.pin.Shared()
}

// CloseFiles is Idle for a sealed and trimmed segment, and leaves no work to a background job. So the
// descriptor is free when it returns, unless a reader still has it. It does nothing while other work
// on the files is in progress. It blocks.
func (s *Segment) CloseFiles() {
	if !s.Opened() || !s.files.TryLock() {
		return
	}
	defer s.files.Unlock()
	if !s.files.trimmed {
		return
	}
	if f := s.open.Swap(nil); f != nil && f.pin.ReleaseWithoutClosing() {
		f.closed(s)()
	}
}

// Close ends the use of the segment. If clean is true, it first trims the files, completes the
// indexes and syncs everything. Background jobs that start later find nothing to do. After Close
// only accessors may be called. Slices stay valid until they are released. Close blocks.
func (s *Segment) Close(clean bool) error {
	if clean {
		return s.end(s.completeLocked)
	}
	return s.end(nil)
}

// Finish does the same as Close(true) without the syncs. Its result is durable after the next
// vfs.FS.SyncFS. A caller that ends thousands of segments needs only one such sync.
func (s *Segment) Finish() error { return s.end(s.finishLocked) }

// end runs complete, unless the segment has failed, and closes the files.
func (s *Segment) end(complete func() error) error {
	s.flush.Lock()
	defer s.flush.Unlock()
	s.files.Lock()
	defer s.files.Unlock()
	if s.files.closed {
		return nil
	}
	_ = s.WriteOut() // Err or complete returns the error
	err := s.Err()
	if complete != nil && err == nil {
		err = complete()
	}
	s.syncedSize.Store(s.size.Load()) // no later Flush would raise it
	s.files.closed = true
	s.sealed.Store(true)
	if f := s.open.Swap(nil); f != nil {
		if f.direct != nil {
			f.direct.Discard() // readers may keep the file open while the log gets other batches
		}
		f.release(&s.o)
	}
	return err
}

// finishLocked trims the files, unless Idle or Seal has done so.
func (s *Segment) finishLocked() error {
	if s.files.trimmed || s.files.complete {
		return nil
	}
	f, err := s.openLocked()
	if err != nil {
		return err
	}
	if err := s.trimLocked(f); err != nil {
		return s.fail(err)
	}
	return nil
}

// completeLocked makes the trimmed files durable, as a start after a clean stop expects them.
func (s *Segment) completeLocked() error {
	if s.files.synced || (s.files.complete && s.flushedTo.Load() == s.next.Load()) {
		return nil
	}
	f, err := s.openLocked()
	if err != nil {
		return err
	}
	if !s.files.trimmed {
		if err := s.trimLocked(f); err != nil {
			return s.fail(err)
		}
	}
	if err := f.log.Sync(); err != nil {
		return s.fail(err)
	}
	if err := errors.Join(s.syncIndexFiles(), s.syncDirLocked()); err != nil {
		return s.fail(err)
	}
	s.files.synced = true
	s.flushedTo.Store(s.next.Load())
	return nil
}

// Retire adds a suffix to the names of all files, so that a start no longer takes them for a part
// of the log. It blocks.
func (s *Segment) Retire(suffix string) error {
	s.files.Lock()
	defer s.files.Unlock()
	names := []string{logSuffix, indexSuffix, timeSuffix, txnSuffix}
	for i, name := range names {
		old := s.path(name)
		if err := s.o.FS.Rename(old, old+suffix); err != nil && (i == 0 || !errors.Is(err, os.ErrNotExist)) {
			return fmt.Errorf("retire segment: %w", err)
		}
	}
	s.files.suffix += suffix
	s.retirePages()
	if f := s.open.Load(); f != nil {
		f.offsets.Renamed(s.path(indexSuffix))
		f.times.Renamed(s.path(timeSuffix))
	}
	return nil
}

// Delete closes and removes the files, whether retired or not. Slices stay valid until they are
// released. It blocks.
func (s *Segment) Delete() error {
	if err := s.Close(false); err != nil && s.Err() == nil {
		return err
	}
	s.o.Cache.forget(0, s.hasFileOf)
	s.files.Lock()
	defer s.files.Unlock()
	return s.unlinkLocked()
}

func (s *Segment) unlinkLocked() error {
	var errs []error
	for _, name := range []string{logSuffix, indexSuffix, timeSuffix, txnSuffix} {
		if err := s.o.FS.Remove(s.path(name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

func (s *Segment) syncDirLocked() error {
	if s.files.dirSynced {
		return nil
	}
	if err := s.o.FS.SyncDir(s.dir); err != nil {
		return err
	}
	s.files.dirSynced = true
	return nil
}
