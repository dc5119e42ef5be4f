package segment

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

// RecoverOptions tell Recover which parts of the files it may trust.
type RecoverOptions struct {
	// From is the offset from which on all batches are verified. All records below From are known
	// to be in the file. A value up to the base offset means that everything is verified.
	From int64
	// Durable is the offset below which everything was synced, at most From. It becomes FlushedTo.
	Durable int64
	// MinEpoch is a lower limit for the leader epochs of the batches from From on. Leader epochs
	// never decrease. If the batch before From has a lower epoch, that one is the limit.
	MinEpoch int32
	// Holes allows the gaps that compaction leaves.
	Holes bool
	// NoGapAtFrom means that a batch ended at From, so that a gap there shows a damaged base offset.
	NoGapAtFrom bool
	// Contiguous limits Holes to gaps that begin below the offset ContiguousFrom.
	Contiguous     bool
	ContiguousFrom int64
	// Replay is the offset from which on the callback gets batches, if it is smaller than From.
	// Batches that end at or below From are not verified. The callback gets only their headers
	// (record.HeaderSize bytes), except for control batches.
	Replay int64
	// DistrustIndex rebuilds the indexes from the first batch on. It is set if the page cache did
	// not survive the crash.
	DistrustIndex bool
	// Rewrite writes all verified batches again. It is set after a failed sync, because the kernel
	// marks the pages that it could not write as clean.
	Rewrite bool
	// CutWithoutCopy allows to cut invalid bytes off although the disk has no room for their copy.
	// Otherwise that is only done for an incomplete batch at the end of the file.
	CutWithoutCopy bool
	// Redo has the batches that were made durable outside of the segment. nil: there are none.
	Redo Redo
}

// Redo has batches that were made durable outside of a segment, for example in a journal.
type Redo interface {
	// After returns the batch that belongs directly behind the one that ends at offset, or nil. It is
	// written there, whatever the file contains. It is valid until the following call.
	After(offset int64) (record.Batch, error)
}

// Recovered is the result of a recovery.
type Recovered struct {
	NextOffset int64
	Position   int64  // end of the last valid batch, and new size of the log
	Cut        int64  // bytes cut off, without the zeros of space allocated ahead
	Reason     string // why bytes were cut
	CutPath    string // copy of the bytes that were cut off
	Scanned    int64  // bytes verified
	// EpochFell means that the cut begins with an intact batch whose leader epoch is too low. No
	// crash leaves that, and the corrupt epoch may be that of the last batch which remains.
	EpochFell bool
}

// Recover opens a segment for appending after a crash. It verifies the batches from ro.From on,
// truncates the log behind the last valid batch, and completes the indexes. It keeps a copy of the
// bytes that it cuts off.
//
// Recover calls fn, if it is not nil, for each batch in order, in the same way as Scan. b is valid
// during the call. An error of fn ends the recovery. Damage below From is a *CorruptError, and
// nothing is cut then, because that part was complete before the crash. It blocks.
//
// Recovery alone makes no records durable: FlushedTo is ro.Durable until the next Flush, unless
// bytes were cut.
func Recover(dir string, base int64, o Options, ro RecoverOptions, fn func(b record.Batch, position int64) error) (*Segment, Recovered, error) {
	s := newSegment(dir, base, o)
	s.files.Lock()
	defer s.files.Unlock()
	h, err := s.o.FS.OpenFile(s.path(logSuffix), os.O_RDWR|vfs.Own, 0)
	if err != nil {
		return nil, Recovered{}, fmt.Errorf("recover segment: %w", err)
	}
	defer h.Close()
	size, err := h.Size()
	if err != nil {
		return nil, Recovered{}, fmt.Errorf("recover segment: %w", err)
	}
	c := &recovery{s: s, ro: ro, fn: fn, log: h, size: size}
	if err := s.keepTime(c.run); err != nil {
		return nil, c.out, fmt.Errorf("recover segment: %w", err)
	}
	s.size.Store(c.out.Position)
	s.next.Store(c.out.NextOffset)
	flushed := min(max(ro.Durable, base), max(ro.From, base), c.out.NextOffset)
	if c.out.Cut > 0 {
		flushed = c.out.NextOffset
	}
	s.flushedTo.Store(flushed)
	if err := s.readLoss(); err != nil {
		return nil, c.out, err
	}
	f, err := s.openLocked()
	if err != nil {
		return nil, c.out, err
	}
	if s.o.Cache != nil { // the last verified pages may be dirty, and readers may want them
		f.counted = c.cachedFrom
		s.countWritten(f, c.out.Position)
	}
	return s, c.out, nil
}

