package engine

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"sort"

	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/damagelist"
	"github.com/millrace/millrace/internal/storage/logtable"
	"github.com/millrace/millrace/internal/storage/manifest"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// missingList has the ranges whose records another program or the disk has taken from a sealed
// segment: its file was removed, emptied, truncated or replaced. Each range ends where the next
// segment begins. Every open of a log finds these ranges again, and adds them to its damage.
type missingList []batchcheck.Range

// missingRanges returns the ranges that were not repaired, filled or deleted since the open.
func (l *Log) missingRanges() (list missingList) {
	for _, r := range l.damagedRanges() {
		if r.Kind == damagelist.Missing {
			list = append(list, r.Range)
		}
	}
	return list
}

// in returns the first missing range in the segment with index i, or nil.
func (ml missingList) in(v *view, i int) *batchcheck.Range {
	for j := range ml {
		if ml[j].From < v.nextBase(i) && ml[j].To > v.segments[i].Base() {
			return &ml[j]
		}
	}
	return nil
}

var errMissingFile = errors.New("a segment file was removed, cut or replaced")

// compareSegments compares the segments of a log that is being opened with its manifest. It sets
// LogStart and the missing ranges, and updates the manifest. The caller holds work and slot.mu.
func (l *Log) compareSegments(o *opened, gaps bool) error {
	pf, end := &l.files, o.list.active().NextOffset()
	m, listed, err := pf.readManifest()
	if err != nil {
		return err
	}
	if m.End() > end {
		return &segment.CorruptError{Path: pf.path(""), Err: fmt.Errorf("%w: the log ends at offset %d, synced up to %d", errGone, end, m.End())}
	}
	if m.Start > l.LogStart() { // the table is older than the deletion
		l.offsets.logStart.Store(m.Start)
		l.slot.startMoved.Store(true)
	}
	start, first := l.LogStart(), o.list.segments[0].Base()
	// A sealed segment becomes the last one if the empty one behind it is removed.
	last := o.list.active()
	if want, ok := m.Find(last.Base()); ok && gaps && want.Size != last.Size() && want.End > start && m.Pending.End == 0 {
		return &segment.CorruptError{Path: pf.path(offsetName(last.Base(), logSuffix)), Err: errMissingFile}
	}
	var missing missingList
	if start < first && (listed || l.slot.hasExactStart(pf, start, l.wasOpen)) {
		if missing, err = l.noteMissingStart(o, &m, start); err != nil {
			return err
		}
	}
	start = min(max(start, o.list.segments[0].Base()), end)
	for i := len(missing); listed && i+1 < len(o.list.segments); i++ {
		if next := o.list.nextBase(i); next > start {
			from, err := missingFrom(&m, &o.list.view, i, gaps)
			if err != nil {
				return err
			}
			if from < next {
				missing = append(missing, batchcheck.Range{From: max(from, start), To: next})
			}
		}
	}
	for _, h := range missing {
		pf.noteMissing(h.From, h.To, errMissingFile)
	}
	if err := o.forgetReturnedEnds(&m, missing); err != nil {
		return err
	}
	next := relist(&m, &o.list.view, missing, start, l.offsets.syncedTo.Load())
	next.Start = start
	next.Inherited = (!listed && start > 0) || (m.Inherited && m.Start == start)
	l.mu.setStartOrigin(next.Inherited)
	if synced, active := max(next.End(), o.list.segments[0].Base()), o.list.active().Base(); !listed && max(synced, start) < active {
		next.Pending = manifest.Segment{Base: synced, End: active, Size: manifest.AnySize}
	}
	switch {
	case listed && !bytes.Equal(next.Encode(), m.Encode()):
		return pf.writeManifest(&next)
	case !listed && pf.hasManifest() && (start > 0 || len(o.list.segments) > 1):
		// The file holds no decision yet, so the open does not wait for a sync.
		return unlessFull(replaceFile(pf.dir.fs, pf.path(ManifestName), next.Encode(), false))
	}
	return nil
}

// noteMissingStart handles first segments that were removed by hand. The log keeps its start, because
// copies of it delete their records below the start, and an empty segment takes the place of the
// files.
func (l *Log) noteMissingStart(o *opened, m *manifest.Manifest, start int64) (missingList, error) {
	pf, first := &l.files, o.list.segments[0].Base()
	pf.logWarn("records are missing: the first segment files of the log were deleted", "from", start, "to", first-1)
	if !pf.hasManifest() {
		pf.damaged.Store(true)
		return nil, nil
	}
	base := start
	if rest := m.From(start); len(rest) > 0 {
		base = min(start, rest[0].Base)
	}
	err := pf.dir.withReserve(func() error { return o.addEmptyFirst(base) })
	if isFull(err) {
		err = &segment.CorruptError{Path: pf.path(""), Err: fmt.Errorf("%w: offsets %d to %d", errGone, start, first-1)}
	}
	return missingList{{From: start, To: first}}, err
}

