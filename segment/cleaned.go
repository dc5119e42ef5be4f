package segment

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

// Suffixes of the files of a segment that compaction has written, as in Kafka. A start removes
// files with CleanedSuffix. A log file with SwapSuffix is complete and durable, and a start puts it
// in the place of the segments that it replaces.
const (
	CleanedSuffix = ".cleaned"
	SwapSuffix    = ".swap"
)

// Cleaned is a segment that compaction writes next to the segments that it will replace.
//
// The replacement has four steps, and each is durable before the next begins. After a crash between
// two steps, a start finds either all old segments or the complete new one.
//  1. Finish makes the new files durable.
//  2. Commit renames the log file to SwapSuffix. From then on the new segment is valid.
//  3. The owner retires the old segments.
//  4. Install gives the new files their final names.
type Cleaned struct {
	// Written is when the records were written. Finish sets it as the modification time of the log
	// file. The zero value means now.
	Written time.Time

	s       *Segment
	h       vfs.File
	passage *Passage
	w       *builder
	buf     []byte
	written int64 // bytes in the file
	started int64 // bytes whose writeback was started
	last    int64 // offset of the last batch
}

// CreateCleaned creates the files of a new segment. Writes are collected in a buffer of the given
// number of bytes. All functions of Cleaned block.
func CreateCleaned(dir string, base int64, o Options, buffer int) (*Cleaned, error) {
	s := newSegment(dir, base, o)
	s.files.suffix = CleanedSuffix
	if err := s.unlinkLocked(); err != nil {
		return nil, fmt.Errorf("create cleaned segment: %w", err)
	}
	h, err := s.o.FS.OpenFile(s.path(logSuffix), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return nil, fmt.Errorf("create cleaned segment: %w", err)
	}
	w, err := s.newBuilder(0, 0, 0, -1, base)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create cleaned segment: %w", err), h.Close(), s.unlinkLocked())
	}
	return &Cleaned{s: s, h: h, passage: s.o.Cache.NewPassage(h, 0, true), w: w, last: base - 1, buf: make([]byte, 0, max(buffer, record.HeaderSize))}, nil
}

// Size returns the number of bytes appended.
func (c *Cleaned) Size() int64 { return c.written + int64(len(c.buf)) }

// TxnPath returns the path for the transaction index of the new segment. The owner writes that file
// before Finish, if the first of the replaced segments has one.
func (c *Cleaned) TxnPath() string { return c.s.path(txnSuffix) }

// Append adds a batch. The caller may reuse its bytes afterwards.
func (c *Cleaned) Append(b record.Batch) error { return c.AppendStored(b, b) }

// AppendStored adds the bytes raw. b is the same batch, or the header for an entry of format 0 or 1.
func (c *Cleaned) AppendStored(b record.Batch, raw []byte) error {
	if b.BaseOffset() <= c.last {
		return fmt.Errorf("segment %s: offset %d after %d", c.s.name(), b.BaseOffset(), c.last)
	}
	if err := c.w.add(b, c.Size()); err != nil {
		return err
	}
	c.last = b.LastOffset()
	if len(c.buf)+len(raw) > cap(c.buf) {
		if err := c.write(c.buf); err != nil {
			return err
		}
		c.buf = c.buf[:0]
	}
	if len(raw) > cap(c.buf) {
		return c.write(raw)
	}
	c.buf = append(c.buf, raw...)
	return nil
}

// cleanedWriteback is the number of bytes after which they are written back. Otherwise the next
// sync of another file could have to wait for hundreds of megabytes of this one.
const cleanedWriteback = 1 << 20

func (c *Cleaned) write(p []byte) error {
	if len(p) == 0 {
		return nil
	}
	if _, err := c.h.WriteAt(p, c.written); err != nil {
		return err
	}
	c.written += int64(len(p))
	if c.written-c.started >= threshold.Bytes(cleanedWriteback) {
		if err := c.s.o.Disk.WriteBack(iosched.Maintenance, c.h, c.started, c.written); err != nil {
			return err
		}
		c.started = c.written
	}
	return c.passage.Advance(c.written)
}

