package engine

import (
	"errors"
	"io/fs"
	"slices"
)

// trash is a file or folder that is deleted later.
type trash struct {
	at     int64 // ms
	name   string
	bytes  int64 // of a segment; 0 for a folder
	unlink func() error
}

// Retention finds the segments of several minutes at once. A file system that discards freed blocks
// keeps the disk busy with them for seconds, and every flush waits. So a Tick deletes only a part.
const (
	trashPerTick = 128 << 20 // bytes that a Tick may always delete
	trashShare   = 60        // it may delete more, up to this part of all that is due
)

// deleteLater adds a file or folder to those that Tick deletes.
func (d *Dir) deleteLater(t trash) {
	d.mu.Lock()
	d.mu.trash = append(d.mu.trash, t)
	d.mu.Unlock()
}

// emptyTrash deletes the files and folders whose time has come. With slowly it deletes only the
// share of one Tick, but at least one file.
func (d *Dir) emptyTrash(now int64, slowly bool) {
	d.mu.Lock()
	var all, taken int64
	for _, t := range d.mu.trash {
		if t.at <= now {
			all += t.bytes
		}
	}
	most := all
	if slowly {
		most = max(trashPerTick, all/trashShare)
	}
	var due []trash
	d.mu.trash = slices.DeleteFunc(d.mu.trash, func(t trash) bool {
		if t.at > now || taken > 0 && t.bytes > 0 && taken+t.bytes > most {
			return false
		}
		due, taken = append(due, t), taken+t.bytes
		return true
	})
	d.mu.Unlock()
	if len(due) == 0 {
		return
	}
	d.o.Go(func() {
		for _, t := range due {
			if err := t.unlink(); err != nil && !errors.Is(err, fs.ErrNotExist) {
				d.o.Log.Warn("deleting a file failed", "name", t.name, "err", err)
			}
		}
	})
}
