package inspect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"sort"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/staging"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
)

// DamagedSuffix ends the names of the damaged logs that Repair keeps. Millrace and Kafka ignore
// such files.
const DamagedSuffix = engine.DamagedSuffix

func fileName(base int64, suffix string) string { return filepath.Base(segment.Path("", base, suffix)) }

// Logs returns the names of the log files that Repair will write again.
func (c *Checked) Logs() (names []string) {
	for i := range c.segments {
		if s := &c.segments[i]; s.needsRewrite() {
			names = append(names, fileName(s.base, ".log"))
		}
	}
	return names
}

// ChangesBatches reports whether Repair will change or add log files, and not only the files beside them.
func (c *Checked) ChangesBatches() bool {
	changes := func(s checkedSegment) bool { return s.needsRewrite() || s.hasNewBatches() }
	return c.Counts[PartialRepair] > 0 || slices.ContainsFunc(c.segments, changes)
}

// Caches returns the names of the files beside the logs that Repair will make again.
func (c *Checked) Caches() (names []string) {
	for i := range c.segments {
		if s := &c.segments[i]; s.needsRewrite() || s.reindex {
			names = append(names, fileName(s.base, ".index"), fileName(s.base, ".timeindex"))
		}
	}
	for _, f := range c.small {
		names = append(names, f.name)
	}
	return names
}

// Repair fixes the damage that Verify has found. Whole batches stay, and batches with a known error are
// corrected. Fillers take the offsets of lost records. Each filler needs a segment of its own, so a
// damaged segment may be split into several. The damaged logs stay beside the new ones.
//
// The partition must not be in use. All files change at once (package staging), so after a crash the
// partition is either as damaged as before or repaired, and Verify and Repair can run again.
func (c *Checked) Repair(ctx context.Context, fsys vfs.FS) error {
	dir := c.Folder.Path
	if c.Unlinked() {
		return fmt.Errorf("%s: %w", dir, vfs.ErrNoTarget)
	}
	if len(c.Unread) > 0 {
		return c.Unread[0]
	}
	if c.Counts[PartialRepair] > 0 {
		return finishRepair(ctx, fsys, dir)
	}
	change, err := staging.Begin(fsys, dir)
	if err != nil {
		return err
	}
	r := &repair{ctx: ctx, fs: fsys, dir: dir, change: change, small: map[string][]byte{}, txnIndexes: c.txnIndexes}
	if err := r.stage(c); err != nil {
		_, removeErr := staging.Begin(fsys, dir) // the staged files may have filled the disk
		return errors.Join(err, removeErr)
	}
	if err := c.recordGivenUp(fsys, time.Now()); err != nil {
		return err
	}
	if err := change.Commit(); err != nil {
		return err
	}
	return addIndexes(fsys, dir, r.unindexed)
}

// IsPartlyRepaired reports whether Repair was interrupted after its commit. The segments in the partition
// directory may then overlap, until a broker or another Repair has completed it.
func IsPartlyRepaired(fsys vfs.FS, dir string) bool {
	_, err := fsys.Stat(filepath.Join(dir, staging.CommitName))
	return err == nil
}

// finishRepair completes a repair that was interrupted after its commit.
func finishRepair(ctx context.Context, fsys vfs.FS, dir string) error {
	if err := staging.Finish(fsys, dir); err != nil {
		return err
	}
	found, err := engine.Look(fsys, dir, "")
	if err != nil {
		return err
	}
	var unindexed []segmentSize
	for _, base := range found[0].Bases {
		_, noOffsets := fsys.Stat(segment.Path(dir, base, ".index"))
		_, noTimes := fsys.Stat(segment.Path(dir, base, ".timeindex"))
		if noOffsets == nil && noTimes == nil {
			continue
		}
		s := segmentSize{base: base}
		if _, err := Batches(ctx, fsys, segment.Path(dir, base, ".log"), base, math.MaxInt64, func(e *Entry) error {
			s.size = e.Position + int64(e.Header.Size())
			return nil
		}); err != nil {
			return err
		}
		unindexed = append(unindexed, s)
	}
	return addIndexes(fsys, dir, unindexed)
}

// segmentSize is the size of the batches in a segment, without space that was allocated ahead.
type segmentSize struct{ base, size int64 }

// addIndexes writes the indexes of segments. They are not staged, because a broker makes missing ones again.
func addIndexes(fsys vfs.FS, dir string, list []segmentSize) error {
	for _, s := range list {
		if err := segment.Reindex(dir, s.base, s.size, segment.Options{FS: fsys}); err != nil {
			return err
		}
	}
	return fsys.SyncDir(dir)
}