// addEmptySegment writes an empty log file, without the indexes that a removed one may have left.
// Such a segment is a placeholder for missing records, unless it is the last one.
func (pf *partitionFiles) addEmptySegment(base int64) error {
	for _, suffix := range []string{indexSuffix, timeIndexSuffix} {
		if err := pf.unlink(offsetName(base, suffix)); err != nil {
			return err
		}
	}
	return replaceFile(pf.dir.fs, pf.path(offsetName(base, logSuffix)), nil, false)
}

// addEmptyFirst puts an empty sealed segment before the first one.
func (o *opened) addEmptyFirst(base int64) error {
	pf, next := o.files, o.list.segments[0].Base()
	if err := pf.addEmptySegment(base); err != nil {
		return err
	}
	s, err := segment.OpenSealed(pf.path(""), base, next, pf.segmentOptions())
	if err != nil {
		return err
	}
	ls := listing{sums: o.sums.list, txns: map[int64]bool{}}
	_, err = pf.dir.fs.Stat(pf.path(offsetName(base, txnIndexSuffix)))
	ls.txns[base] = err == nil
	o.list.replace(0, 0, s, ls.txnIndex(base, next))
	return nil
}

// missingFrom returns the first offset that the sealed segment with index i lacks, or the base
// offset of the next segment if it is whole. In a log with gaps, the batches cannot show that, so a
// file that differs from the manifest counts as missing from its first offset. The function reads
// only such files, and those that compaction has written.
func missingFrom(m *manifest.Manifest, v *view, i int, gaps bool) (int64, error) {
	s, next := v.segments[i], v.nextBase(i)
	want, listed := m.Find(s.Base())
	same := listed && want.Size == s.Size() && want.End == next
	if p := m.Pending; !same && p.Base <= s.Base() && next <= p.End {
		if p.Size == manifest.AnySize && gaps {
			return next, nil
		}
		if p.Base == s.Base() && p.Size == s.Size() {
			want, same = p, true
		}
	}
	switch {
	case same && !want.CheckEnd:
		return next, nil
	case !same && gaps && listed && want.Size == s.Size() && want.End < next && !want.CheckEnd:
		return want.End, nil
	case !same && gaps && listed && want.Size == s.Size() && want.End < next:
		if end, err := endOfBatches(s, next, nil); err != nil || end == want.End {
			return end, err
		}
		return s.Base(), nil
	case !same && gaps && s.Base() < m.End():
		return s.Base(), nil
	}
	var verify batchcheck.Epochs
	if !same && s.Base() < m.End() { // a damaged header must not hide that records are missing
		verify = batchcheck.NoEpochs{}
	}
	end, err := endOfBatches(s, next, verify)
	if end < next && same {
		end = s.Base() // it is an older copy, which may have records that were removed since
	}
	return end, err
}

// endOfBatches returns the end of the last batch that can be read in a sealed segment. With nil
// epochs it reads only headers. It blocks.
func endOfBatches(s *segment.Segment, next int64, epochs batchcheck.Epochs) (end int64, err error) {
	defer s.Idle()
	reaches := func(offset int64) bool {
		slice, readErr := s.SliceChecked(offset, math.MaxInt64, record.HeaderSize, true, true, epochs)
		if readErr != nil && !isCorrupt(readErr) {
			err = readErr
		}
		defer slice.Release()
		return readErr == nil && slice.Length > 0
	}
	if s.Size() == 0 {
		return s.Base(), nil
	}
	if reaches(next - 1) {
		return next, nil
	}
	n := sort.Search(int(min(next-1-s.Base(), math.MaxInt32)), func(i int) bool { return !reaches(s.Base() + int64(i)) })
	return s.Base() + int64(n), err
}

// CheckFiles checks whether segment files were removed, replaced or put back since the log was
// opened or closed. If so, it opens the log again, and that open reports the damage. It reads no
// records. It blocks.
func CheckFiles(l *Log) {
	if l.work.TryLock() { // a job may hold the lock for long
		defer l.work.Unlock()
		_ = l.checkFiles() // the log reports its failure
	}
}