// recovery is the state of one Recover.
type recovery struct {
	s    *Segment
	ro   RecoverOptions
	fn   func(b record.Batch, position int64) error
	log  vfs.File
	size int64 // size of the file
	w    *builder
	out  Recovered

	cachedFrom int64 // position from which the verified pages were not evicted

	gapBefore int64 // number of offsets that are missing before the last batch below From
	short     bool  // the file ends inside a batch
	// epochBefore is the leader epoch of the last batch below From, or MinEpoch if there is none.
	epochBefore int32
}

// errIndex means that an index entry leads to a position where no batch begins.
var errIndex = errors.New("index does not fit the log")

func (c *recovery) run() error {
	err := c.scan(c.ro.DistrustIndex)
	if errors.Is(err, errIndex) {
		c.s.o.Log.Warn("rebuilding the indexes", "path", c.s.name(), "err", err)
		err = c.scan(true)
	}
	return err
}

// scan finds From, verifies the batches from there on, and truncates the log.
func (c *recovery) scan(distrust bool) (err error) {
	offsets, position, err := c.begin(distrust)
	if err != nil {
		return err
	}
	defer func() {
		// The indexes are not trimmed. They are opened again next, and a full disk may not return
		// their space.
		err = errors.Join(err, c.w.close())
		c.s.idleOffsets.Store(int32(c.w.f.offsets.Len()))
		c.s.idleTimes.Store(int32(c.w.f.times.Len()))
		c.s.lastIndexed = c.w.s.lastIndexed
		c.s.stamps.known = true
		c.s.stamps.max, c.s.stamps.offset = c.w.s.stamps.max, c.w.s.stamps.offset
	}()
	next := c.s.base
	if offsets.Len() > 0 {
		next = -1 // the first header decides
	}
	if position, next, err = c.walk(position, next); err != nil {
		return err
	}
	reason, err := c.verify(position, next)
	if err != nil {
		return err
	}
	if c.out.NextOffset < c.ro.From && (!c.ro.Holes || reason != "") {
		return c.lost(c.out.Position, c.out.NextOffset)
	}
	return c.cut(reason)
}

// begin decides which index entries stay, and returns the position of the batch of the last one.
func (c *recovery) begin(distrust bool) (offsets index.Offsets, position int64, err error) {
	s := c.s
	offsets, times := index.Offsets{Base: s.base}, index.Times{Base: s.base}
	start := min(c.ro.From, c.ro.Replay)
	timestamp, at := int64(-1), s.base
	if !distrust && start > s.base {
		if offsets, err = index.ReadOffsets(s.o.FS, s.path(indexSuffix), s.base); err != nil {
			return offsets, 0, err
		}
		if times, err = index.ReadTimes(s.o.FS, s.path(timeSuffix), s.base); err != nil {
			return offsets, 0, err
		}
		// Keep the entries up to the last one below start, and the time entries that were written
		// with them.
		offsets.Entries = offsets.Entries[:(offsets.Slot(start-1, 0)+1)*index.OffsetEntrySize]
		if offsets.Check(start, c.size) != nil {
			offsets.Entries = nil
		}
		keep := 0
		if n := offsets.Len(); n > 0 {
			var last int64
			last, position = offsets.At(n - 1)
			for keep < times.Len() {
				if _, at := times.At(keep); at > last {
					break
				}
				keep++
			}
		}
		times.Entries = times.Entries[:keep*index.TimeEntrySize]
		if times.Check(start) != nil {
			offsets.Entries = nil
			times.Entries = nil
			position = 0
		}
		if n := times.Len(); n > 0 {
			timestamp, at = times.At(n - 1)
		}
		r := &reader{s: s, f: &files{log: c.log}, limit: c.size, block: true}
		if offsets.Len() > 0 && (r.checkLastTime(offsets, timestamp, at, position+1) != nil || r.confirmLastTime(offsets, timestamp, at, position+1) != nil) {
			offsets.Entries = nil
			times.Entries = nil
			position = 0
			timestamp = -1
			at = s.base
		}
		r.done()
	}
	c.w, err = s.newBuilderForReading(offsets.Len(), times.Len(), position, timestamp, at)
	return offsets, position, err
}