// Finish makes the files durable. A start still removes them.
func (c *Cleaned) Finish() error {
	err := c.write(c.buf)
	c.buf = nil
	if err == nil && !c.Written.IsZero() {
		// Retention is only less precise without it.
		_ = c.s.o.FS.SetModTime(c.s.path(logSuffix), c.Written)
	}
	if err == nil {
		err = c.h.Sync()
	}
	c.passage.Close()
	err = errors.Join(err, c.h.Close(), c.w.end(true))
	for _, suffix := range []string{indexSuffix, timeSuffix} {
		if err == nil {
			err = syncFile(c.s.o.FS, c.s.path(suffix))
		}
	}
	if err == nil {
		err = c.s.o.FS.SyncDir(c.s.dir)
	}
	if err != nil {
		return fmt.Errorf("segment %s%s: %w", c.s.name(), CleanedSuffix, err)
	}
	return nil
}

func syncFile(fs vfs.FS, path string) error {
	h, err := fs.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(h.Sync(), h.Close())
}

// Abandon removes the files of a segment that was not committed.
func (c *Cleaned) Abandon() error {
	if c.buf != nil {
		c.buf = nil
		c.passage.Close()
		_ = errors.Join(c.h.Close(), c.w.end(false)) // the files are removed anyway
	}
	return c.s.unlinkLocked()
}

// Commit makes the new segment valid: a start after a crash will use it instead of the old ones.
func (c *Cleaned) Commit() error {
	from, to := Path(c.s.dir, c.s.base, logSuffix)+CleanedSuffix, Path(c.s.dir, c.s.base, logSuffix)+SwapSuffix
	if err := c.s.o.FS.Rename(from, to); err != nil {
		return fmt.Errorf("commit cleaned segment: %w", err)
	}
	if err := c.s.o.FS.SyncDir(c.s.dir); err != nil {
		// The rename has happened, so the caller must not take a refusal for "nothing has changed".
		return fmt.Errorf("commit cleaned segment: %w", &vfs.SyncError{Err: err})
	}
	return renameIndexes(c.s.o.FS, c.s.dir, c.s.base, CleanedSuffix, SwapSuffix)
}

// Install gives the files of a committed segment their final names. They replace the files of the
// first old segment; the owner has retired the other ones. Install also completes a replacement
// that a crash has interrupted.
func Install(dir string, base int64, fs vfs.FS) error {
	fs = vfs.OrOS(fs)
	// A crash directly after the commit may have left the indexes with their first suffix.
	if err := renameIndexes(fs, dir, base, CleanedSuffix, SwapSuffix); err != nil {
		return err
	}
	path := Path(dir, base, logSuffix)
	if err := fs.Rename(path+SwapSuffix, path); err != nil {
		return fmt.Errorf("install cleaned segment: %w", err)
	}
	return renameIndexes(fs, dir, base, SwapSuffix, "")
}

// renameIndexes durably renames the index files of a segment, as far as they exist.
func renameIndexes(fs vfs.FS, dir string, base int64, from, to string) error {
	for _, suffix := range []string{indexSuffix, timeSuffix, txnSuffix} {
		path := Path(dir, base, suffix)
		if err := fs.Rename(path+from, path+to); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("install cleaned segment: %w", err)
		}
	}
	if err := fs.SyncDir(dir); err != nil {
		return fmt.Errorf("install cleaned segment: %w", err)
	}
	return nil
}

// SwapEnd returns the end offset of a committed segment that was not installed before a crash. The
// segment replaces all segments that begin below that offset.
func SwapEnd(dir string, base int64, o Options) (next int64, err error) {
	s := newSegment(dir, base, o)
	s.files.suffix = SwapSuffix
	size, err := s.sizeOnDisk()
	if err != nil {
		return 0, err
	}
	s.size.Store(size)
	next = base
	err = s.withWholeLog(func(r *reader) error {
		return r.eachHeader(0, func(b record.Batch, _ int64) error {
			next = b.NextOffset()
			return nil
		})
	})
	return next, err
}

// IndexSizes returns the sizes in bytes of the index files of a sealed segment. A missing file has
// size 0.
func (s *Segment) IndexSizes() (offsets, times int64, err error) {
	s.files.Lock()
	defer s.files.Unlock()
	for _, f := range []struct {
		suffix string
		size   *int64
	}{{indexSuffix, &offsets}, {timeSuffix, &times}} {
		info, err := s.o.FS.Stat(s.path(f.suffix))
		switch {
		case err == nil:
			*f.size = info.Size()
		case !errors.Is(err, os.ErrNotExist):
			return 0, 0, err
		}
	}
	return offsets, times, nil
}
