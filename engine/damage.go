package engine

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/damagelist"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
)

// Damage gives access to the damaged and missing ranges of a log whose other records are good. The
// list is only in memory: after a start, the open, a read or Check finds the damage again.
type Damage struct{ l *Log }

// DamageOf returns the damage of a log.
func DamageOf(l *Log) Damage { return Damage{l} }

// damageTable has the damaged ranges of the logs of a directory, so that a healthy log needs no
// memory for them. No other lock is taken while its lock is held.
type damageTable struct {
	hasAny atomic.Bool // logs is not empty
	hasNew atomic.Bool // a log has got a range since the last Dirs.TakeNewDamage
	// hadUndecided is set for good when a replay of any log has met damage.
	hadUndecided atomic.Bool
	mu           sync.Mutex
	logs         map[*partitionFiles][]damagelist.Range
	// rewriting has the logs on which the cleaner or a repair works. Both use the same file names.
	rewriting map[*partitionFiles]bool
}

var errDamagedRange = errors.New("the records are damaged or missing")

// noteMissing records that the files lack the records from one offset up to another, exclusive. The
// range may lie below the first segment, but only its part from LogStart on counts. Reads of it fail
// until a repair has brought the records back. The caller may hold any lock.
func (pf *partitionFiles) noteMissing(from, to int64, cause error) {
	pf.noteDamage(damagelist.Range{Range: batchcheck.Range{From: from, To: to}, Kind: damagelist.Missing}, cause)
}

func (pf *partitionFiles) noteDamage(r damagelist.Range, cause error) {
	isNew := false
	pf.changeDamage(func(list []damagelist.Range) []damagelist.Range {
		list, isNew = damagelist.Add(list, r)
		return list
	})
	if !isNew {
		return
	}
	pf.dir.damage.hasNew.Store(true)
	if r.Kind != damagelist.Suspected {
		pf.logError("damaged records in the log", "from", r.From, "to", r.To-1, "err", cause, "remedy", pf.remedyForDamage())
	}
}

// suspect records the segment that a CorruptError names. It returns false if the error names none.
func (pf *partitionFiles) suspect(err error) bool {
	corrupt, ok := errors.AsType[*segment.CorruptError](err)
	if !ok {
		return false
	}
	base, ok := parseOffsetName(filepath.Base(corrupt.Path), logSuffix)
	if ok {
		pf.suspectAt(base, err)
	}
	return ok
}

// suspectAt records that the segment with an offset has damage.
func (pf *partitionFiles) suspectAt(offset int64, cause error) {
	if pf.damage() == nil {
		pf.logWarn("a read has met damage", "offset", offset, "err", cause)
	}
	pf.noteDamage(damagelist.Range{Range: batchcheck.Range{From: offset, To: offset + 1}, Kind: damagelist.Suspected}, cause)
}

// changeDamage replaces the list by the result of change, which must not modify its argument.
func (pf *partitionFiles) changeDamage(change func([]damagelist.Range) []damagelist.Range) {
	t := &pf.dir.damage
	t.mu.Lock()
	defer t.mu.Unlock()
	list := change(t.logs[pf])
	if t.logs == nil {
		t.logs = map[*partitionFiles][]damagelist.Range{}
	}
	t.logs[pf] = list
	if len(list) == 0 {
		delete(t.logs, pf)
	}
	t.hasAny.Store(len(t.logs) > 0)
}

