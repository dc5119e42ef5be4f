package segment

import (
	"cmp"
	"errors"
	"fmt"
	"runtime/debug"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/wire/record"
)

// Found is a record that was found by its timestamp.
type Found struct {
	Offset, Timestamp int64
	LeaderEpoch       int32
}

// OffsetForTime finds the first record with a timestamp >= timestamp and an offset >= from. ok is
// false if the segment has none. With block=false it returns ErrWait if the files are closed, and
// ErrCold if it would have to read from the disk or to decompress. Event loops must not pass
// block=true. A closed segment without such a record stays closed.
func (s *Segment) OffsetForTime(timestamp, from int64, block bool) (found Found, ok bool, err error) {
	return s.OffsetForTimeChecked(timestamp, from, block, nil)
}

// OffsetForTimeChecked is OffsetForTime, but it verifies the checksum of each batch that it passes
// over, because damage to a timestamp may hide the first match. With nil epochs nothing is verified.
func (s *Segment) OffsetForTimeChecked(timestamp, from int64, block bool, epochs batchcheck.Epochs) (found Found, ok bool, err error) {
	return s.OffsetForTimeWithin(timestamp, from, block, epochs, record.LimitsFor(0))
}

// OffsetForTimeWithin is OffsetForTimeChecked for a topic with other limits than the default ones.
// If a batch beyond the limits may have the record, record.IsTooLarge is true for the error, which
// is not a *CorruptError.
func (s *Segment) OffsetForTimeWithin(timestamp, from int64, block bool, epochs batchcheck.Epochs, limits record.Limits) (found Found, ok bool, err error) {
	if s.Sealed() && !s.Opened() { // a search may pass over thousands of segments
		largest, _, unknown := s.MaxTimestamp(false)
		switch {
		case unknown == nil && timestamp > largest:
			return Found{}, false, nil
		case block:
			defer func() {
				if !ok {
					s.CloseFiles()
				}
			}()
		case unknown != nil:
			return Found{}, false, unknown
		}
	}
	f, err := s.acquire(block)
	if err != nil {
		return Found{}, false, err
	}
	defer f.pin.Release()
	size := s.size.Load()
	s.stamps.Lock()
	known, largest := s.stamps.known, s.stamps.max
	s.stamps.Unlock()
	if size == 0 || (known && timestamp > largest) {
		return Found{}, false, nil
	}
	c := newChecker(s, f, size, block, epochs)
	defer c.done()
	found, ok, err = c.searchTime(timestamp, from, limits)
	return found, ok, s.damage(err)
}

func (c *checker) searchTime(timestamp, from int64, limits record.Limits) (found Found, ok bool, err error) {
	defer catchFault(debug.SetPanicOnFault(true), &err)
	position, expected, err := c.lookupTime(timestamp, from)
	if err != nil {
		return Found{}, false, err
	}
	for next := c.s.base; position < c.limit; {
		b, err := c.header(position)
		if err != nil {
			return Found{}, false, err
		}
		if c.epochs != nil && (b.BaseOffset() < next || b.NextOffset() > c.end) {
			return Found{}, false, c.corrupt(position, fmt.Errorf("a batch has the offsets %d to %d", b.BaseOffset(), b.LastOffset()))
		}
		next = b.NextOffset()
		size, isWanted := int64(b.Size()), b.LastOffset() >= from
		if isWanted && b.MaxTimestamp() >= timestamp {
			found, ok, err = c.searchBatch(b, position, timestamp, from, limits)
			if ok && c.epochs != nil {
				_, _, err = c.first(found.Offset, position)
			}
			if err != nil || ok {
				return found, ok, err
			}
		}
		if position >= expected && c.epochs != nil {
			if err := c.sum(position, position+size); err != nil {
				return Found{}, false, err
			}
		}
		position += size
	}
	return Found{}, false, nil
}

var errFound = errors.New("found")

