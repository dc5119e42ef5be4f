package engine

import (
	"errors"
	"io/fs"

	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/segment"
)

// adoptOlderCopy handles a partition directory that an operator has replaced by an older copy while
// the broker was stopped. As in Kafka, the copy is served: the marks are lowered to its end, an
// alarm reports the missing records, and the caller recovers the log again. It returns false, and
// the log stays offline, if a crash or a failing disk could explain the missing records, too.
//
// The files of a log are complete after a clean stop, and also after a kill, because the page cache
// survives that. If they end early and with a whole batch, someone has therefore replaced them. A
// copy of a running broker ends with preallocated zeros instead, as a torn write does. It is
// accepted only if the log was closed cleanly since the last boot, and the last file differs from
// the one that was closed.
//
// A log with other replicas never accepts an older copy, because they have the missing records. The
// caller holds work.
func (rc *recovery) adoptOlderCopy() (bool, error) {
	r := rc.slot.recordCopy()
	sameBoot := r.Boot != 0 && r.Boot == rc.files.dir.boot
	if !rc.files.config.Load().Alone || rc.wasOpen || rc.files.dir.tailLost || !rc.slot.isTrusted(rc.files.dir.how) || (!r.Clean && !sameBoot) {
		return false, nil
	}
	ls, err := rc.files.list()
	if errors.Is(err, fs.ErrNotExist) || (err == nil && len(ls.bases) == 0) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	first, last := ls.bases[0], ls.bases[len(ls.bases)-1]
	end, whole, err := rc.files.extentOf(last)
	if err != nil {
		return false, err
	}
	if !whole {
		info, err := rc.files.dir.fs.Stat(rc.files.path(offsetName(last, logSuffix)))
		if err != nil {
			return false, err
		}
		if !r.Clean || !sameBoot || (last == r.ActiveBase && info.Size() == r.ActiveSize) {
			return false, nil
		}
	}
	if end <= first || end >= r.Written || rc.redo.mayHaveAdded(last) {
		return false, nil
	}
	m, _, err := rc.files.readManifest()
	if err != nil {
		return false, err
	}
	ended := max(r.Written, rc.redo.end(), m.End()) // after a power cut the manifest may be newer than the slot
	// An earlier start may have continued at the old end, and left no file that shows it.
	hasContinued := rc.files.hasAlarmFor(batchcheck.Range{From: end, To: ended})
	if err := rc.files.recordLoss(Loss{end, ended}); err != nil {
		return false, err
	}
	if hasContinued || m.End() > last || m.Start > end || rc.files.hasIndexOfActive(last, &r) {
		return rc.continueAfterRemoved(end, ended)
	}
	// The new marks will say that the copy is durable.
	if err := rc.files.dir.fs.SyncFS(rc.files.path("")); err != nil {
		return false, rc.files.dir.fail(err)
	}
	if rc.offsets.logStart.Load() >= end { // all of the copy was deleted from the log that it replaces
		if err := rc.files.recordLostStart(0); err != nil {
			return false, err
		}
		rc.offsets.logStart.Store(first)
		rc.slot.mu.Lock()
		rc.slot.record.LogStart = first
		rc.slot.mu.Unlock()
	}
	rc.offsets.highWatermark.Store(min(rc.offsets.highWatermark.Load(), end))
	if err := rc.lowerMarks(end, end); err != nil {
		return false, err
	}
	rc.files.logError("the log ends earlier than it did when the broker stopped: an older copy has replaced its files. "+
		"Consumers and producers go on at its end", "ended", ended, "ends", end)
	return true, nil
}

// recoverOlderCopy recovers a log after adoptOlderCopy. If the copy ends inside a transaction, the
// next marker of that producer would decide it, and could commit aborted records. Such a log goes on
// at its old end instead, which leaves room for the abort markers of FillLosses.
func (rc *recovery) recoverOlderCopy(ended int64) (*opened, error) {
	o, err := rc.recover()
	if err != nil || len(o.producers.Open) == 0 || o.list.active().NextOffset() >= ended {
		return o, err
	}
	err = o.list.active().Close(true)
	o.abandon()
	if err != nil {
		return nil, err
	}
	rc.files.logError("the older copy ends inside a transaction, so the log goes on at its old end instead", "logEnd", ended)
	if err := rc.continueAt(ended); err != nil {
		return nil, err
	}
	return rc.recover()
}

// continueAfterRemoved makes a log whose last segments were removed go on at its old end. It returns
// false if the journal has later records, which the log cannot take.
func (rc *recovery) continueAfterRemoved(ends, ended int64) (bool, error) {
	if rc.redo != nil {
		return false, nil
	}
	rc.files.logError("the last segment files of the log were removed; it goes on at its old end", "from", ends, "logEnd", ended)
	return true, rc.continueAt(ended)
}

// extentOf reads a segment, and returns the end of its valid batches and whether they fill the file.
func (pf *partitionFiles) extentOf(base int64) (end int64, whole bool, err error) {
	return segment.ExtentWith(pf.path(""), base, pf.segmentOptions())
}