// damage returns the list, which the caller must not change.
func (pf *partitionFiles) damage() []damagelist.Range {
	t := &pf.dir.damage
	if !t.hasAny.Load() {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.logs[pf]
}

// forgetAllDamage empties the list, because the log has lost its files.
func (pf *partitionFiles) forgetAllDamage() { pf.forgetDamage(0, math.MaxInt64, damagelist.Missing) }

// forgetDamage removes a range of offsets from the entries of a kind and of the kinds below it.
func (pf *partitionFiles) forgetDamage(from, to int64, upTo damagelist.Kind) {
	if pf.damage() == nil {
		return
	}
	pf.changeDamage(func(list []damagelist.Range) []damagelist.Range { return damagelist.Remove(list, from, to, upTo) })
}

// forgetChanged ends the damage of a batch that is valid again, as after a file was put back by hand.
func (d Damage) forgetChanged(h batchcheck.Header) {
	pf := &d.l.files
	if slices.ContainsFunc(pf.damage(), func(x damagelist.Range) bool { return x.Kind == damagelist.Changed && x.From < h.Next && h.Base < x.To }) {
		pf.forgetDamage(h.Base, h.Next, damagelist.Changed)
		_ = d.l.request(jobCompare) // it rebuilds a provisional state
	}
}

// isMissing reports whether a range overlaps one of noteMissing.
func (pf *partitionFiles) isMissing(r batchcheck.Range) bool {
	return slices.ContainsFunc(pf.damage(), func(x damagelist.Range) bool {
		return x.Kind == damagelist.Missing && max(x.From, r.From) < min(x.To, r.To)
	})
}

// beginRewrite returns false if the cleaner or a repair works on the log. Otherwise the caller may
// write new segments until it calls endRewrite.
func (pf *partitionFiles) beginRewrite() bool {
	t := &pf.dir.damage
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rewriting[pf] {
		return false
	}
	if t.rewriting == nil {
		t.rewriting = map[*partitionFiles]bool{}
	}
	t.rewriting[pf] = true
	return true
}

func (pf *partitionFiles) endRewrite() {
	t := &pf.dir.damage
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.rewriting, pf)
}

// damagedRanges returns the entries whose records were not deleted since, in ascending order.
func (l *Log) damagedRanges() (list []damagelist.Range) {
	all := l.files.damage()
	if all == nil {
		return nil
	}
	start := l.LogStart()
	for _, r := range all {
		if r.Kind != damagelist.Missing && r.To <= start && r.From >= DamageOf(l).firstChecked() {
			list = append(list, r)
			continue
		}
		// An error that names only a file has the base offset of its segment.
		if r.Kind == damagelist.Suspected && r.From < start && l.SegmentEnd(r.From) > start && start < l.LogEnd() {
			r.From, r.To = start, start+1
		}
		if r.From = max(r.From, start); r.From < r.To {
			list = append(list, r)
		}
	}
	return list
}

// firstChecked returns the lowest offset at which damage is reported. Records below LogStart stay in
// their segment for a while, and damage among them still stops compaction and the replay of
// producers. So a log with other replicas has them repaired, too.
func (d Damage) firstChecked() int64 {
	start := d.l.LogStart()
	if v := d.l.view.Load(); v != nil && !d.l.files.config.Load().Alone {
		return min(start, v.segments[0].Base())
	}
	return start
}

// Ranges returns the damaged and missing offsets that are known, in ascending order. Until a repair
// has examined a segment, a single offset may stand for its damage. It does not block.
func (d Damage) Ranges() (ranges []batchcheck.Range) { return damagelist.Merged(d.l.damagedRanges()) }

// Whole reports whether the log has damage that only a copy of the whole log heals.
func (d Damage) Whole() bool { return d.l.files.damaged.Load() && d.l.files.dir.Err() == nil }

// boundBeforeDamage lowers the bound of a read to the next damaged range. It returns an error if
// the offset itself is damaged.
func (l *Log) boundBeforeDamage(offset, bound int64) (int64, error) {
	for _, r := range l.damagedRanges() {
		switch {
		case r.Kind == damagelist.Suspected || r.To <= offset || offset >= bound:
		case r.Kind == damagelist.Changed && l.files.dir.o.UncheckedReads:
		case r.From <= offset:
			return 0, l.files.damageError(r.Range)
		default:
			bound = min(bound, r.From)
		}
	}
	return bound, nil
}

func (pf *partitionFiles) damageError(r batchcheck.Range) error {
	return &segment.CorruptError{Path: pf.path(""), Err: fmt.Errorf("%w: %s", errDamagedRange, r)}
}

// openEpochs are the leader epochs of a log, for callers that do not hold its lock.
type openEpochs logState

func (e *openEpochs) At(offset int64) int32 {
	e.Lock()
	defer e.Unlock()
	if e.o == nil {
		return -1
	}
	return e.o.epochs.At(offset)
}

// readableEpochs are the leader epochs from LogStart on. No open verifies those of deleted records,
// so they must not make a batch count as damaged.
type readableEpochs struct{ l *Log }

