package journal

import (
	"cmp"
	"errors"
	"io/fs"
	"slices"
)

// Start continues behind the files that a crash has left, if any. They stay until Release has been called
// for each of old.Logs.
func (j *Journal[L, E]) Start(ls Listing, old Contents) error {
	j.number = ls.number
	if len(ls.Files) == 0 {
		return j.o.removeMarkers(ls.Markers...)
	}
	j.sequence = (old.last/runStep + 1) * runStep
	j.settledOnDisk = max(old.settled, 1)
	j.settled.Store(j.settledOnDisk)
	j.old = oldFiles{old.files, ls.Markers, len(old.Logs)}
	if j.old.left == 0 {
		j.lock()
		defer j.unlock()
		return j.removeOld()
	}
	return nil
}

// oldFiles are the files that a crash has left.
type oldFiles struct {
	files   []string // names, in the order of their writes
	markers []string
	left    int // number of logs that were not recovered yet
}

// Release tells that a log does not need the old files any more. The last call removes them.
func (j *Journal[L, E]) Release() error {
	j.lock()
	defer j.unlock()
	j.drain()
	j.old.left--
	if j.old.left > 0 {
		return nil
	}
	if err := j.withoutMu(j.o.SyncMarks); err != nil {
		return j.o.Fail(err)
	}
	return j.removeOld()
}

// removeOld gives up the files that a crash has left. The caller holds the turn and mu.
func (j *Journal[L, E]) removeOld() error {
	if err := j.withoutMu(j.removeOldFiles); err != nil {
		return err
	}
	j.old.files, j.old.markers = nil, nil
	j.noteSettled()
	return nil
}

// removeOldFiles durably removes these files, the oldest first. If they returned after a power cut,
// logs that were cut since would take old batches from them.
func (j *Journal[L, E]) removeOldFiles() error {
	if err := j.o.removeMarkers(j.old.markers...); err != nil {
		return j.o.Fail(err)
	}
	for _, name := range j.old.files {
		if err := j.o.FS.Remove(j.o.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := j.o.FS.SyncDir(j.o.Path); err != nil {
		return j.o.Fail(err)
	}
	return nil
}

// Remove closes and removes the journal, after all logs were synced. removed tells whether the caller
// should now undo Options.Mark.
func (j *Journal[L, E]) Remove() (removed bool, err error) {
	j.Close()
	j.lock()
	defer j.unlock()
	j.drain()
	if j.old.left > 0 || !j.marked {
		return false, nil // a log that cannot be reached needs the old files
	}
	if err := j.withoutMu(j.removeFiles); err != nil {
		return false, err
	}
	j.marked = false
	return true, nil
}

// removeFiles removes all files of the journal, the oldest first. So no crash leaves entries
// without the void entry that cancels them. The caller holds the turn.
func (j *Journal[L, E]) removeFiles() error {
	entries, err := j.o.FS.ReadDir(j.o.Path)
	if err != nil {
		return err
	}
	ls, err := j.o.List(entries)
	if err == nil {
		err = j.o.removeMarkers(ls.Markers...)
	}
	if err != nil {
		return err
	}
	var runs []Run
	for _, name := range ls.Files {
		first, err := j.o.firstHeader(name)
		if err != nil {
			return err
		}
		runs = append(runs, Run{Name: name, First: first.sequence})
	}
	slices.SortStableFunc(runs, func(a, b Run) int { return cmp.Compare(a.First, b.First) })
	for _, x := range runs {
		if err := j.o.FS.Remove(j.o.path(x.Name)); err != nil {
			return err
		}
	}
	return j.o.FS.SyncDir(j.o.Path)
}

// Close closes the files and leaves their contents.
func (j *Journal[L, E]) Close() {
	j.making.Lock() // a job that comes later finds the directory closed
	defer j.making.Unlock()
	j.lock()
	defer j.unlock()
	j.drain()
	for _, f := range slices.Concat(j.full, j.free, []*file[L]{j.current}) {
		if f != nil {
			_ = f.file.Close() // all writes were synced
			j.o.Release(f.size)
		}
	}
	j.full = nil
	j.free = nil
	j.current = nil
	j.orphan = orphan{}
}
