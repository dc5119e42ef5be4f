package engine

import (
	"errors"
	"io/fs"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/vfs"
)

// trash is a segment or a folder that is deleted later.
//
// Retention finds the segments of several minutes at once. A file system that discards freed blocks
// keeps the disk busy with them for seconds, and every flush waits. So one job deletes them, frees
// their space in small steps, and pauses in between.
type trash struct {
	at     int64  // ms
	name   string // of the log file or the folder, relative to the directory
	unlink func() error
}

// trashLate is the time in ms after which a deletion that is due makes no more pauses. So deletions
// keep up with any rate of appends.
const trashLate = 60_000

// deleteLater adds a segment or a folder to those that Tick deletes.
func (d *Dir) deleteLater(t trash) {
	d.mu.Lock()
	d.mu.trash = append(d.mu.trash, t)
	d.mu.Unlock()
}

// emptyTrash starts a job that deletes everything whose time has come. On a nearly full volume
// nothing waits for its time. It leaves the work to a later call if such a job runs, unless the
// directory is closed.
func (d *Dir) emptyTrash(now int64) {
	var due []trash
	d.mu.Lock()
	if !d.mu.deleting || d.closed.Load() {
		d.mu.trash = slices.DeleteFunc(d.mu.trash, func(t trash) bool {
			if t.at > now && !d.space.low.Load() {
				return false
			}
			due = append(due, t)
			return true
		})
	}
	d.mu.deleting = d.mu.deleting || len(due) > 0
	d.mu.Unlock()
	if len(due) > 0 {
		d.o.Go(func() { d.deleteAll(due, now) })
	}
}

// deleteAll is the job of emptyTrash. began is the time of its start.
func (d *Dir) deleteAll(due []trash, began int64) {
	var unpaused int64 // bytes that were freed since the last pause
	for _, t := range due {
		since := t.at
		if since == 0 { // found by the start
			since = began
		}
		d.eraseLogFiles(d.path(t.name), func(bytes int64) {
			if unpaused += bytes; unpaused < vfs.EraseStep {
				return
			}
			unpaused = 0
			if !d.closed.Load() && !d.space.low.Load() && d.now.Load()-since < trashLate {
				d.o.Pause()
			}
		})
		if err := t.unlink(); err != nil && !errors.Is(err, fs.ErrNotExist) {
			d.o.Log.Warn("deleting a file failed", "name", t.name, "err", err)
		}
	}
	d.mu.Lock()
	d.mu.deleting = false
	d.mu.Unlock()
}

// eraseLogFiles frees a log file, or those of a folder, in steps. It ignores errors, because
// trash.unlink then meets and reports them.
func (d *Dir) eraseLogFiles(path string, freed func(bytes int64)) {
	if d.o.Pause == nil || d.closed.Load() {
		return
	}
	if info, err := d.fs.Stat(path); err == nil && !info.IsDir() {
		_ = vfs.Erase(d.fs, path, freed)
		return
	}
	entries, _ := d.fs.ReadDir(path)
	for _, e := range entries {
		if !e.IsDir() && isPartitionFile(e.Name()) && strings.Contains(e.Name(), logSuffix) {
			_ = vfs.Erase(d.fs, join(path, e.Name()), freed)
		}
	}
}
