package inspect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
)

// DamagedSuffix ends the names of the damaged logs that Repair keeps. Millrace and Kafka ignore
// such files.
const DamagedSuffix = engine.DamagedSuffix

// Logs returns the names of the log files that Repair will write again.
func (c *Checked) Logs() (names []string) {
	for i := range c.segments {
		if s := &c.segments[i]; s.changed() {
			names = append(names, filepath.Base(segment.Path("", s.base, ".log")))
		}
	}
	return names
}

// Caches returns the names of the files beside the logs that Repair will make again.
func (c *Checked) Caches() (names []string) {
	for i := range c.segments {
		if s := &c.segments[i]; s.changed() || s.reindex {
			names = append(names, filepath.Base(segment.Path("", s.base, ".index")), filepath.Base(segment.Path("", s.base, ".timeindex")))
		}
	}
	for _, f := range c.small {
		names = append(names, f.name)
	}
	return names
}

// Repair mends the damage that Verify has found. Whole batches stay. Batches with a known error are
// corrected. Where records are lost, a batch without records keeps their offsets. The damaged logs
// stay beside the new ones. The partition must not be in use. After a crash each log is either old
// or new, and Verify and Repair can run again.
func (c *Checked) Repair(ctx context.Context, fsys vfs.FS) error {
	if c.Unlinked() {
		return fmt.Errorf("%s: %w", c.Folder.Path, vfs.ErrNoTarget)
	}
	if len(c.Unread) > 0 {
		return c.Unread[0]
	}
	r := &repair{ctx, fsys, c.Folder.Path}
	if slices.ContainsFunc(c.segments, losesOffsets) {
		if err := engine.RecordGivenUp(fsys, r.dir, time.Now().UnixMilli()); err != nil {
			return err
		}
	}
	// Without this file a broker compares the transaction indexes with the repaired batches.
	if err := r.small(smallFile{name: engine.AbortSumsName}); err != nil {
		return err
	}
	// Without this file a broker accepts the segments as they are.
	if err := r.small(smallFile{name: engine.ManifestName}); err != nil {
		return err
	}
	if c.noLogFile {
		if err := write(fsys, segment.Path(r.dir, c.segments[0].base, ".log"), nil); err != nil {
			return err
		}
	}
	for i := range c.segments {
		s := &c.segments[i]
		size := s.size
		var err error
		switch {
		case s.changed():
			if size, err = r.log(s); err != nil {
				return err
			}
		case !s.reindex:
			continue
		}
		if err := segment.Reindex(r.dir, s.base, size, segment.Options{FS: fsys}); err != nil {
			return err
		}
	}
	for _, f := range c.small {
		if err := r.small(f); err != nil {
			return err
		}
	}
	return fsys.SyncDir(r.dir)
}

// losesOffsets reports whether a batch without records will replace some of a segment.
func losesOffsets(s checkedSegment) bool {
	return slices.ContainsFunc(s.pieces, func(p piece) bool { return p.first < p.next })
}

type repair struct {
	ctx context.Context
	fs  vfs.FS
	dir string
}

// log writes a log again, keeps the damaged one, and returns the new size.
func (r *repair) log(s *checkedSegment) (size int64, err error) {
	path := segment.Path(r.dir, s.base, ".log")
	if size, err = r.write(path, s); err != nil {
		return 0, err
	}
	kept := path + DamagedSuffix
	for i := 2; ; i++ {
		if err = r.fs.Link(path, kept); !errors.Is(err, fs.ErrExist) {
			break
		}
		kept = fmt.Sprintf("%s%s.%d", path, DamagedSuffix, i)
	}
	if err != nil {
		return 0, fmt.Errorf("the damaged log cannot be kept: %w", err)
	}
	// An index of the damaged log would be wrong for the new one. A missing index is made again.
	for _, suffix := range []string{".index", ".timeindex"} {
		if err := r.fs.Remove(segment.Path(r.dir, s.base, suffix)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return 0, err
		}
	}
	if err := r.fs.SyncDir(r.dir); err != nil {
		return 0, err
	}
	return size, r.fs.Rename(path+newSuffix, path)
}

// newSuffix ends the name of a file that is not complete yet. A broker removes such files.
const newSuffix = ".tmp"

// write puts the pieces of a log together in a new file.
func (r *repair) write(path string, s *checkedSegment) (size int64, err error) {
	m, err := openMapped(r.fs, path)
	if err != nil {
		return 0, err
	}
	defer m.close()
	out, err := r.fs.OpenFile(path+newSuffix, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return 0, err
	}
	put := func(p []byte) error {
		_, err := out.WriteAt(p, size)
		size += int64(len(p))
		return err
	}
	err = guarded(path, func() error {
		for i := range s.pieces {
			if err := s.pieces[i].write(r.ctx, m.b, put); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		err = out.Sync()
	}
	return size, errors.Join(err, out.Close())
}

func (c *piece) write(ctx context.Context, b []byte, put func([]byte) error) error {
	switch {
	case c.marker != nil:
		return put(c.marker)
	case c.first < c.next:
		return put(c.blank())
	case c.patches != nil:
		return put(patched(b[c.from:c.to], c.patches...))
	}
	const chunk = 4 << 20
	for b = b[c.from:c.to]; len(b) > 0; b = b[min(chunk, len(b)):] {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := put(b[:min(chunk, len(b))]); err != nil {
			return err
		}
	}
	return nil
}

// small replaces or removes a small file.
func (r *repair) small(f smallFile) error {
	path := filepath.Join(r.dir, f.name)
	if f.content == nil {
		if err := r.fs.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	if err := write(r.fs, path+newSuffix, f.content); err != nil {
		return err
	}
	return r.fs.Rename(path+newSuffix, path)
}
