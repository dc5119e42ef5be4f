package engine

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/storage/threshold"
)

// Close closes all logs. A clean close flushes and trims them, and the next start scans nothing.
// Otherwise the directory stays as after a crash. No other method may run at the same time. Jobs
// that were given to Go return soon, and the owner waits for them. See also BeginStop.
//
// Afterwards no method of the directory or of its logs touches a file, and those that would have to
// return ErrClosed. So does a second Close, if it is asked to be clean and the first one was not.
func (d *Dir) Close(clean bool) error {
	if clean && d.Err() == nil && !d.closed.Load() {
		d.finishReplay()
		_ = d.finishRemovals() // an error takes the directory offline, unless its disk is full
	}
	if d.closed.Swap(true) {
		if clean && !d.closedCleanly.Load() {
			return ErrClosed
		}
		return nil
	}
	how := closeAway
	if clean = clean && d.Err() == nil; clean {
		how = closeClean
		if len(d.openLogs()) > threshold.Count(syncEach) {
			how = closeLater
		}
	}
	logs := d.allLogs()
	failed := make([]error, len(logs))
	d.o.Each(len(logs), func(i int) { failed[i] = logs[i].shut(how) })
	var first error
	if i := slices.IndexFunc(failed, func(err error) bool { return err != nil }); i >= 0 {
		first = fmt.Errorf("%s: %w", logs[i].files.dirName, failed[i])
	}
	if how == closeLater && first == nil {
		first = d.finishAll()
	}
	if clean && first == nil && d.Err() == nil {
		if first = d.endJournal(); first == nil {
			first = d.markClean()
		}
		if d.o.ReserveBytes > 0 && !d.space.reserved.Load() {
			_, free, _ := d.Space() // after an error nothing is free
			d.fillReserve(free)
		}
		d.closeTrash()
		d.noteStopTime()
	}
	if d.Err() != nil {
		// A sync of this stop may have failed, and no job of Dir.fail can record that any more.
		_ = d.table.NoteLost(true) // the disk may refuse this write, too
	}
	d.journal.Close()
	d.failure.CompareAndSwap(nil, afterClose)
	err := cmp.Or(first, d.table.File.Close(), d.lock.Close(), d.Err())
	d.closedCleanly.Store(clean && err == nil)
	return err
}

// syncEach is the largest number of open logs that a clean stop syncs file by file. For more logs,
// one sync of the file system is faster, but it may also write the data of other programs.
const syncEach = 64

// finishAll syncs the file system for all logs that were closed with closeLater, and then marks
// them as clean in the table.
func (d *Dir) finishAll() error {
	if err := d.fs.SyncFS(d.o.Path); err != nil {
		return d.fail(err)
	}
	for _, l := range d.allLogs() {
		if err := l.finish(); err != nil {
			return d.fail(err)
		}
	}
	return nil
}

// markClean writes the marker of a clean stop and the header of the table as the last steps, so that
// a start that finds both may trust all other files. If a log is damaged or was not recovered, it
// writes no marker. The records of all other logs are clean in the table anyway. The same is true if
// the disk has no room for it.
func (d *Dir) markClean() error {
	for _, write := range []func() error{d.writeKafkaCheckpoints, d.tidyCleaned} {
		if err := write(); isFull(err) {
			d.o.Log.Warn("checkpoints not written", "err", err)
		} else if err != nil {
			return err
		}
	}
	for _, l := range d.allLogs() {
		if !l.exact() {
			return d.table.File.Sync()
		}
	}
	if !d.unusedAreClean() {
		return d.table.File.Sync()
	}
	if err := d.fs.SyncDir(d.o.Path); err != nil {
		return err
	}
	h := d.table.Header()
	// A start does not trust a table that is not running and has no marker. So the marker is durable
	// before the header changes, and so are the slots.
	err := d.table.Sync()
	if err == nil {
		marker := appendCleanMarker(nil, d.brokerEpoch.Load(), h.Starts)
		err = d.withReserve(func() error { return writeFile(d.fs, d.path(cleanName), marker) })
	}
	if isFull(err) {
		d.o.Log.Warn("the disk has no room for the marker of a clean stop; all records are synced", "path", d.o.Path)
		return nil
	}
	if err == nil {
		err = d.fs.SyncDir(d.o.Path)
	}
	if err != nil {
		return err
	}
	h.Running = false
	return d.table.WriteHeader(h)
}