// walk reads the batches up to the one that contains From. It checks only their headers, and the
// checksum of a small last batch. An invalid batch there is damage, unless the position came from a
// wrong index entry.
func (c *recovery) walk(position, next int64) (int64, int64, error) {
	indexed := position > 0
	r := &reader{s: c.s, f: &files{log: c.log}, limit: c.size, block: true}
	defer r.done()
	if c.ro.DistrustIndex {
		r.passage = c.s.o.Cache.NewPassage(c.log, position, false)
		defer r.passage.Close()
	}
	first := true
	c.epochBefore = c.ro.MinEpoch
	for next < c.ro.From && position < c.size {
		b, err := r.header(position)
		if err == nil && !c.follows(b, next) {
			err = r.corrupt(position, fmt.Errorf("offset %d where %d was expected", b.BaseOffset(), max(next, c.s.base)))
		}
		if err == nil && c.ro.NoGapAtFrom && b.Magic() == 2 && b.BaseOffset() > next && b.NextOffset() > c.ro.From {
			err = r.corrupt(position, fmt.Errorf("offset %d where one below %d was expected", b.BaseOffset(), c.ro.From))
		}
		if err == nil && b.NextOffset() == c.ro.From && b.Size() <= threshold.Count(checkedLast) {
			err = r.checkWhole(position, b.Size())
		}
		if err == nil && indexed && first {
			if last, _ := c.w.f.offsets.View().At(c.w.f.offsets.Len() - 1); b.LastOffset() > last {
				err = errIndex
			}
		}
		if err != nil {
			if indexed {
				return 0, 0, fmt.Errorf("%w: %w", errIndex, err)
			}
			return 0, 0, fmt.Errorf("damage below offset %d, up to which the file was complete: %w", c.ro.From, err)
		}
		if b.LastOffset() >= c.ro.From {
			break
		}
		size := int64(b.Size())
		if !(indexed && first) { // the first indexed batch has its entry already
			if err := c.w.add(b, position); err != nil {
				return 0, 0, err
			}
		} else if t := stampOf(b); t > c.w.s.stamps.max {
			c.w.s.stamps.max, c.w.s.stamps.offset = t, b.LastOffset()
		}
		first, c.gapBefore = false, 0
		if b.Magic() == 2 && next >= 0 {
			c.gapBefore = b.BaseOffset() - next
		}
		next, c.epochBefore = b.NextOffset(), b.LeaderEpoch()
		if c.fn != nil && next > c.ro.Replay {
			if b.Control() {
				whole := make(record.Batch, size)
				if _, err := c.log.ReadAt(whole, position); err != nil && err != io.EOF {
					return 0, 0, err
				}
				b = whole
			}
			if err := c.fn(b, position); err != nil {
				return 0, 0, err
			}
		}
		position += size
	}
	if next < c.ro.From && position >= c.size && !c.ro.Holes {
		err := c.lost(position, next)
		if indexed {
			return 0, 0, fmt.Errorf("%w: %w", errIndex, err)
		}
		return 0, 0, err
	}
	return position, max(next, c.s.base), nil
}

// lost returns the error for a log that ends below From.
func (c *recovery) lost(position, next int64) error {
	return &CorruptError{c.s.name(), position, fmt.Errorf("log ends at offset %d, but it held all records up to offset %d", next, c.ro.From)}
}

// verify checks every batch from position on. It returns the reason why it stopped, or "" at the
// end of the file.
func (c *recovery) verify(position, next int64) (reason string, err error) {
	c.out.Position, c.out.NextOffset = position, next
	sc := scanner{log: c.log, position: position, size: c.size}
	epoch := min(c.ro.MinEpoch, max(c.epochBefore, record.NoLeaderEpoch))
	passage := c.s.o.Cache.NewPassage(c.log, position, true)
	if passage != nil {
		defer func() { c.cachedFrom = passage.leave() }()
	}
	gap := int64(0) // number of offsets that are missing before the previous batch
	for {
		if err := passage.Advance(c.out.Position); err != nil {
			return "", err
		}
		if redone, err := c.redo(epoch); err != nil {
			return "", err
		} else if redone != nil {
			epoch = max(epoch, redone.LeaderEpoch())
			gap = 0
			sc = scanner{log: c.log, position: c.out.Position, size: c.size, buf: sc.buf[:0]}
			continue
		}
		b, err := sc.next()
		switch {
		case err == io.EOF:
			return "", nil
		case errors.Is(err, errInvalid):
			c.short = errors.Is(err, errShort)
			return err.Error(), nil
		case err != nil:
			return "", err
		}
		// If an intact batch contradicts the gap before its predecessor, that gap is corruption. A base
		// offset that is too low even without the gap proves nothing, because a power cut can zero it
		// and leave the checksum right.
		next = c.out.NextOffset
		contradicts := (c.out.Scanned == 0 && b.BaseOffset() >= next-c.gapBefore) || b.BaseOffset() == next-gap
		if contradicts && b.BaseOffset() < next && batchcheck.Sum(sc.raw) == nil {
			return "", &CorruptError{c.s.name(), c.out.Position, fmt.Errorf("offset %d follows a batch that ends at %d", b.BaseOffset(), next)}
		}
		if reason := c.invalidReason(b, sc.raw, epoch); reason != "" {
			return reason, nil
		}
		if err := c.w.add(b, c.out.Position); err != nil {
			return "", err
		}
		if c.fn != nil {
			if err := c.fn(b, c.out.Position); err != nil {
				return "", err
			}
		}
		if c.ro.Rewrite {
			if _, err := c.log.WriteAt(sc.raw, c.out.Position); err != nil {
				return "", err
			}
		}
		gap = 0
		if b.Magic() == 2 {
			gap = b.BaseOffset() - next
		}
		epoch = max(epoch, b.LeaderEpoch()) // entries of format 0 and 1 have no epoch
		c.out.Position += int64(len(sc.raw))
		c.out.Scanned += int64(len(sc.raw))
		c.out.NextOffset = b.NextOffset()
	}
}

