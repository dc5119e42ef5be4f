package engine

import (
	"errors"
	"io/fs"

	"github.com/millrace/millrace/segment"
)

// adoptOlderCopy prepares a log for another recovery if an older copy has replaced its folder while
// the broker was stopped. As in Kafka, the copy can then be used, and the marks are lowered to its
// end. It returns false if a crash or a disk may have lost the records. The log then stays offline.
//
// A log that was closed cleanly is complete on the disk, and after a kill the page cache still has
// all of it. Neither can lose whole batches and the space behind them. A copy of a running broker
// has such space: it counts only when the operating system has not stopped since the clean close,
// and the last file is another one.
//
// In a cluster the other replicas have the missing records, so a partition with several replicas is
// never treated in this way. The caller holds work.
func (l *Log) adoptOlderCopy() (bool, error) {
	r := l.slot.recordCopy()
	sameBoot := r.boot != 0 && r.boot == l.files.dir.boot
	if !l.files.config.Load().Alone || l.wasOpen || l.files.dir.tailLost || !l.slot.isTrusted(l.files.dir.how) || !r.clean && !sameBoot {
		return false, nil
	}
	ls, err := l.files.list()
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(ls.bases) == 0 {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	first, last := ls.bases[0], ls.bases[len(ls.bases)-1]
	end, whole, err := segment.ExtentWith(l.files.path(""), last, l.files.segmentOptions())
	if err != nil {
		return false, err
	}
	if !whole {
		info, err := l.files.dir.fs.Stat(l.files.path(offsetName(last, logSuffix)))
		if err != nil {
			return false, err
		}
		if !r.clean || !sameBoot || last == r.activeBase && info.Size() == r.activeSize {
			return false, nil
		}
	}
	if end <= first || end >= r.written {
		return false, nil
	}
	// The new marks will say that the copy is durable.
	if err := l.files.dir.fs.SyncFS(l.files.path("")); err != nil {
		return false, l.files.dir.fail(err)
	}
	if l.offsets.logStart.Load() >= end { // all of the copy was deleted from the log that it replaces
		l.offsets.logStart.Store(first)
		l.slot.mu.Lock()
		l.slot.record.logStart = first
		l.slot.mu.Unlock()
	}
	l.offsets.highWatermark.Store(min(l.offsets.highWatermark.Load(), end))
	if err := l.lowerMarks(end, end); err != nil {
		return false, err
	}
	l.files.logError("the log ends earlier than it did when the broker stopped: an older copy has replaced its files. Consumers and producers go on at its end", "ended", r.written, "ends", end)
	return true, nil
}