// checkFiles does the work of CheckFiles. The caller holds work.
func (l *Log) checkFiles() error {
	if l.files.offline() != nil || !l.files.hasManifest() {
		return nil
	}
	if err := l.adoptReturnedFiles(); err != nil {
		return err
	}
	o := l.mu.current()
	if o == nil {
		if l.mu.currentPhase() != phaseClosed {
			return nil
		}
		if differs, _ := l.files.compareSizes(l.slot.recordCopy()); differs {
			return l.open(false)
		}
		return nil
	}
	l.mu.Lock()
	unflushed := slices.Clone(o.list.unflushed)
	l.mu.Unlock()
	changed := false
	for _, s := range o.list.segments {
		path := l.files.path(offsetName(s.Base(), logSuffix))
		info, err := l.files.dir.fs.Stat(path)
		removed := errors.Is(err, fs.ErrNotExist)
		switch {
		case s == o.list.active() && removed: // further records would go to a file without a name
			return l.files.fail(&segment.CorruptError{Path: path, Err: fmt.Errorf("%w: the last segment was removed", errGone)})
		case s == o.list.active():
		case removed:
			changed = true
		case err == nil && info.Size() != s.Size():
			changed = changed || info.Size() < s.Size() || !slices.Contains(unflushed, s)
		}
	}
	if !changed {
		return l.refreshProvisional()
	}
	return l.reopen(func() error { return nil })
}

// reopen closes the files of a log, calls between, and opens them again. The caller holds work.
func (l *Log) reopen(between func() error) error {
	l.mu.Lock()
	o := l.mu.o
	if o == nil {
		l.mu.Unlock()
		return errors.Join(between(), l.open(false))
	}
	o.roller.rolling = true // appends wait from here on
	unsettled, unstable := slices.Clone(o.producers.Done), l.offsets.unstable.Load()
	l.mu.Unlock()
	if err := l.closeFiles(closeClean); err != nil {
		return err
	}
	l.offsets.unstable.Store(unstable)
	err := between()
	openWithUnsettled(l, unsettled, l.HighWatermark())
	l.measured.Store(nil)
	return errors.Join(err, l.files.offline())
}

// compareSizes reports whether a closed log with several segments has another size than its record in
// the table, and whether a segment records a loss.
func (pf *partitionFiles) compareSizes(r logtable.Record) (differs, hasFillers bool) {
	if !r.Clean || r.Size == r.ActiveSize {
		return false, pf.mayRecordLoss(r.ActiveBase, r.Size)
	}
	entries, err := pf.dir.fs.ReadDir(pf.path(""))
	size := int64(0)
	for _, e := range entries {
		base, ok := parseOffsetName(e.Name(), logSuffix)
		if !ok {
			continue
		}
		if info, err := pf.dir.fs.Stat(pf.path(e.Name())); err == nil {
			size += info.Size()
			hasFillers = hasFillers || pf.mayRecordLoss(base, info.Size())
		}
	}
	return err != nil || size != r.Size, hasFillers
}

// mayRecordLoss reads a segment of a closed log if it has the size of a recorded loss. One small
// record may have that size, too. After an error, only an open of the log can tell.
func (pf *partitionFiles) mayRecordLoss(base, size int64) bool {
	if !segment.MayRecordLoss(size) {
		return false
	}
	s, err := segment.OpenSealed(pf.path(""), base, math.MaxInt64, segment.Options{FS: pf.dir.fs})
	return err != nil || recordsLoss(s)
}

// isReplaced reports whether a read has failed because the file of a segment is not the one that
// the log has opened.
func isReplaced(err error) bool { return isCorrupt(err) && errors.Is(err, fs.ErrNotExist) }

// ageOf returns the segment whose timestamps count for retention by time of the one with index i.
// Missing records may be younger than the rest of their segment, so the next whole one counts. The
// same applies to a recorded loss, because another copy of the log may still have its records.
func (ml missingList) ageOf(v *view, i int) *segment.Segment {
	for i+1 < len(v.segments) && (ml.in(v, i) != nil || v.segments[i].Size() == 0 || recordsLoss(v.segments[i])) {
		i++
	}
	return v.segments[i]
}

// timestampOf returns the largest timestamp that the records of the segment with index i may have.
func (ml missingList) timestampOf(v *view, i int) (int64, error) {
	s := ml.ageOf(v, i)
	timestamp, err := s.LargestTimestamp()
	if err != nil || len(ml) == 0 {
		return timestamp, err
	}
	counted := batchcheck.Range{From: v.segments[i].Base(), To: v.nextBase(v.find(s.Base()))}
	if !slices.ContainsFunc(ml, counted.Overlaps) {
		return timestamp, nil
	}
	// The next segment may have a backfill with old timestamps. The missing records were appended
	// before its last write, and other replicas may still have them.
	written, err := s.Written()
	return max(timestamp, written.UnixMilli()), err
}
