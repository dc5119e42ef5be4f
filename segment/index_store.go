package segment

import (
	"errors"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/writepath"
	"github.com/millrace/millrace/internal/vfs"
)

// The kernel writes each dirty index file after 30 s, with a request of its own and past the I/O scheduler.
// A segment with write buffers therefore keeps its new index entries in memory (index.OpenDeferredOffsets),
// and copies them to the files when writepath.IndexIsDue says so, and when it is trimmed. A recovery makes
// the missing entries again from the log.

// tickIndexes requests the copy of the new index entries if it is due. It is a call of the appender.
func (s *Segment) tickIndexes(f *files, now int64) {
	size, held := s.size.Load(), f.path.Load() == pathHeld
	if f.offsets.Unstored() > 0 && f.indexedAt != 0 {
		if !writepath.IndexIsDue(size-f.indexedTo, now-f.indexedAt, held) {
			return
		}
		f.indexedTo = size
		s.o.Background(func() { s.storeIndexesOf(f, held) })
	}
	f.indexedAt = now
}

// storeIndexesOf copies the new entries to the index files. With writeBack it also writes them to the disk.
func (s *Segment) storeIndexesOf(f *files, writeBack bool) {
	s.files.Lock()
	open := s.open.Load() == f && !s.files.trimmed
	var err error
	if open {
		err = f.storeEntries()
	}
	s.files.Unlock()
	if open && writeBack && err == nil {
		err = errors.Join(s.withPermit(f.times.WriteBack), s.withPermit(f.offsets.WriteBack))
	}
	if err != nil {
		_ = s.fail(err) // after vfs.ErrNoSpace the entries stay in memory
	}
}

func (s *Segment) withPermit(write func() error) error {
	permit := s.o.Disk.Begin(iosched.WriteBack, vfs.Block)
	defer permit.End(vfs.Block)
	return write()
}

// storeEntries copies the new entries to the index files. The time entries come first, because a recovery
// expects all that belong to the last offset entry. The caller holds Segment.files.
func (f *files) storeEntries() error {
	offsets := f.offsets.Len()
	if err := f.times.Store(f.times.Len()); err != nil {
		return err
	}
	return f.offsets.Store(offsets)
}

// storeIdled completes the index files before they are opened again, if the job of Idle has not
// done so yet. A trimmed segment has its entries in the files or in s.files.unwritten. The caller
// holds s.files.
func (s *Segment) storeIdled() error {
	f := s.idled.Load()
	if f == nil || s.files.trimmed || !f.pin.TryRetain() {
		return nil
	}
	defer f.pin.Release()
	err := f.storeEntries()
	if errors.Is(err, vfs.ErrNoSpace) {
		err = s.storeIndexes(f.indexes().inMemory().indexes())
	}
	if err == nil {
		s.idled.CompareAndSwap(f, nil)
	}
	return err
}
