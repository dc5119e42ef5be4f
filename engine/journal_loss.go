package engine

import (
	"errors"
	"io/fs"
	"os"
	"slices"
)

// lossMarkName is an empty file that says that a start has found the journal damaged. The recovery
// removes the journal, and the process may end before the cluster knows of the loss.
const lossMarkName = "millrace-lost-journal"

// readLossMark takes over the finding of an earlier start that was not reported.
func (d *Dir) readLossMark(entries []fs.DirEntry) {
	if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == lossMarkName }) {
		d.tailLost, d.journalDamaged = true, true
	}
}

// markJournalDamaged notes the finding durably. It comes before any file of the journal is removed.
func (d *Dir) markJournalDamaged() error {
	d.tailLost, d.journalDamaged = true, true
	f, err := d.fs.OpenFile(d.path(lossMarkName), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), d.fs.SyncDir(d.o.Path))
}

// removeLossMark durably removes the mark, when the loss is known elsewhere.
func (d *Dir) removeLossMark() error {
	if !d.journalDamaged {
		return nil
	}
	if d.lostEnds.hasAny.Load() { // these markers take its place
		if err := d.fs.SyncDir(d.o.Path); err != nil {
			return err
		}
	}
	if err := d.fs.Remove(d.path(lossMarkName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return d.fs.SyncDir(d.o.Path)
}
