package engine

import (
	"errors"
	"io/fs"
	"math"

	"github.com/millrace/millrace/internal/storage/logstate"
)

// leaderEpochs are the leader epochs of a log and the state of their file. Log.mu guards them.
type leaderEpochs struct {
	logstate.Epochs
	dirty bool // leader-epoch-checkpoint does not contain the current epochs yet
}

// noteBatch begins an epoch at the base offset of a batch, if the epoch is new.
func (e *leaderEpochs) noteBatch(epoch int32, base int64) {
	if epoch > e.Latest() && e.Assign(epoch, base) {
		e.dirty = true
	}
}

func (e *leaderEpochs) dropBelow(logStart int64) { e.dirty = e.TruncateStart(logStart) || e.dirty }

// save writes the file. On a full disk it syncs the old file if that is right. Otherwise it removes
// the file, and the next open rebuilds the epochs.
func (e *leaderEpochs) save(pf *partitionFiles, sync bool) error {
	if err := replaceFile(pf.dir.fs, pf.path(epochsName), e.Append(nil), sync); !isFull(err) {
		return err
	}
	if e.dirty {
		return pf.unlink(epochsName)
	}
	return pf.syncFile(epochsName)
}

// load reads the epochs that are not newer than end.
func (e *leaderEpochs) load(pf *partitionFiles, end int64) error {
	if b, err := readFile(pf.dir.fs, pf.path(epochsName)); err == nil {
		if e.Epochs, err = logstate.ParseEpochs(b); err == nil && len(b) > 0 && b[len(b)-1] != '\n' {
			e.Epochs, err = logstate.Epochs{}, errors.New("the last line has no end, so its offset may be cut short")
		}
		if err != nil {
			pf.logWarn("leader epochs rebuilt", "err", err)
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if e.TruncateEnd(end + 1) { // the last epoch may begin at the end of an emptied log
		e.dirty = true
	}
	return nil
}

// check compares the epochs with two batches, after a replay that began at from: the last one
// before the replay, whose epoch comes from the checkpoint, and the last one of the log. After a
// power failure the checkpoint may be damaged, so the batches on both sides of each epoch's start
// are compared, too. Epochs that differ are rebuilt.
func (e *leaderEpochs) check(pf *partitionFiles, v *view, logStart, from int64, cached bool) error {
	looks := []int64{from, v.active().NextOffset()}
	if !cached {
		for _, start := range e.Starts() {
			looks = append(looks, start, start+1)
		}
	}
	for i, offset := range looks {
		first := max(v.segments[0].Base(), logStart)
		if offset <= first || offset > v.active().NextOffset() {
			continue
		}
		h, err := v.headerAt(offset - 1)
		if errors.Is(err, errNoBatch) && i == 1 {
			return e.rebuild(v) // the log ends with a gap, so no batch confirms the checkpoint
		}
		if isGap := errors.Is(err, errNoBatch) || (err == nil && h.BaseOffset() >= offset); isGap && !e.fitsBeforeGap(v, first, offset-1) {
			return e.rebuild(v)
		}
		if errors.Is(err, errNoBatch) || (i >= 2 && isCorrupt(err)) {
			continue // only reads of the damaged part fail
		}
		if err != nil {
			return err
		}
		// The checkpoint may lack epochs at its end, because it is older than the log, and at its
		// start, if LogStart has moved back.
		if h.LeaderEpoch() >= 0 && (e.At(max(offset-1, h.BaseOffset())) != h.LeaderEpoch() || (e.At(first) < 0 && v.hasEpoch(first))) {
			pf.logWarn("leader epochs rebuilt", "offset", offset-1, "leaderEpoch", h.LeaderEpoch(), "checkpoint", e.String())
			return e.rebuild(v)
		}
	}
	return nil
}

// fitsBeforeGap reports whether the last batch between first and the missing offset gap has the
// epoch that e names. It finds that batch by bisection. A batch that cannot be read fits.
func (e *leaderEpochs) fitsBeforeGap(v *view, first, gap int64) bool {
	fits := true
	for low, high := first, gap; low < high; {
		middle := low + (high-low)/2
		h, err := v.headerAt(middle)
		if err != nil || h.BaseOffset() > gap {
			high = middle
			continue
		}
		low, fits = h.NextOffset(), h.LeaderEpoch() < 0 || e.At(h.LastOffset()) == h.LeaderEpoch()
	}
	return fits
}

// hasEpoch reports whether the batch at offset has a leader epoch. Entries of formats 0 and 1 have
// none.
func (v *view) hasEpoch(offset int64) bool {
	h, err := v.headerAt(offset)
	return err != nil || h.LeaderEpoch() >= 0
}

// rebuild finds the start of each leader epoch by bisection. Epochs never decrease, so this
// reads only a few dozen headers.
func (e *leaderEpochs) rebuild(v *view) error {
	first, end := v.segments[0].Base(), v.active().NextOffset()
	e.Epochs, e.dirty = logstate.Epochs{}, true
	if first >= end {
		return nil
	}
	newest := int32(math.MaxInt32)
	if h, err := v.headerAt(end - 1); err == nil {
		newest = h.LeaderEpoch()
	} else if !errors.Is(err, errNoBatch) {
		return err
	}
	for at := first; at < end; {
		h, err := v.headerAt(at)
		if errors.Is(err, errNoBatch) {
			return nil
		}
		if err != nil {
			return err
		}
		epoch := h.LeaderEpoch()
		e.Assign(epoch, max(at, h.BaseOffset()))
		if epoch >= newest {
			return nil
		}
		low, high := at, end // the epoch at low is still the same, and the one at high is not
		for high-low > 1 {
			middle := low + (high-low)/2
			h, err := v.headerAt(middle)
			switch {
			case errors.Is(err, errNoBatch) || (err == nil && h.LeaderEpoch() > epoch):
				high = middle
			case err != nil:
				return err
			default:
				low = middle
			}
		}
		at = high
	}
	return nil
}
