package segment

import (
	"errors"
	"io"
	"runtime/debug"

	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/vfs"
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
// block=true.
func (s *Segment) OffsetForTime(timestamp, from int64, block bool) (found Found, ok bool, err error) {
	return s.OffsetForTimeChecked(timestamp, from, block, nil)
}

// OffsetForTimeChecked is OffsetForTime, but it verifies the checksum of each batch that it passes
// over, because damage to a timestamp may hide the first match. With nil epochs nothing is verified.
func (s *Segment) OffsetForTimeChecked(timestamp, from int64, block bool, epochs batchcheck.Epochs) (found Found, ok bool, err error) {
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
	found, ok, err = c.searchTime(timestamp, from)
	return found, ok, s.damage(err)
}

func (c *checker) searchTime(timestamp, from int64) (found Found, ok bool, err error) {
	defer catchFault(debug.SetPanicOnFault(true), &err)
	position, err := c.lookupTime(timestamp, from)
	if err != nil {
		return Found{}, false, err
	}
	for position < c.limit {
		b, err := c.header(position)
		if err != nil {
			return Found{}, false, err
		}
		size, isWanted := int64(b.Size()), b.LastOffset() >= from
		if isWanted && b.MaxTimestamp() >= timestamp {
			found, ok, err = c.searchBatch(b, position, timestamp, from)
			if err != nil || ok {
				return found, ok, err
			}
		}
		if isWanted && c.epochs != nil {
			if err := c.sum(position, position+size); err != nil {
				return Found{}, false, err
			}
		}
		position += size
	}
	return Found{}, false, nil
}

var errFound = errors.New("found")

func (r *reader) searchBatch(b record.Batch, position, timestamp, from int64) (found Found, ok bool, err error) {
	size, legacy := b.Size(), b.Magic() < 2
	if !legacy && b.LogAppendTime() && b.BaseOffset() >= from && int64(b.Count()) == int64(b.LastOffsetDelta())+1 {
		// Every record has the timestamp of the batch.
		return Found{b.BaseOffset(), b.MaxTimestamp(), b.LeaderEpoch()}, true, nil
	}
	if !r.block && b.Codec() != record.None {
		return Found{}, false, ErrCold
	}
	epoch := b.LeaderEpoch()
	var whole record.Batch
	slice := vfs.Slice{Pin: r.f.pin, Position: position, Length: size}
	resident := position >= r.s.trustedFrom(r.f, r.limit) || slice.Resident()
	switch view := slice.Bytes(); {
	case resident && view != nil:
		whole = view
	case !resident && !r.block:
		return Found{}, false, ErrCold
	default:
		whole = make(record.Batch, size)
		if n, err := r.f.log.ReadAt(whole, position); n < size {
			if err == io.EOF { // the file was shortened by another program
				err = r.corrupt(position, io.ErrUnexpectedEOF)
			}
			return Found{}, false, err
		}
	}
	iterate := whole.Iterate
	if legacy {
		iterate = record.LegacyBatch(whole).Iterate
	}
	err = iterate(record.Limits{}, func(rec record.Record) error {
		if rec.Timestamp < timestamp || rec.Offset < from {
			return nil
		}
		found, ok = Found{rec.Offset, rec.Timestamp, epoch}, true
		return errFound
	})
	if err != nil && !errors.Is(err, errFound) {
		return Found{}, false, r.corrupt(position, err)
	}
	return found, ok, nil
}

// lookupTime returns a position before which no record at or above from reaches the timestamp. The
// appender writes a time entry with each offset entry, unless the largest timestamp has not grown.
// Therefore the scan can begin at the last offset entry before the time entry that reaches
// timestamp. It covers one index interval, even if many batches have the same timestamp.
func (r *reader) lookupTime(timestamp, from int64) (int64, error) {
	if !r.f.times.Resident() || !r.f.offsets.Resident() {
		if !r.block {
			return 0, ErrCold
		}
		if err := errors.Join(r.f.times.Warm(), r.f.offsets.Warm()); err != nil {
			return 0, err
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
	if before >= 0 {
		last, _ := offsets.At(before)
		from = max(from, last)
	}
	return r.seek(from)
}