// redo writes the next batch of RecoverOptions.Redo to the end of the verified part, and returns
// it. It returns nil if there is none, or if the batch does not fit there.
func (c *recovery) redo(epoch int32) (record.Batch, error) {
	if c.ro.Redo == nil {
		return nil, nil
	}
	b, err := c.ro.Redo.After(c.out.NextOffset)
	if b == nil || err != nil {
		return nil, err
	}
	if batchcheck.Sum(b) != nil || b.LeaderEpoch() < epoch || b.LastOffset()-c.s.base > math.MaxInt32 {
		c.s.o.Log.Warn("a batch of the journal does not fit into the log", "path", c.s.name(),
			"offset", b.BaseOffset(), "leaderEpoch", b.LeaderEpoch(), "after", epoch)
		return nil, nil
	}
	if err := c.w.add(b, c.out.Position); err != nil {
		return nil, err
	}
	if c.fn != nil {
		if err := c.fn(b, c.out.Position); err != nil {
			return nil, err
		}
	}
	_, err = c.log.WriteAt(b, c.out.Position)
	if errors.Is(err, vfs.ErrNoSpace) && !c.w.inMemory {
		// The indexes may hold the space that the batch needs.
		if err = errors.Join(c.w.moveToMemory(), c.s.removeIndexes()); err == nil {
			_, err = c.log.WriteAt(b, c.out.Position)
		}
	}
	if err != nil {
		return nil, err
	}
	c.out.Position += int64(len(b))
	c.out.Scanned += int64(len(b))
	c.out.NextOffset = b.NextOffset()
	c.size = max(c.size, c.out.Position)
	return b, nil
}

// follows reports whether a batch may follow when next is the expected offset. If next is -1, each
// offset of the segment is valid. For an entry of format 0 or 1 only the last offset is known.
func (c *recovery) follows(b record.Batch, next int64) bool {
	at := b.BaseOffset()
	if b.Magic() < 2 {
		return at >= max(next, c.s.base)
	}
	if c.ro.Contiguous && next >= c.ro.ContiguousFrom {
		return at == next
	}
	return at == next || (at >= c.s.base && (next < 0 || (at > next && c.ro.Holes)))
}

// invalidReason returns the reason why a batch after c.out.NextOffset is invalid, or "". raw is the
// batch as stored in the file.
func (c *recovery) invalidReason(b record.Batch, raw []byte, epoch int32) string {
	expected := c.out.NextOffset
	switch {
	case batchcheck.Sum(raw) != nil:
		return batchcheck.ErrSum.Error()
	case b.LastOffsetDelta() < 0:
		return "negative number of offsets"
	case !c.follows(b, expected):
		return fmt.Sprintf("offset %d where %d was expected", b.BaseOffset(), expected)
	case b.LastOffset()-c.s.base > math.MaxInt32:
		return fmt.Sprintf("offset %d is too far from base %d", b.LastOffset(), c.s.base)
	case b.Magic() == 2 && b.LeaderEpoch() < epoch:
		c.out.EpochFell = true
		return fmt.Sprintf("leader epoch %d after %d", b.LeaderEpoch(), epoch)
	}
	return ""
}
