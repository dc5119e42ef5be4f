package record

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// NoHorizon is the delete horizon of a batch without one.
const NoHorizon int64 = -1

// DeleteHorizonMs returns the time from which compaction may remove the tombstones of the batch, or
// its marker. It returns NoHorizon if none is set.
func (b Batch) DeleteHorizonMs() int64 {
	if b.DeleteHorizon() {
		return b.BaseTimestamp()
	}
	return NoHorizon
}

// RetainOptions describe the new batch.
type RetainOptions struct {
	// Horizon becomes the delete horizon of a batch that has none and keeps a tombstone. With
	// Marker any record counts as a tombstone.
	Horizon   int64
	Marker    bool  // a control batch whose transaction has no other batch left
	KeepEmpty bool  // keep the header if no record stays
	MaxRaw    int64 // limit for the decompressed records in bytes; 0 means 64 MiB
	MaxHeld   int64 // see Limits; it also limits by how much a batch may grow
}

// Retained has the numbers of records that Retain has read and kept.
type Retained struct {
	Read, Kept int
}

// Retainer makes new batches with a part of the records, for compaction. Base and last offset,
// producer ID, producer epoch, sequence, leader epoch, codec and timestamps stay the same. It keeps
// its buffers. The zero value is ready for use.
//
// It reads a batch twice: first the keys, to decide which records stay, and then these records,
// which it streams into the encoder. A batch of up to keptRecords bytes is decompressed only once.
type Retainer struct {
	it    Iterator
	plain Batch    // the batch without its compression
	stays []uint64 // a bit for each record
}

// Retain appends the remaining part of b to dst: b itself if all records stay, and nothing if none
// does. It calls keep for every record. The bytes of the record are valid only during that call.
// The batch must have passed CheckHeader.
func (r *Retainer) Retain(dst []byte, b Batch, o RetainOptions, keep func(offset int64, key []byte, hasValue bool) bool) (out []byte, n Retained, err error) {
	limits := Limits{MaxRaw: o.MaxRaw, MaxHeld: o.MaxHeld}.withDefaults()
	source := r.decompressed(b, limits)
	tombstone, largest, err := r.sift(source, limits, &n, keep)
	if err != nil {
		return dst, n, err
	}
	horizon := b.DeleteHorizonMs()
	fresh := (tombstone || o.Marker) && horizon == NoHorizon
	if fresh {
		horizon = o.Horizon
	}
	switch {
	case n.Kept == 0:
		if o.KeepEmpty {
			dst = AppendEmpty(dst, b)
		}
		return dst, n, nil
	case n.Kept == n.Read && !fresh:
		return append(dst, b...), n, nil
	}
	if b.LogAppendTime() {
		largest = b.MaxTimestamp()
	}
	out, err = r.rebuild(dst, b, source, limits, n.Kept, horizon, largest)
	return out, n, err
}

// keptRecords is the size of the largest buffer for decompressed records that is used again.
const keptRecords = 4 << 20

// decompressed returns a small batch without its compression, and any other batch as it is. Only
// the records and the timestamps of the result are valid.
func (r *Retainer) decompressed(b Batch, l Limits) Batch {
	if b.Codec() == None {
		return b
	}
	plain, tooLarge, err := Decompress(append(r.plain[:0], b[:HeaderSize]...), b.Codec(), b.Records(), min(keptRecords, l.MaxRaw))
	r.plain = plain
	if tooLarge || err != nil {
		return b // sift reports the error
	}
	plain[atAttributes+1] &^= codecMask
	return plain
}

// sift reads the records and notes those that stay.
func (r *Retainer) sift(
	b Batch, l Limits, n *Retained, keep func(offset int64, key []byte, hasValue bool) bool,
) (tombstone bool, largest int64, err error) {
	r.stays, largest = r.stays[:0], NoTimestamp
	it := &r.it
	it.skims = true
	it.Reset(b, l)
	defer it.Close()
	for i := uint(0); it.Next(); i++ {
		n.Read++
		if i%64 == 0 {
			r.stays = append(r.stays, 0)
		}
		rec := &it.record
		if !keep(rec.Offset, rec.Key, rec.Value != nil) {
			continue
		}
		n.Kept++
		tombstone = tombstone || rec.Value == nil
		largest = max(largest, rec.Timestamp)
		r.stays[i/64] |= 1 << (i % 64)
	}
	return tombstone, largest, it.Err()
}

