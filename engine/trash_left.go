package engine

import (
	"io/fs"
	"strings"

	"github.com/millrace/millrace/internal/vfs"
)

// A stop or a crash leaves trash behind. The start finds deleted directories in the log directory.
// Deleted segments lie in the directories of their partitions, which a start does not read. So the
// first deletion searches all partition directories, unless the last stop was clean and has not
// left trashLeftName.

// trashLeftName is an empty file. It tells that a clean stop has left deleted segments.
const trashLeftName = "millrace-trash"

// needsSearch reports whether the partition directories may have trash of an earlier process.
func (d *Dir) needsSearch() bool { return d.o.Pause != nil && d.how != stopFresh && !d.searched.Load() }

// searchTrash returns the deleted files in the directories of all logs. A stop may interrupt it.
func (d *Dir) searchTrash() (found []trash) {
	if _, err := d.fs.Stat(d.path(trashLeftName)); err == nil || d.how != stopClean {
		for _, l := range d.allLogs() {
			if !l.mu.hasDir() {
				continue
			}
			if !d.mayContinue(stopFileCost) {
				return found
			}
			entries, _ := d.fs.ReadDir(l.files.path("")) // an open of the log reports the error
			for _, e := range entries {
				if isDeletedFile(e) {
					found = append(found, d.fileAsTrash(l.files.dirName+"/"+e.Name()))
				}
			}
		}
		_ = d.fs.Remove(d.path(trashLeftName)) // it would only cause another search
	}
	d.searched.Store(true)
	return found
}

// isDeletedFile reports whether a file belongs to a deleted segment. A symbolic link and the old
// file of a truncation may be second names of a file in use, so only removeLeftover handles
// them.
func isDeletedFile(e fs.DirEntry) bool {
	stem, deleted := strings.CutSuffix(e.Name(), deletedSuffix)
	return deleted && isPartitionFile(stem) && !strings.HasSuffix(stem, ".old") && !e.IsDir() && !vfs.IsLink(e)
}

// discardLeftover leaves a file that the open of a log has found to the next deletion, so that no
// client waits for it. It returns false if the caller has to remove the file.
func (pf *partitionFiles) discardLeftover(e fs.DirEntry) bool {
	if pf.dir.o.Pause == nil || pf.dir.space.low.Load() { // on a full disk the open may need the space
		return false
	}
	if isDeletedFile(e) {
		pf.dir.deleteLater(pf.dir.fileAsTrash(pf.dirName + "/" + e.Name()))
		return true
	}
	base, cleaned := parseOffsetName(e.Name(), logSuffix+cleanedSuffix)
	return cleaned && !vfs.IsLink(e) && pf.discardCleaned(base)
}

// noteTrashLeft tells the next start to search for trash, if the stop has left any.
func (d *Dir) noteTrashLeft() {
	d.mu.Lock()
	left, running := len(d.mu.trash), d.mu.deleting
	d.mu.Unlock()
	if left == 0 && !running && !d.needsSearch() {
		return
	}
	if left > 0 {
		d.o.Log.Info("the next start frees the space of deleted files", "path", d.o.Path)
	}
	err := replaceFile(d.fs, d.path(trashLeftName), nil, false)
	if err == nil {
		err = d.fs.SyncDir(d.o.Path)
	}
	if err != nil {
		d.o.Log.Warn("deleted segments remain until their partition is used", "path", d.o.Path, "err", err)
	}
}
