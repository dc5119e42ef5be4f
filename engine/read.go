package engine

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// Read returns batches from the one that contains offset up to the one that contains bound,
// exclusive. maxBytes may cut the last batch short, but with minOne the first batch is always
// whole. Read takes no lock.
//
// The slice ends with its segment at the latest, so more records may follow a short slice. At bound
// the slice is empty. The error is wire.OffsetOutOfRange, ErrWait, segment.ErrCold (only with
// block=false), or the reason why the log is offline. Event loops must not pass block=true.
func (l *Log) Read(offset, bound int64, maxBytes int, minOne, block bool) (vfs.Slice, error) {
	if err := l.files.offline(); err != nil {
		return vfs.Slice{}, err
	}
	for {
		// The end is loaded before the view, so the view contains everything below the end.
		end := l.offsets.logEnd.Load()
		v := l.view.Load()
		fits := minOne || maxBytes >= record.HeaderSize
		if v == nil {
			err := l.readClosed(offset, bound)
			if removed, ok := l.files.removedDir(); ok && err == nil && offset < min(bound, removed.To) {
				return l.readMissing(nil, offset, bound, fits, l.files.damageError(batchcheck.Range(removed)))
			}
			return vfs.Slice{}, err
		}
		if offset < l.offsets.logStart.Load() || offset > end {
			return vfs.Slice{}, wire.OffsetOutOfRange
		}
		l.files.noteUse()
		asked := min(bound, end)
		if l.files.damage() != nil {
			var err error
			if bound, err = l.boundBeforeDamage(offset, asked); err != nil {
				return l.readMissing(v, offset, asked, fits, err)
			}
		}
		s, err := l.readView(v, offset, min(bound, end), maxBytes, minOne, block)
		switch {
		case err == nil && bound < asked && s.Length == 0 && minOne:
			// Only a gap lies before the damage, which may be repaired by now. An empty slice would make
			// a follower skip all offsets up to asked.
			offset, bound = bound, asked
			continue
		case err == nil || errors.Is(err, ErrWait) || errors.Is(err, segment.ErrCold):
			return s, err
		case l.view.Load() != v:
			// The log was closed meanwhile, or retention has deleted the segment. Try again.
			continue
		case errors.Is(err, segment.ErrClosed):
			return vfs.Slice{}, ErrClosed
		case isReplaced(err) && l.files.hasManifest():
			return vfs.Slice{}, l.request(jobCompare)
		}
		err = l.files.readFailed(err)
		// Damage among deleted records is not reported, but it may hide this record.
		if isCorrupt(err) && (!l.Damaged() || v.segments[v.findOrFirst(offset)].Base() < l.LogStart()) {
			l.files.suspectAt(offset, err)
		}
		return vfs.Slice{}, err
	}
}

func (l *Log) readView(v *view, offset, bound int64, maxBytes int, minOne, block bool) (vfs.Slice, error) {
	epochs := l.epochsForReads()
	for i := v.findOrFirst(offset); i < len(v.segments) && offset < bound; i++ {
		s := v.segments[i]
		if s.Base() >= bound {
			break
		}
		// A segment may end before bound, for example where compaction has removed records. The log
		// continues in the next segment.
		from := max(offset, s.Base())
		slice, err := s.SliceChecked(from, bound, maxBytes, minOne, block, epochs)
		if err == nil && slice.Length == 0 && !minOne {
			// If there is a batch that does not fit, the reader must not continue with the next
			// segment.
			if slice, err = s.Slice(from, bound, 0, true, block); err == nil && slice.Length > 0 {
				slice.Release()
				return vfs.Slice{}, nil
			}
		}
		if err == nil && slice.Length == 0 && epochs != nil {
			err = s.CheckAt(from, block, epochs) // a damaged header may hide the batch
		}
		if errors.Is(err, segment.ErrWait) {
			return slice, l.wait(s)
		}
		if err != nil || slice.Length > 0 {
			return slice, err
		}
		if i+1 < len(v.segments) && !l.hasOffsetGaps.Load() && !l.files.config.Load().Compacted {
			if next := v.segments[i+1].Base(); from < next && next <= bound {
				return vfs.Slice{}, &segment.CorruptError{Path: l.files.path(offsetName(s.Base(), logSuffix)), Position: s.Size(),
					Err: fmt.Errorf("%w: offsets %d to %d", errGone, from, next-1)}
			}
		}
	}
	return vfs.Slice{}, nil
}

// SegmentEnd returns the base offset of the segment after the one that contains offset. It returns
// LogEnd for the last segment, and while the files are closed.
func (l *Log) SegmentEnd(offset int64) int64 {
	if v := l.view.Load(); v != nil {
		if i := v.find(offset); i+1 < len(v.segments) {
			return v.segments[i+1].Base()
		}
	}
	return l.offsets.logEnd.Load()
}