// copyKept passes the count records that stay to d. Their timestamps become relative to base, which
// is the horizon or, without one, the timestamp of the first of them.
func (r *Retainer) copyKept(d *deflater, b Batch, l Limits, count int, horizon int64) (base int64, err error) {
	c := openCursor(b, l)
	defer c.close()
	base, known := horizon, horizon != NoHorizon
	raw := int64(0)
	for i := uint(0); count > 0 && d.err == nil; i++ {
		stays := r.stays[i/64]>>(i%64)&1 != 0
		if length, n := varint(c.win); !stays && n > 0 && uint(length) <= uint(len(c.win)-n) {
			c.win = c.win[n+int(length):] // the common case of the skip below
			continue
		}
		s := stepper{c: &c, left: maxVarint}
		length := s.varint()
		s.left = int64(length)
		if stays {
			attributes := s.byte()
			timestamp := b.BaseTimestamp() + s.varlong()
			if b.LogAppendTime() {
				timestamp = b.MaxTimestamp()
			}
			if !known {
				base, known = timestamp, true
			}
			var head [1 + 2*maxVarint]byte
			p := binary.AppendVarint(head[:0], 1+int64(varintSize(timestamp-base))+s.left)
			p = binary.AppendVarint(append(p, attributes), timestamp-base)
			// Timestamps that are relative to a horizon are longer, and the result must stay
			// readable.
			if raw += int64(len(p)) + s.left; raw > l.MaxRaw && c.in != nil {
				c.in.err = errRawTooLarge
				return 0, c.in.refused()
			}
			d.put(p)
			s.copyRest(d)
			count--
		} else {
			s.skip(s.left)
		}
		if s.failed {
			return 0, b.unreadable(&c, int32(i), "record longer than the batch")
		}
	}
	return base, nil
}

// rebuild appends a batch like b with the records of source that stay.
func (r *Retainer) rebuild(dst []byte, b, source Batch, l Limits, count int, horizon, largest int64) ([]byte, error) {
	at, most := len(dst), int64(math.MaxInt32)
	if b.Codec() != None {
		most = min(most, int64(len(b))+max(l.MaxHeld, maxZstdWindow))
	}
	d, err := newDeflater(encodingOf(b), append(dst, make([]byte, HeaderSize)...), at+int(most))
	if err != nil {
		return dst, fmt.Errorf("record: %s: %w", b.Codec(), err)
	}
	defer d.close()
	base, err := r.copyKept(d, source, l, count, horizon)
	if err != nil {
		return dst, err
	}
	longer, err := d.finish()
	if errors.Is(err, errOutputTooLarge) {
		return dst, refuse(codeMessageTooLarge, "%s: the remaining records take more than %d bytes after compression", b.Codec(), most)
	} else if err != nil {
		return dst, fmt.Errorf("record: %s: %w", b.Codec(), err)
	}
	dst = longer
	attributes := b.Attributes() & knownAttributes &^ attrDeleteHorizon
	if horizon != NoHorizon {
		attributes |= attrDeleteHorizon
	}
	out := Batch(dst[at:len(dst):len(dst)])
	out.putHeader(header{
		baseOffset: b.BaseOffset(), leaderEpoch: b.LeaderEpoch(), attributes: attributes, lastOffsetDelta: b.LastOffsetDelta(),
		baseTimestamp: base, maxTimestamp: largest, producerID: b.ProducerID(), producerEpoch: b.ProducerEpoch(),
		baseSequence: b.BaseSequence(), count: int32(count),
	})
	out.sum()
	return dst, nil
}

// AppendEmpty appends b without its records. The batch keeps its offsets, producer and sequence.
func AppendEmpty(dst []byte, b Batch) []byte {
	at := len(dst)
	dst = append(dst, make([]byte, HeaderSize)...)
	out := Batch(dst[at:len(dst):len(dst)])
	out.putHeader(header{
		baseOffset: b.BaseOffset(), leaderEpoch: b.LeaderEpoch(), attributes: b.Attributes() & (attrLogAppendTime | attrTransactional | attrControl),
		lastOffsetDelta: b.LastOffsetDelta(), baseTimestamp: NoTimestamp, maxTimestamp: b.MaxTimestamp(), producerID: b.ProducerID(),
		producerEpoch: b.ProducerEpoch(), baseSequence: b.BaseSequence(),
	})
	if out.MarksLoss() && !b.MarksLoss() { // a client without a producer ID may send any sequence
		binary.BigEndian.PutUint32(out[atBaseSequence:], math.MaxUint32)
	}
	out.sum()
	return dst
}