// repair stages the files of one Repair.
type repair struct {
	ctx       context.Context
	fs        vfs.FS
	dir       string
	change    *staging.Change
	small     map[string][]byte // the new content of small files, by name; nil removes the file
	unindexed []segmentSize
	// txnIndexes is that of Checked.
	txnIndexes map[int64][]index.Aborted
}

func (r *repair) stage(c *Checked) error {
	// Without the hashes a broker compares the transaction indexes with the repaired batches, and
	// without the manifest it accepts the segments as they are.
	r.small[engine.AbortSumsName] = engine.WithoutAbortHashes(readSmall(r.fs, filepath.Join(r.dir, engine.AbortSumsName)))
	r.change.Remove(engine.ManifestName)
	for _, f := range c.small {
		r.small[f.name] = f.content
	}
	for _, base := range c.Folder.Txns {
		// This index has outlived its log, and the markers that it lists have been restored.
		if _, found := slices.BinarySearch(c.Folder.Bases, base); !found {
			r.small[fileName(base, ".txnindex")] = nil
		}
	}
	for i := range c.segments {
		if err := r.stageSegment(&c.segments[i]); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.small)) {
		content := r.small[name]
		if content == nil {
			r.change.Remove(name)
		} else if err := r.change.Write(name, func(put func([]byte) error) error { return put(content) }); err != nil {
			return err
		}
	}
	return nil
}

// stageSegment stages the segments that take the place of a checked one.
func (r *repair) stageSegment(s *checkedSegment) error {
	parts, err := s.split()
	if err != nil {
		return err
	}
	if s.hasNewBatches() {
		r.splitTxnIndex(s.base, parts)
	}
	var source []byte
	path := segment.Path(r.dir, s.base, ".log")
	switch {
	case s.needsRewrite():
		m, err := openMapped(r.fs, path)
		if err != nil {
			return err
		}
		defer m.close()
		source = m.b
		if err := r.keepDamaged(path); err != nil {
			return err
		}
	case s.fileSize > 0 || !s.hasNewBatches(): // the file stays as it is
		parts = parts[1:]
		if s.reindex {
			r.dropIndexes(segmentSize{s.base, s.size})
		}
	}
	return guarded(path, func() error {
		for _, p := range parts {
			if err := r.stagePart(p, source); err != nil {
				return err
			}
		}
		return nil
	})
}

// stagePart stages the log file of a part. source is the content of the damaged log.
func (r *repair) stagePart(p part, source []byte) error {
	size := int64(0)
	err := r.change.Write(fileName(p.base, ".log"), func(put func([]byte) error) error {
		counted := func(b []byte) error {
			size += int64(len(b))
			return put(b)
		}
		for i := range p.pieces {
			if err := p.pieces[i].write(r.ctx, source, counted); err != nil {
				return err
			}
		}
		return nil
	})
	r.dropIndexes(segmentSize{p.base, size})
	return err
}

// dropIndexes stages the removal of the indexes of a segment, and notes that it needs new ones.
func (r *repair) dropIndexes(s segmentSize) {
	r.change.Remove(fileName(s.base, ".index"))
	r.change.Remove(fileName(s.base, ".timeindex"))
	r.unindexed = append(r.unindexed, s)
}

// splitTxnIndex gives each entry in the transaction index of a segment to the part that has its marker.
func (r *repair) splitTxnIndex(base int64, parts []part) {
	entries, isReplaced := r.txnIndexes[base]
	if !isReplaced {
		entries, _ = openTxns(r.fs, segment.Path(r.dir, base, ".txnindex")) // Verify has replaced an invalid one
	}
	for _, p := range parts {
		r.small[fileName(p.base, ".txnindex")] = nil
	}
	for _, a := range entries {
		behind := sort.Search(len(parts), func(i int) bool { return parts[i].base > a.LastOffset })
		name := fileName(parts[max(behind-1, 0)].base, ".txnindex")
		r.small[name] = a.Append(r.small[name])
	}
}

// keepDamaged gives a damaged log a second name.
func (r *repair) keepDamaged(path string) error {
	kept := path + DamagedSuffix
	for i := 2; ; i++ {
		err := r.fs.Link(path, kept)
		if err == nil {
			return nil
		} else if !errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("the damaged log cannot be kept: %w", err)
		}
		kept = fmt.Sprintf("%s%s.%d", path, DamagedSuffix, i)
	}
}
