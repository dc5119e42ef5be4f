package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
)

// trash is a segment or a partition directory that is deleted later.
//
// Retention finds the segments of several minutes at once. A file system that discards freed blocks
// keeps the disk busy with them for seconds, and every flush waits. So one job deletes them, frees
// their space in steps, and pauses in between (trash_pace.go). A stop leaves the rest to the next
// start, which finds it by the suffixes of the names (trash_left.go).
type trash struct {
	at     int64  // ms
	name   string // name of the log file or the partition directory, relative to the log directory
	unlink func() error
}

// deleteLater adds a segment or a partition directory to those that Tick deletes.
func (d *Dir) deleteLater(t trash) {
	d.mu.Lock()
	d.mu.trash = append(d.mu.trash, t)
	d.mu.Unlock()
}

// freesInSteps reports whether the space of a file with this size is freed in steps.
func (d *Dir) freesInSteps(size int64) bool {
	return d.o.Pause != nil && size > threshold.Bytes(vfs.EraseStep)
}

// uniqueDeletedSuffix returns a suffix for deleted files that no other file has.
func (d *Dir) uniqueDeletedSuffix() string { return fmt.Sprintf(".%d%s", d.o.Rand(), deletedSuffix) }

// discardSegment is Segment.Delete, but the space of a large segment is freed later.
func (pf *partitionFiles) discardSegment(s *segment.Segment) error {
	if !pf.dir.freesInSteps(s.Size()) {
		return s.Delete()
	}
	suffix := pf.dir.uniqueDeletedSuffix()
	if s.Retire(suffix) != nil || s.Close(false) != nil {
		return s.Delete()
	}
	pf.dir.deleteLater(trash{name: pf.dirName + "/" + offsetName(s.Base(), logSuffix) + suffix, unlink: s.Delete})
	return nil
}

// discardCleaned renames the unfinished log file of a compaction, so that its space is freed later.
// It returns false if the caller has to remove the file.
func (pf *partitionFiles) discardCleaned(base int64) bool {
	name := offsetName(base, logSuffix)
	info, err := pf.dir.fs.Stat(pf.path(name + cleanedSuffix))
	if err != nil || !pf.dir.freesInSteps(info.Size()) {
		return false
	}
	deleted := name + pf.dir.uniqueDeletedSuffix()
	if pf.dir.fs.Rename(pf.path(name+cleanedSuffix), pf.path(deleted)) != nil {
		return false
	}
	pf.dir.deleteLater(pf.dir.fileAsTrash(pf.dirName + "/" + deleted))
	return true
}

// fileAsTrash returns a file, whose name is relative to the directory, as trash without a delay.
func (d *Dir) fileAsTrash(name string) trash {
	return trash{name: name, unlink: func() error { return d.fs.Remove(d.path(name)) }}
}

// emptyTrash starts a job that deletes everything whose time has come. On a nearly full volume
// nothing waits for its time. It leaves the work to a later call if such a job runs, unless the
// directory is closed.
func (d *Dir) emptyTrash(now int64) {
	d.firstTick.CompareAndSwap(0, now)
	var due []trash
	search := false
	d.mu.Lock()
	if !d.mu.deleting || d.closed.Load() {
		due, search = d.takeDueLocked(now), d.needsSearch()
	}
	d.mu.deleting = d.mu.deleting || len(due) > 0 || search
	d.mu.Unlock()
	if len(due) == 0 && !search {
		return
	}
	d.o.Go(func() {
		if search {
			due = append(due, d.searchTrash()...)
		}
		d.deleteAll(due, now)
		d.mu.Lock()
		d.mu.deleting = false
		d.mu.Unlock()
	})
}

func (d *Dir) takeDueLocked(now int64) (due []trash) {
	d.mu.trash = slices.DeleteFunc(d.mu.trash, func(t trash) bool {
		if t.at > now && !d.space.low.Load() {
			return false
		}
		due = append(due, t)
		return true
	})
	return due
}

// closeTrash deletes the trash at a clean close. After BeginStop it may leave some to the next
// start.
func (d *Dir) closeTrash() {
	if !d.stop.begun.Load() || d.o.Pause == nil {
		d.emptyTrash(math.MaxInt64) // the next process may never open the logs of these files
		return
	}
	d.mu.Lock()
	due := d.takeDueLocked(math.MaxInt64)
	d.mu.Unlock()
	if d.needsSearch() {
		due = append(due, d.searchTrash()...)
	}
	d.deleteAll(due, 0)
	d.noteTrashLeft()
}

// deleteAll deletes trash, and puts back what a stop does not wait for. began is the time in ms.
func (d *Dir) deleteAll(due []trash, began int64) {
	pace := &trashPace{dir: d, appended: d.appended.Load()}
	for i, t := range due {
		pace.dueAt = t.at
		if t.at < d.firstTick.Load() { // it had no delay, or was added before the time was known
			pace.dueAt = began
		}
		if d.o.Pause != nil && !d.eraseAll(d.path(t.name), pace) {
			d.mu.Lock()
			d.mu.trash = append(d.mu.trash, due[i:]...)
			d.mu.Unlock()
			return
		}
		if err := t.unlink(); err != nil && !errors.Is(err, fs.ErrNotExist) {
			d.o.Log.Warn("deleting a file failed", "name", t.name, "err", err)
		}
	}
}

// eraseAll erases a file, or the files of the segments in a partition directory. It returns false
// if a stop has interrupted it. It ignores errors, because trash.unlink then meets and reports
// them.
func (d *Dir) eraseAll(path string, pace *trashPace) bool {
	if info, err := d.fs.Stat(path); err != nil || !info.IsDir() {
		return d.erase(path, pace)
	}
	if !d.mayContinue(stopFileCost) {
		return false
	}
	entries, _ := d.fs.ReadDir(path)
	for _, e := range entries {
		name := e.Name()
		ofSegment := isPartitionFile(name) && ((name[0] >= '0' && name[0] <= '9') || strings.Contains(name, logSuffix))
		if ofSegment && !e.IsDir() && !d.erase(join(path, name), pace) {
			return false
		}
	}
	return true
}

// erase removes a file, a large log file in steps. It returns false if a stop has interrupted it.
func (d *Dir) erase(path string, pace *trashPace) bool {
	if !d.mayContinue(stopFileCost) {
		return false
	}
	info, err := d.fs.Stat(path)
	if err != nil {
		return true
	}
	partitionDir, name := filepath.Split(path)
	if stem, _, isLog := strings.Cut(name, logSuffix); isLog && d.freesInSteps(info.Size()) {
		// A slow reader may still open the old name, and must not find a part of the file there.
		if unknown := partitionDir + stem + logSuffix + d.uniqueDeletedSuffix(); d.fs.Rename(path, unknown) == nil {
			return vfs.Erase(d.fs, unknown, pace)
		}
	}
	_ = d.fs.Remove(path)
	pace.Freed(info.Size())
	return true
}
