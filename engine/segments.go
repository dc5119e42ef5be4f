package engine

import (
	"errors"
	"io"
	"slices"

	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/damagelist"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// Segments gives access to the single segments of a log, for an owner that keeps copies of them
// elsewhere. Its methods block. They return ErrWait if the list of segments has changed meanwhile,
// and wire.OffsetOutOfRange for an offset that the log does not have.
type Segments struct{ l *Log }

// SegmentsOf returns the segments of a log.
func SegmentsOf(l *Log) Segments { return Segments{l} }

// SegmentInfo describes the part of a segment from some offset on.
type SegmentInfo struct {
	End   int64
	Bytes int64
	// LargestTimestamp is that of the whole segment. It is the time of the last write if no record
	// has a timestamp. A segment that lacks records or records a loss has that of the next whole one.
	LargestTimestamp int64
	Sealed           bool
}

// Sealed returns the end of the sealed segments, and the size of those that end above from. It
// opens no file. For a closed log the size is that of all sealed segments.
func (ss Segments) Sealed(from int64) (end, bytes int64) {
	v := ss.l.view.Load()
	if v == nil {
		r := ss.l.slot.recordCopy()
		r.DropTail()
		return r.ActiveBase, max(0, r.Size-r.ActiveSize)
	}
	for _, s := range v.segments[v.findOrFirst(from) : len(v.segments)-1] {
		bytes += s.Size()
	}
	return v.active().Base(), bytes
}

// find opens the log, and returns the index of the segment that contains offset.
func (ss Segments) find(offset int64) (v *view, i int, err error) {
	l := ss.l
	if v = l.view.Load(); v == nil {
		l.work.Lock()
		err = l.open(false)
		v = l.view.Load()
		l.work.Unlock()
	}
	if err == nil && (v == nil || v.find(offset) < 0 || offset >= v.active().NextOffset()) {
		err = wire.OffsetOutOfRange
	}
	if err != nil {
		return nil, 0, err
	}
	l.files.noteUse()
	return v, v.find(offset), nil
}

// From describes the segment that contains offset, from the batch with that offset on. after is the
// size of all later segments.
func (ss Segments) From(offset int64) (info SegmentInfo, after int64, err error) {
	v, i, err := ss.find(offset)
	if err != nil {
		return info, 0, err
	}
	s := v.segments[i]
	// The end is read first, so that the timestamp covers all records below it.
	info = SegmentInfo{End: v.nextBase(i), Bytes: s.Size(), Sealed: i+1 < len(v.segments)}
	if info.LargestTimestamp, err = ss.l.missingRanges().timestampOf(v, i); err == nil && offset > s.Base() {
		size := info.Bytes
		info.Bytes = 0
		err = (&segment.Scanner{Chunk: record.HeaderSize}).Scan(s, offset, func(_ record.Batch, position int64) error {
			info.Bytes = max(0, size-position)
			return io.EOF
		})
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return info, 0, ss.l.readError(v, s, err)
	}
	return info, (&view{v.segments[i+1:]}).size(), nil
}

// Scan calls f for the batches from the one that contains offset to the end of its segment, until f
// returns false. raw is the batch as it is stored. h is the same, or a header for an entry of format
// 0 or 1. The pages that Scan reads count as those of a reader of old data. So it does not end the
// direct writes of the log, as a lagging reader does.
func (ss Segments) Scan(scanner *segment.Scanner, offset int64, f func(h record.Batch, raw []byte) bool) error {
	v, i, err := ss.find(offset)
	if err != nil {
		return err
	}
	missing := ss.l.missingRanges().in(v, i)
	if missing != nil && missing.From <= offset {
		return ss.l.files.damageError(*missing)
	}
	s, epochs := v.segments[i], ss.l.epochsForReads()
	before := batchcheck.Header{Next: offset}
	err = scanner.Scan(s, offset, func(h record.Batch, _ int64) error {
		// No checksum covers the base offset and the leader epoch.
		if place := batchcheck.HeaderOf(h); epochs != nil && !place.Continues(before) {
			if err := s.CheckAt(before.Next, true, epochs); err != nil {
				return err
			}
		}
		before = batchcheck.HeaderOf(h)
		if (missing != nil && h.BaseOffset() >= missing.From) || !f(h, scanner.Legacy()) {
			return io.EOF
		}
		return nil
	})
	if err != nil && !errors.Is(err, io.EOF) {
		return ss.l.readError(v, v.segments[i], err)
	}
	return nil
}

// MayBeOlder reports whether a segment may be older than ms. It opens no file.
func (ss Segments) MayBeOlder(now, ms int64) bool {
	ss.l.work.Lock()
	defer ss.l.work.Unlock()
	return ms >= 0 && !ss.l.nothingToRetain(now, &Config{RetentionMs: ms, RetentionBytes: -1}, true)
}

// Retain is Log.Retain with other limits than those of the Config. A negative limit means none. It
// deletes no segment that reaches above below. The log keeps the producers of the deleted records.
// A segment with a timestamp in the future has the age of its last write.
func (ss Segments) Retain(now, below, ms, bytes int64) (deleted int, err error) {
	return ss.l.retain(now, below, &Config{RetentionMs: ms, RetentionBytes: bytes}, true)
}

// KeptFrom returns the offset at which the log would begin after Retain, and deletes nothing.
func (ss Segments) KeptFrom(now, below, ms, bytes int64) (int64, error) {
	l, c := ss.l, &Config{RetentionMs: ms, RetentionBytes: bytes}
	l.work.Lock()
	defer l.work.Unlock()
	if l.nothingToRetain(now, c, true) {
		return l.LogStart(), nil
	}
	o, err := l.openExisting()
	if o == nil {
		return l.LogStart(), err
	}
	n, err := l.countDeletable(o, now, below, c, true)
	if err != nil {
		return 0, l.files.readFailed(err)
	}
	if n == 0 {
		return l.LogStart(), nil
	}
	return max(l.LogStart(), min(o.list.nextBase(n-1), below)), nil
}

// keepProducers returns how many of the first n segments may be deleted, because a durable
// producers file lies at the base of the next one. A truncation and a recovery then begin with that
// file. That is n, unless the disk has no room for the file. The segments below logStart may always
// go, so that the total retention can free a full disk. The caller holds work.
func (o *opened) keepProducers(n int, logStart int64) (deletable int, err error) {
	o.mu.Lock()
	producers := o.producers.Len()
	o.mu.Unlock()
	if producers == 0 {
		return n, nil
	}
	o.slot.mu.Lock()
	earlier := producerFiles{files: o.files, snapshots: slices.Clone(o.producerFiles.snapshots), sidecars: slices.Clone(o.producerFiles.sidecars)}
	o.slot.mu.Unlock()
	hasFile := func(i int) bool { return hasOffset(earlier.sidecars, o.list.segments[i].Base()) }
	unneeded := n
	for unneeded > 0 && o.list.segments[unneeded].Base() > logStart {
		unneeded--
	}
	// The roll has written the file, unless the disk was full or a crash came in between.
	base := o.list.segments[n].Base()
	if !hasFile(n) {
		list, err := earlier.replay(&o.list.view, logStart, base)
		if isCorrupt(err) {
			return n, nil // the deletion removes the damage
		} else if err != nil {
			return 0, o.files.readFailed(err)
		}
		if err := o.files.dir.withReserve(func() error { return o.addProducersFile(base, list) }); err != nil {
			if err := unlessFull(o.files.fail(err)); err != nil || len(list) == 0 {
				return n, err
			}
			for n > unneeded && !hasFile(n) {
				n--
			}
		}
	}
	if err := o.files.syncDir(); err != nil {
		return unneeded, unlessFull(o.files.syncFailed(err))
	}
	return n, nil
}

// replay derives the producers at end from the newest file and the batches behind it.
func (f *producerFiles) replay(v *view, logStart, end int64) ([]logstate.Producer, error) {
	ps := logstate.Producers{OwnFrom: f.files.config.Load().OwnFrom}
	ps.SetLimits(replayedProducers/logstate.LogProducersFactor, nil, 0)
	from, err := f.loadNewest(&ps, end, v.segments[0].Base())
	if err != nil {
		return nil, err
	}
	var damage error
	scan := verifiedScan{files: f.files, from: from, to: end, logStart: logStart}
	scan.onDeletedGap = func(int64) { ps.ForgetOpen() }
	scan.onDamage = func(r damagelist.Range) { damage = f.files.damageError(r.Range) }
	scan.onBatch = func(b record.Batch) error {
		ps.Apply(b)
		ps.Done = ps.Done[:0] // nothing waits for a high watermark here
		return nil
	}
	for i := range v.segments {
		if err := scan.run(v, i); err != nil || damage != nil {
			return nil, errors.Join(err, damage)
		}
	}
	return ps.Sorted(), nil
}

// addProducersFile writes a producers file that need not be the newest one.
func (o *opened) addProducersFile(offset int64, list []logstate.Producer) error {
	o.slot.mu.Lock()
	defer o.slot.mu.Unlock()
	err := replaceFile(o.files.dir.fs, o.files.path(offsetName(offset, producersSuffix)), logstate.AppendProducers(nil, offset, list), true)
	if err == nil {
		o.producerFiles.sidecars = insertOffset(o.producerFiles.sidecars, offset)
	}
	return err
}