// readClosed returns the result of a read while the files are closed. If the ends of the log are
// not enough for that, it requests to open the log.
func (l *Log) readClosed(offset, bound int64) error {
	l.mu.Lock()
	phase := l.mu.phase
	err := l.mu.takeErrLocked()
	l.mu.Unlock()
	switch {
	case phase == phaseGone || l.files.dir.closed.Load():
		return l.mu.goneError()
	case err != nil:
		return err
	case phase == phaseUnknown:
		return l.request(jobOpen)
	case offset < l.offsets.logStart.Load() || offset > l.offsets.logEnd.Load():
		return wire.OffsetOutOfRange
	case offset >= min(bound, l.offsets.logEnd.Load()) || phase == phaseNone:
		return nil
	}
	return l.request(jobOpen)
}

// OffsetForTime returns the first record at or above LogStart with a timestamp >= ts. The offset is
// -1 if there is none. With block=false it returns segment.ErrCold instead of reading from the disk
// or decompressing. Event loops must not pass block=true.
func (l *Log) OffsetForTime(ts int64, block bool) (offset, timestamp int64, leaderEpoch int32, err error) {
	v, err := l.viewForReading()
	if v == nil {
		return -1, -1, -1, err
	}
	start := l.offsets.logStart.Load()
	for _, s := range v.segments {
		if s.NextOffset() <= start {
			continue
		}
		f, ok, err := s.OffsetForTimeWithin(ts, start, block, l.epochsForReads(), l.Limits())
		if err != nil {
			return -1, -1, -1, l.readError(v, s, err)
		}
		if !ok {
			continue
		}
		if err := DamageOf(l).checkSearched(f.Offset); err != nil {
			return -1, -1, -1, err
		}
		for _, missing := range l.missingRanges() {
			if missing.From <= f.Offset && f.Offset <= missing.To { // a missing record may be the first match
				return missing.From, f.Timestamp, -1, nil
			}
		}
		return l.checkFound(v, s, f, block)
	}
	return -1, -1, -1, DamageOf(l).checkSearched(math.MaxInt64)
}

// checkSearched returns an error if a search by time has passed missing records before an offset.
// The repair may bring back a better match. A log without other replicas cannot wait for one.
func (d Damage) checkSearched(offset int64) error {
	if missing := d.l.missingRanges(); len(missing) > 0 && missing[0].To < offset && !d.l.files.config.Load().Alone {
		return d.l.files.damageError(missing[0])
	}
	return nil
}

// MaxTimestamp returns the first record with the largest timestamp of the records from LogStart on.
// The offset is -1 in an empty log.
func (l *Log) MaxTimestamp(block bool) (offset, timestamp int64, leaderEpoch int32, err error) {
	v, err := l.viewForReading()
	if v == nil {
		return -1, -1, -1, err
	}
	if err := DamageOf(l).checkSearched(math.MaxInt64); err != nil {
		return -1, -1, -1, err
	}
	type stamped struct {
		s         *segment.Segment
		timestamp int64
	}
	var list []stamped
	start := l.offsets.logStart.Load()
	for _, s := range v.segments {
		ts, err := l.maxTimestampFrom(s, start, block)
		if err != nil {
			return -1, -1, -1, l.readError(v, s, err)
		}
		if ts >= 0 {
			list = append(list, stamped{s, ts})
		}
	}
	slices.SortStableFunc(list, func(a, b stamped) int { return cmp.Compare(b.timestamp, a.timestamp) })
	for _, x := range list {
		f, ok, err := x.s.OffsetForTimeWithin(x.timestamp, start, block, l.epochsForReads(), l.Limits())
		if err != nil {
			return -1, -1, -1, l.readError(v, x.s, err)
		}
		if ok {
			return l.checkFound(v, x.s, f, block)
		}
		if now, _, err := x.s.MaxTimestamp(block); err == nil && now < x.timestamp {
			return -1, -1, -1, ErrWait // the search has rebuilt the index without a damaged batch
		}
		// The records were deleted meanwhile, or compaction has left only empty batches there.
	}
	return -1, -1, -1, nil
}