func (e readableEpochs) At(offset int64) int32 {
	if offset < e.l.LogStart() {
		return -1
	}
	return (*openEpochs)(&e.l.mu).At(offset)
}

// epochsForReads returns nil if reads are not verified. The quorum verifies the metadata log itself.
func (l *Log) epochsForReads() batchcheck.Epochs {
	if l.files.dir.o.UncheckedReads || l.files.topic == metadataTopic {
		return nil
	}
	return (*openEpochs)(&l.mu)
}

// Check reads about maxBytes of batches from the file, from an offset on, and records the damage
// that it finds. It returns the offset at which to go on, which may lie behind damage, and the
// number of bytes read. At the end of the log it returns offset. An offset below the log counts as
// its start. Damage is no error. After ErrWait the caller calls Log.Await and tries again. It blocks.
func (d Damage) Check(offset int64, maxBytes int) (next, bytes int64, err error) {
	next, err = d.walk(max(offset, d.firstChecked()), func(s batchcheck.Step) bool {
		bytes += s.DamagedBytes + int64(len(s.Raw))
		return bytes < int64(maxBytes)
	})
	if err != nil {
		return offset, bytes, err
	}
	return next, bytes, nil
}

// walk calls fn for steps of the segment with an offset, and records their damage. It returns the
// offset behind the last step.
func (d Damage) walk(offset int64, fn func(batchcheck.Step) bool) (next int64, err error) {
	l := d.l
	if err := l.files.offline(); err != nil {
		return offset, err
	}
	v, i, err := SegmentsOf(l).find(offset)
	if errors.Is(err, wire.OffsetOutOfRange) {
		if v = l.view.Load(); v != nil {
			return max(offset, v.segments[0].Base()), nil
		}
		return offset, nil
	} else if err != nil {
		return offset, err
	}
	s, end := v.segments[i], int64(-1)
	if i+1 < len(v.segments) {
		end = v.segments[i+1].Base()
	}
	next = offset
	err = s.Walk(offset, end, readableEpochs{l}, func(step batchcheck.Step) bool {
		if now := l.view.Load(); now != v && (now == nil || !slices.Contains(now.segments, s)) {
			return false // the file and the leader epochs may have changed
		}
		if l.isDamage(step, end >= 0) {
			l.files.noteDamage(damagelist.Range{Range: step.Skipped, Kind: damagelist.Changed}, cmp.Or(step.Cause, errGone))
		}
		if d.hasStrayEnd(step, end >= 0) {
			l.files.suspectAt(s.Base(), step.Cause)
		}
		if step.Header.Known {
			next = step.Header.Next
			d.forgetChanged(step.Header)
		} else if end >= 0 || step.DamagedBytes > 0 {
			next = max(next, step.Skipped.To)
		}
		return fn(step)
	})
	if err != nil {
		return offset, l.readError(v, s, err)
	}
	if next == offset && l.view.Load() != v {
		return offset, ErrWait
	}
	return next, nil
}

// hasStrayEnd reports whether bytes follow the last record of a sealed segment. No record is
// missing, but compaction and searches by time fail there, so it is worth a repair from another
// replica. Without one, only whole batches count: their file was put back, and overlaps the next
// segment.
func (d Damage) hasStrayEnd(s batchcheck.Step, sealed bool) bool {
	isStray := sealed && !s.Header.Known && s.DamagedBytes > 0 && s.Skipped.From == s.Skipped.To
	return isStray && (!d.l.files.config.Load().Alone || !errors.Is(s.Cause, batchcheck.ErrNoBatch))
}

// isDamage reports whether the offsets that a step has skipped had records.
func (l *Log) isDamage(s batchcheck.Step, sealed bool) bool {
	endsEarly := sealed && !s.Header.Known && !l.mayHaveGaps()
	return s.Skipped.From < s.Skipped.To && (s.DamagedBytes > 0 || endsEarly)
}

func (l *Log) mayHaveGaps() bool { return l.hasOffsetGaps.Load() || l.files.config.Load().Compacted }

// TakeNewDamage reports whether a log has got a damaged range since the last call.
func (ds Dirs) TakeNewDamage() (found bool) {
	for _, d := range ds {
		found = d.damage.hasNew.Swap(false) || found
	}
	return found
}