func (r *reader) searchBatch(b record.Batch, position, timestamp, from int64, limits record.Limits) (found Found, ok bool, err error) {
	size, legacy := b.Size(), b.Magic() < 2
	if !legacy && b.LogAppendTime() && b.BaseOffset() >= from && int64(b.Count()) == int64(b.LastOffsetDelta())+1 {
		// Every record has the timestamp of the batch.
		return Found{b.BaseOffset(), b.MaxTimestamp(), b.LeaderEpoch()}, true, nil
	}
	if !r.block && b.Codec() != record.None {
		return Found{}, false, ErrCold
	}
	epoch, base := b.LeaderEpoch(), b.BaseOffset()
	var tooLarge error
	err = r.withBatch(position, position+int64(size), func(raw []byte) error {
		iterate := record.Batch(raw).Skim
		if legacy {
			iterate = record.LegacyBatch(raw).Iterate
		}
		err := iterate(limits, func(rec record.Record) error {
			if rec.Timestamp < timestamp || rec.Offset < from {
				return nil
			}
			found, ok = Found{rec.Offset, rec.Timestamp, epoch}, true
			return errFound
		})
		if errors.Is(err, errFound) {
			return nil
		}
		if record.IsTooLarge(err) {
			tooLarge = fmt.Errorf("the batch at offset %d: %w", base, err)
			return batchcheck.Sum(raw) // corruption can make a batch expand, too
		}
		return err
	})
	return found, ok, cmp.Or(err, tooLarge)
}

// lookupTime returns the position start, before which no record at or above from reaches the
// timestamp.
//
// The appender writes a time entry with each offset entry, unless the largest timestamp has not
// grown. So the record is expected behind the last offset entry before the time entry that reaches
// timestamp. But the index has no checksum, and no single batch can show that an entry is too late.
// The search therefore begins at the previous time entry, as in Kafka, and only if its batch
// confirms it. If that is a long way, because many batches have the same timestamp, the batches at
// both ends of the way may confirm the expected place instead.
func (r *reader) lookupTime(timestamp, from int64) (start, expected int64, err error) {
	if !r.f.times.Resident() || !r.f.offsets.Resident() {
		if !r.block {
			return 0, 0, ErrCold
		}
		if err := errors.Join(r.f.times.Warm(), r.f.offsets.Warm()); err != nil {
			return 0, 0, err
		}
	}
	// In this order, because the appender writes the time entry first.
	offsets, times := r.f.offsets.View(), r.f.times.View()
	slot := times.Slot(timestamp)
	before := offsets.Len() - 1 // the last offset entry up to which no record reaches timestamp
	if slot+1 < times.Len() {
		_, reached := times.At(slot + 1)
		before = offsets.Slot(reached-1, 0)
	}
	expectedFrom := r.s.base
	if before >= 0 {
		expectedFrom, _ = offsets.At(before)
	}
	if expected, err = r.seek(max(from, expectedFrom)); err != nil {
		return 0, 0, err
	}
	confirmed, err := r.lastConfirmed(times, slot, timestamp)
	if err != nil {
		return 0, 0, err
	}
	if before-offsets.Slot(max(from, confirmed), 0) > shortSearch {
		if ok, err := r.confirmsExpected(times, slot, confirmed, expected); ok || err != nil {
			return expected, expected, err
		}
		if !r.block {
			return 0, 0, ErrCold
		}
	}
	start, err = r.seek(max(from, confirmed))
	return min(start, expected), expected, err
}

// shortSearch is the number of index intervals up to which a search by time reads the whole way.
const shortSearch = 4

// confirmsExpected reports whether the time entry at slot and the next one fit their batches, and
// the timestamps have not grown at the position expected. confirmed is the result of lastConfirmed.
func (r *reader) confirmsExpected(times index.Times, slot int, confirmed, expected int64) (ok bool, err error) {
	defer func() {
		if isCorrupt(err) {
			err = nil // the search meets the damage if it matters
		}
	}()
	largest, at := int64(record.NoTimestamp), r.s.base
	if slot >= 0 {
		largest, at = times.At(slot)
	}
	b, err := r.header(expected)
	if err != nil || at != confirmed || stampOf(b) > largest {
		return false, err
	}
	if slot+1 == times.Len() {
		return true, nil
	}
	timestamp, offset := times.At(slot + 1)
	_, b, err = r.walk(expected, r.limit, offset)
	return confirms(b, timestamp, offset), err
}

// lastConfirmed returns the offset of a time entry up to slot whose batch has its timestamp, which
// is smaller than the given one. Without such an entry it returns the base offset.
func (r *reader) lastConfirmed(times index.Times, slot int, below int64) (int64, error) {
	for back := 1; slot >= 0; slot, back = slot-back, 2*back {
		timestamp, offset := times.At(slot)
		_, b, err := r.find(offset)
		if err != nil && !isCorrupt(err) {
			return 0, err
		}
		if timestamp < below && confirms(b, timestamp, offset) {
			return offset, nil
		}
	}
	return r.s.base, nil
}