// maxTimestampFrom returns the largest timestamp of the records of a segment from start on, or -1.
func (l *Log) maxTimestampFrom(s *segment.Segment, start int64, block bool) (int64, error) {
	if s.NextOffset() <= start {
		return record.NoTimestamp, nil
	}
	ofAll, _, err := s.MaxTimestamp(block)
	if err != nil || start <= s.Base() {
		return ofAll, err
	}
	if _, remains, err := s.OffsetForTimeWithin(ofAll, start, block, l.epochsForReads(), l.Limits()); remains || err != nil {
		return ofAll, err
	}
	if !block {
		return record.NoTimestamp, segment.ErrCold
	}
	// The time index has no entries behind the largest timestamp, so only the batches can tell.
	var scanner segment.Scanner
	largest, isFirst := record.NoTimestamp, true
	err = scanner.Scan(s, start, func(b record.Batch, _ int64) error {
		if !isFirst {
			if b.Count() > 0 {
				largest = max(largest, b.MaxTimestamp())
			}
			return nil
		}
		isFirst = false // only the first batch may have records below start
		iterate := b.Skim
		if b.Magic() < 2 {
			iterate = scanner.Legacy().Iterate
		}
		if err := iterate(l.Limits(), func(r record.Record) error {
			if r.Offset >= start {
				largest = max(largest, r.Timestamp)
			}
			return nil
		}); err != nil {
			largest = b.MaxTimestamp() // the search for this timestamp reports the error
		}
		return nil
	})
	return min(largest, ofAll), err // the index leaves out damaged batches, and the scan does not
}

// Limits returns the limits within which the records of this log are decompressed. A search by time
// that needs a larger batch fails with an error for which record.IsTooLarge is true.
func (l *Log) Limits() record.Limits { return record.LimitsFor(l.files.config.Load().MaxMessageBytes) }

// checkFound returns the result of a search by time, unless its batch is damaged.
func (l *Log) checkFound(v *view, s *segment.Segment, f segment.Found, block bool) (offset, timestamp int64, leaderEpoch int32, err error) {
	if epochs := l.epochsForReads(); epochs != nil {
		if err := s.CheckAt(f.Offset, block, epochs); err != nil {
			return -1, -1, -1, l.readError(v, s, err)
		}
	}
	return f.Offset, f.Timestamp, f.LeaderEpoch, nil
}

// viewForReading returns the segments. For an empty log without files it returns nil and no error.
func (l *Log) viewForReading() (*view, error) {
	if err := l.files.offline(); err != nil {
		return nil, err
	}
	if v := l.view.Load(); v != nil {
		l.files.noteUse()
		return v, nil
	}
	return nil, l.readClosed(l.offsets.logStart.Load(), l.offsets.logEnd.Load())
}

func (l *Log) readError(v *view, s *segment.Segment, err error) error {
	switch {
	case errors.Is(err, segment.ErrWait):
		return l.wait(s)
	case errors.Is(err, segment.ErrCold):
		return err
	case record.IsTooLarge(err) && !isCorrupt(err):
		if _, logged := l.files.dir.searchRefused.LoadOrStore(l.files.dirName, true); !logged {
			l.files.logWarn("a batch is too large for a search by time; raise max.message.bytes of the topic", "err", err)
		}
		return err
	case l.view.Load() != v:
		// The list of segments has changed. No job is running, so WhenReady calls back at once.
		return ErrWait
	case isReplaced(err) && l.files.hasManifest():
		return l.request(jobCompare)
	}
	return l.files.readFailed(err)
}

// Changed reports that the batch at offset is not the one that was appended. Damaged is true
// afterwards, until a repair has replaced the batch or has found it good.
func (l *Log) Changed(offset int64, err error) { l.files.suspectAt(offset, err) }

// EpochAt returns the leader epoch of the record at offset, or -1 if it is unknown.
func (l *Log) EpochAt(offset int64) (epoch int32, err error) {
	epoch = -1
	err = l.withOpened(func(o *opened) { epoch = o.epochs.At(offset) })
	return epoch, err
}

// EpochEnd returns the result of OffsetForLeaderEpoch: the largest epoch <= the given one, and its
// end offset, or (-1, -1) if it is unknown.
func (l *Log) EpochEnd(epoch int32) (foundEpoch int32, endOffset int64, err error) {
	foundEpoch, endOffset = -1, -1
	err = l.withOpened(func(o *opened) { foundEpoch, endOffset = o.epochs.End(epoch, l.offsets.logEnd.Load()) })
	return foundEpoch, endOffset, err
}

// LatestEpoch returns the leader epoch of the last batch, or -1 in an empty log.
func (l *Log) LatestEpoch() (epoch int32, err error) {
	epoch = -1
	err = l.withOpened(func(o *opened) { epoch = o.epochs.Latest() })
	return epoch, err
}

// withOpened calls f with the state of the open log, under mu. It does not call f for a log that was
// never written.
func (l *Log) withOpened(f func(*opened)) error {
	if err := l.files.offline(); err != nil {
		return err
	}
	l.mu.Lock()
	if o := l.mu.o; o != nil {
		f(o)
		l.mu.Unlock()
		return nil
	}
	phase := l.mu.phase
	err := l.mu.takeErrLocked()
	l.mu.Unlock()
	switch {
	case phase == phaseGone:
		return l.mu.goneError()
	case err != nil:
		return err
	case phase == phaseNone:
		return nil
	}
	return l.request(jobOpen)
}
