package segment

import (
	"errors"
	"fmt"
	"os"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/vfs"
)

// Opening, recovering, reading and closing a segment need no free space on the disk.
//
// If the files cannot be opened for appending because the disk is full, they are opened read-only,
// with a copy of the indexes in memory. The next append tries to open them for appending again.
//
// If index entries cannot be written, the segment keeps all entries in memory (unwritten) and
// removes both index files. It writes them when it is next opened or trimmed. If the process ends
// before, the next one rebuilds the missing files.

// indexes are the entries of both indexes of a segment.
type indexes struct {
	offsets index.Offsets
	times   index.Times
}

// inMemory returns files without a log that hold a copy of the entries.
func (x indexes) inMemory() *files {
	return &files{offsets: index.OffsetsInMemory(x.offsets), times: index.TimesInMemory(x.times)}
}

// indexes returns the entries. They are valid while the files are open.
func (f *files) indexes() indexes { return indexes{f.offsets.View(), f.times.View()} }

// last returns the same as Segment.lastEntries.
func (x indexes) last() (n int, timestamp, offset, position int64) {
	timestamp, offset = -1, x.times.Base
	if n = x.times.Len(); n > 0 {
		timestamp, offset = x.times.At(n - 1)
	}
	if n = x.offsets.Len(); n > 0 {
		_, position = x.offsets.At(n - 1)
	}
	return n, timestamp, offset, position
}

// CreateEmpty is Create for a full disk. It needs one inode and no block. The first append
// allocates what Create would. It blocks.
func CreateEmpty(dir string, base int64, o Options) (*Segment, error) {
	s := newSegment(dir, base, o)
	s.files.Lock()
	defer s.files.Unlock()
	h, err := s.o.FS.OpenFile(s.path(logSuffix), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return nil, fmt.Errorf("create segment: %w", err)
	}
	s.stamps.known = true
	s.files.unwritten = &indexes{index.Offsets{Base: base}, index.Times{Base: base}}
	if err = h.Close(); err == nil {
		_, err = s.openLocked()
	}
	if err != nil {
		return nil, errors.Join(err, s.unlinkLocked())
	}
	return s, nil
}

// readIndexes returns the first entries of the index files. The caller holds s.files.
func (s *Segment) readIndexes(offsets, times int) (x indexes, err error) {
	if s.files.unwritten != nil {
		return *s.files.unwritten, nil
	}
	x = indexes{index.Offsets{Base: s.base}, index.Times{Base: s.base}}
	if x.offsets.Entries, err = s.readStart(indexSuffix, offsets*index.OffsetEntrySize); err == nil {
		x.times.Entries, err = s.readStart(timeSuffix, times*index.TimeEntrySize)
	}
	return x, err
}

// readStart reads the first n bytes of a file of the segment.
func (s *Segment) readStart(suffix string, n int) ([]byte, error) {
	if n == 0 {
		return nil, nil
	}
	h, err := s.o.FS.OpenFile(s.path(suffix), os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer h.Close()
	b := make([]byte, n)
	_, err = h.ReadAt(b, 0)
	return b, err
}

// storeIndexes writes both index files, or keeps the entries in memory if the disk is full. x must
// not be a view of a mapping. The caller holds s.files.
func (s *Segment) storeIndexes(x indexes) error {
	s.idleOffsets.Store(int32(x.offsets.Len()))
	s.idleTimes.Store(int32(x.times.Len()))
	// The offset index comes last and is removed first. Without it, both indexes are rebuilt.
	err := index.WriteEntries(s.o.FS, s.path(timeSuffix), x.times.Entries)
	if err == nil {
		err = index.WriteEntries(s.o.FS, s.path(indexSuffix), x.offsets.Entries)
	}
	if err == nil {
		s.files.unwritten = nil
	}
	if !errors.Is(err, vfs.ErrNoSpace) {
		return err
	}
	s.files.unwritten = &x
	return s.removeIndexes()
}

func (s *Segment) removeIndexes() error {
	for _, suffix := range []string{indexSuffix, timeSuffix} {
		if err := s.o.FS.Remove(s.path(suffix)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// writeUnwritten writes the entries that are only in memory. The error is vfs.ErrNoSpace if they
// stay there. The caller holds s.files.
func (s *Segment) writeUnwritten() error {
	if s.files.unwritten == nil {
		return nil
	}
	if err := s.storeIndexes(*s.files.unwritten); err != nil || s.files.unwritten == nil {
		return err
	}
	return fmt.Errorf("write the indexes of %s: %w", s.name(), vfs.ErrNoSpace)
}

// syncIndexFiles makes the index files durable, if there are any. The caller holds s.files.
func (s *Segment) syncIndexFiles() error {
	if s.files.unwritten != nil {
		return nil
	}
	return errors.Join(syncFile(s.o.FS, s.path(indexSuffix)), syncFile(s.o.FS, s.path(timeSuffix)))
}

// reopenForAppending replaces read-only files. It returns nil if Idle has closed them meanwhile.
// The caller holds s.files.
func (s *Segment) reopenForAppending(old *files) (*files, error) {
	if err := s.writeUnwritten(); err != nil {
		return nil, err
	}
	f, err := s.openFiles(forAppending, old.offsets.Len(), old.times.Len())
	if err != nil {
		return nil, err
	}
	if !s.open.CompareAndSwap(old, f) {
		f.release(&s.o)
		return nil, nil
	}
	old.release(&s.o)
	return f, nil
}

// cutLog removes the space behind the batches of read-only files. There is some only if the files
// were opened again before Idle had trimmed them. The caller holds s.files.
func (s *Segment) cutLog(f *files, size int64) error {
	if is, err := f.log.Size(); err != nil || is == size {
		return err
	}
	h, err := s.o.FS.OpenFile(s.path(logSuffix), os.O_RDWR|vfs.Own, 0)
	if err != nil {
		return err
	}
	return errors.Join(h.Truncate(size), h.Close())
}

// moveToMemory lets a builder continue without its files.
func (w *builder) moveToMemory() error {
	old := w.f
	w.f, w.inMemory = old.indexes().inMemory(), true
	return errors.Join(old.offsets.Close(), old.times.Close())
}
