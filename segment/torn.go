package segment

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/internal/vfs"
)

const (
	// tornSuffix marks a copy of the bytes that a recovery has cut off. Kafka ignores such files.
	// They stay until the user or the deletion of the topic removes them.
	tornSuffix = ".torn"
	tornChunk  = 1 << 20
)

// cut truncates the log behind the last valid batch. It first copies the invalid bytes to a file,
// unless they are only the zeros of space that was allocated ahead.
func (c *recovery) cut(reason string) error {
	if c.size == c.out.Position {
		return nil
	}
	end, err := lastByte(c.log, c.out.Position, c.size)
	if err != nil {
		return err
	}
	if end == c.out.Position {
		// This need not be durable, because zeros are never valid batches.
		return c.log.Truncate(c.out.Position)
	}
	c.out.Cut, c.out.Reason = end-c.out.Position, reason
	c.out.CutPath, err = c.keep(end)
	if errors.Is(err, vfs.ErrNoSpace) && c.ro.CutWithoutCopy && end < c.size {
		// The space that was allocated ahead may be enough for the copy.
		if err = c.log.Truncate(end); err == nil {
			c.out.CutPath, err = c.keep(end)
		}
	}
	if errors.Is(err, vfs.ErrNoSpace) && (c.short || c.ro.CutWithoutCopy) {
		// An incomplete batch was never acknowledged. The log may open without a copy of it if the
		// disk is full.
		c.out.CutPath, err = "", nil
	}
	if err != nil {
		return fmt.Errorf("copy %d invalid bytes from position %d before they are cut off: %w", c.out.Cut, c.out.Position, err)
	}
	c.s.o.Log.Warn("cutting a torn tail", "path", c.s.name(), "position", c.out.Position, "offset", c.out.NextOffset,
		"bytes", c.out.Cut, "reason", reason, "kept", c.out.CutPath)
	if err := c.log.Truncate(c.out.Position); err != nil {
		return err
	}
	// The cut must be durable before the next append. Otherwise a power failure could bring the old
	// batch back among the new ones.
	if err := c.log.Sync(); err != nil {
		return err
	}
	return c.s.o.FS.SyncDir(c.s.dir)
}

// lastByte returns the position behind the last byte that is not zero. The result is at least from.
func lastByte(h vfs.File, from, end int64) (int64, error) {
	end = vfs.DataEnd(h, from, end) // up to 96 MiB were allocated ahead
	buf := make([]byte, min(end-from, threshold.Bytes(tornChunk)))
	for end > from {
		p := buf[:min(end-from, int64(len(buf)))]
		if _, err := h.ReadAt(p, end-int64(len(p))); err != nil && err != io.EOF {
			return 0, err
		}
		if bytes.Count(p, zeros[:1]) < len(p) { // much faster than TrimRight
			return end - int64(len(p)-len(bytes.TrimRight(p, "\x00"))), nil
		}
		end -= int64(len(p))
	}
	return from, nil
}

// keep copies the bytes between the last valid batch and end to a file beside the log, and returns
// its path. It never overwrites a file with other contents. If an earlier recovery has already made
// the same copy, keep uses that.
func (c *recovery) keep(end int64) (string, error) {
	for n := 1; ; n++ {
		suffix := fmt.Sprintf(".%d%s", c.out.Position, tornSuffix)
		if n > 1 {
			suffix = fmt.Sprintf(".%d-%d%s", c.out.Position, n, tornSuffix)
		}
		path := Path(c.s.dir, c.s.base, suffix)
		is, err := c.keptAs(path, end)
		if errors.Is(err, os.ErrNotExist) {
			return path, c.writeAside(path, end)
		}
		if is || err != nil {
			return path, err
		}
	}
}

// keptAs reports whether the file at path already contains the bytes to keep.
func (c *recovery) keptAs(path string, end int64) (bool, error) {
	h, err := c.s.o.FS.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return false, err
	}
	defer h.Close()
	size, err := h.Size()
	if err != nil || size != c.size-c.out.Position {
		return false, err
	}
	theirs := make([]byte, min(size, threshold.Bytes(tornChunk)))
	same := true
	err = c.chunks(end, func(p []byte, at int64) error {
		if _, err := h.ReadAt(theirs[:len(p)], at); err != nil && err != io.EOF {
			return err
		}
		same = same && bytes.Equal(p, theirs[:len(p)])
		return nil
	})
	return same, err
}

// writeAside writes the copy. Until it is complete, its name ends with .tmp, and a start removes
// such files.
func (c *recovery) writeAside(path string, end int64) error {
	fs, tmp := c.s.o.FS, path+".tmp"
	h, err := fs.OpenFile(tmp, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	err = c.chunks(end, func(p []byte, at int64) error {
		_, err := h.WriteAt(p, at)
		return err
	})
	if err == nil {
		// A batch may end with zeros. They become a hole at the end of the file.
		err = h.Truncate(c.size - c.out.Position)
	}
	if err == nil {
		err = h.Sync()
	}
	if err = errors.Join(err, h.Close()); err != nil {
		return errors.Join(err, fs.Remove(tmp))
	}
	if err := fs.Rename(tmp, path); err != nil {
		return err
	}
	return fs.SyncDir(c.s.dir) // the copy is durable before the log is cut
}

// chunks calls fn with the bytes between the last valid batch and end, in pieces. at is the
// distance of a piece from the last valid batch.
func (c *recovery) chunks(end int64, fn func(p []byte, at int64) error) error {
	size := end - c.out.Position
	buf := make([]byte, min(size, threshold.Bytes(tornChunk)))
	for at := int64(0); at < size; at += int64(len(buf)) {
		p := buf[:min(int64(len(buf)), size-at)]
		if _, err := c.log.ReadAt(p, c.out.Position+at); err != nil && err != io.EOF {
			return err
		}
		if err := fn(p, at); err != nil {
			return err
		}
	}
	return nil
}

// zeros is one page of zeros.
var zeros [4 << 10]byte
