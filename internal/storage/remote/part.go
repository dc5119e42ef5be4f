package remote

import (
	"errors"
	"fmt"
	"sort"

	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/wire/record"
)

// headerOf returns the header of the batch at the start of p. For an entry of format 0 or 1 it
// makes one in scratch. p need not hold the whole batch.
func headerOf(p []byte, scratch *[record.HeaderSize]byte) (h record.Batch, ok bool) {
	switch {
	case len(p) < record.LegacyHeaderSize:
		return nil, false
	case record.Batch(p).Magic() < 2:
		return record.LegacyHeader(p, scratch)
	case len(p) < record.HeaderSize:
		return nil, false
	}
	h = record.Batch(p[:record.HeaderSize])
	return h, h.Magic() == 2 && h.Size() >= record.HeaderSize && h.LastOffsetDelta() >= 0
}

// An Outline has the positions of some batches of a part. It takes the place of an offset index.
type Outline struct {
	marks []mark
	end   int64
	size  int
}

// mark is the position of the first batch that ends above offset.
type mark struct {
	offset   int64
	position int
}

// markEvery is the least distance of two marks, in bytes.
const markEvery = 16 << 10

// WindowBytes is the largest length that Outline.Window returns.
const WindowBytes = markEvery + record.HeaderSize

// Check compares the bytes of a part with its entry in the index, and returns their outline.
func (p *Part) Check(data []byte) (Outline, error) {
	if len(data) != int(p.Size) {
		return Outline{}, damaged("it has %d bytes instead of %d", len(data), p.Size)
	}
	if record.CRC32C(data) != p.Sum {
		return Outline{}, damaged("its checksum is wrong")
	}
	o := Outline{size: len(data)}
	var scratch [record.HeaderSize]byte
	for position, due := 0, 0; position < len(data); {
		h, ok := headerOf(data[position:], &scratch)
		if !ok || h.Size() > len(data)-position || h.BaseOffset() < o.end || h.NextOffset() <= o.end {
			return Outline{}, damaged("it has no valid batch at position %d", position)
		}
		if position >= due {
			o.marks, due = append(o.marks, mark{o.end, position}), position+threshold.Count(markEvery)
		}
		position, o.end = position+h.Size(), h.NextOffset()
	}
	if o.end != p.End {
		return Outline{}, damaged("it ends at offset %d instead of %d", o.end, p.End)
	}
	return o, nil
}

// CheckDownload is Check for the result of download. It repeats the download once before it reports
// damage, because bytes can also change on the way.
func (p *Part) CheckDownload(download func() ([]byte, error)) (err error) {
	for range 2 {
		var data []byte
		if data, err = download(); err != nil {
			return err
		}
		if _, err = p.Check(data); err == nil {
			return nil
		}
	}
	return err
}

// Window returns a range of the part that has the header of the first batch which ends above
// offset. The range begins with a batch. offset must be below the end of the part.
func (o *Outline) Window(offset int64) (position, length int) {
	i := sort.Search(len(o.marks), func(i int) bool { return o.marks[i].offset > offset })
	position = o.marks[max(0, i-1)].position
	return position, min(threshold.Count(markEvery)+record.HeaderSize, o.size-position)
}

// EndAt returns an offset above those of all batches that begin below a position.
func (o *Outline) EndAt(position int) int64 {
	if i := sort.Search(len(o.marks), func(i int) bool { return o.marks[i].position >= position }); i < len(o.marks) {
		return o.marks[i].offset
	}
	return o.end
}

// BatchAfter returns a position from position on at which a batch begins or the part ends.
func (o *Outline) BatchAfter(position int) int {
	if i := sort.Search(len(o.marks), func(i int) bool { return o.marks[i].position >= position }); i < len(o.marks) {
		return o.marks[i].position
	}
	return o.size
}

// Locate returns the position in a window and the size of the first batch that ends above offset.
func Locate(window []byte, offset int64) (position, size int, err error) {
	var scratch [record.HeaderSize]byte
	for position < len(window) {
		h, ok := headerOf(window[position:], &scratch)
		if !ok {
			break
		}
		if h.NextOffset() > offset {
			return position, h.Size(), nil
		}
		position += h.Size()
	}
	return 0, 0, damaged("it has no batch with offset %d", offset)
}

// Found is a record that was found by its timestamp.
type Found struct {
	Offset, Timestamp int64
}

var errFound = errors.New("found")

// FindTime returns the first record of a part that has at least this timestamp and at least the
// offset from. ok is false if there is none.
func FindTime(data []byte, timestamp, from int64, limits record.Limits) (found Found, ok bool, err error) {
	err = search(data, timestamp, from, limits, func(r record.Record) error {
		found, ok = Found{r.Offset, r.Timestamp}, true
		return errFound
	})
	return found, ok, err
}

// LargestTimestamp returns the largest timestamp of the records of a part from an offset on, or
// atLeast if that is larger.
func LargestTimestamp(data []byte, atLeast, from int64, limits record.Limits) (largest int64, err error) {
	largest = atLeast
	err = search(data, atLeast, from, limits, func(r record.Record) error {
		largest = max(largest, r.Timestamp)
		return nil
	})
	return largest, err
}

// search calls f for the records that have at least this timestamp and at least the offset from,
// until f returns errFound. A batch beyond the limits gives an error that is not ErrDamaged.
func search(data []byte, timestamp, from int64, limits record.Limits, f func(record.Record) error) error {
	var scratch [record.HeaderSize]byte
	for len(data) > 0 {
		h, valid := headerOf(data, &scratch)
		if !valid || h.Size() > len(data) {
			return damaged("it has an invalid batch")
		}
		whole := data[:h.Size()]
		data = data[len(whole):]
		if h.MaxTimestamp() < timestamp || h.LastOffset() < from {
			continue
		}
		iterate := record.Batch(whole).Skim
		if h.Magic() < 2 {
			iterate = record.LegacyBatch(whole).Iterate
		}
		err := iterate(limits, func(r record.Record) error {
			if r.Timestamp < timestamp || r.Offset < from {
				return nil
			}
			return f(r)
		})
		if errors.Is(err, errFound) {
			return nil
		} else if record.IsTooLarge(err) {
			return fmt.Errorf("the batch that ends at offset %d: %w", h.LastOffset(), err)
		} else if err != nil {
			return damaged("the batch that ends at offset %d cannot be read: %v", h.LastOffset(), err)
		}
	}
	return nil
}
