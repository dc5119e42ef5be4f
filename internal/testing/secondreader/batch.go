package secondreader

import (
	"errors"
	"fmt"
	"hash/crc32"
	"math"
)

// Batch is a well-formed batch, or a well-formed entry of message format 0 or 1.
type Batch []byte

// Masks of the attributes.
const (
	codecMask     = 0x07
	logAppendTime = 0x08
	transactional = 0x10
	control       = 0x20
)

// WellFormed returns the batch at the start of b, in a segment with that base offset, or nil.
func WellFormed(b []byte, segmentBase int64) Batch {
	if len(b) < 17 || b[16] > 2 {
		return nil
	}
	length := i32(b, 8)
	if length < [...]int64{14, 22, 49}[b[16]] || length > int64(len(b)-12) {
		return nil
	}
	batch := Batch(b[: 12+length : 12+length])
	if batch.Base() < segmentBase || batch.End() <= batch.Base() {
		return nil
	}
	return batch
}

// Split returns the well-formed batches at the start of b, and the bytes behind them.
func Split(b []byte, segmentBase int64) (batches []Batch, rest []byte) {
	for {
		batch := WellFormed(b, segmentBase)
		if batch == nil {
			return batches, b
		}
		batches, b = append(batches, batch), b[len(batch):]
	}
}

// Magic returns the message format.
func (b Batch) Magic() byte { return b[16] }

// Base returns the base offset. In formats 0 and 1 it returns the offset of the last record.
func (b Batch) Base() int64 { return i64(b, 0) }

// End returns one more than the last offset.
func (b Batch) End() int64 {
	if b.Magic() < 2 {
		return b.Base() + 1
	}
	return b.Base() + i32(b, 23) + 1
}

// LeaderEpoch returns the leader epoch, which is -1 in formats 0 and 1.
func (b Batch) LeaderEpoch() int32 {
	if b.Magic() < 2 {
		return -1
	}
	return int32(i32(b, 12))
}

// ProducerID returns the id of the producer, which is -1 in formats 0 and 1.
func (b Batch) ProducerID() int64 {
	if b.Magic() < 2 {
		return -1
	}
	return i64(b, 43)
}

// ChecksumIsRight compares the checksum with the content.
func (b Batch) ChecksumIsRight() bool {
	if b.Magic() < 2 {
		return u32(b, 12) == crc32.ChecksumIEEE(b[16:])
	}
	return u32(b, 17) == crc32c(b[21:])
}

func (b Batch) attributes() uint16 {
	if b.Magic() < 2 {
		return uint16(b[17]) & (codecMask | logAppendTime)
	}
	return u16(b, 21)
}

// Marker reports whether the batch ends a transaction, and whether it commits it.
func (b Batch) Marker() (isMarker, commits bool) {
	if b.attributes()&control == 0 {
		return false, false
	}
	records, err := b.Records()
	if err != nil || len(records) != 1 || len(records[0].Key) < 4 || len(records[0].Value) < 6 {
		return false, false
	}
	version, kind := u16(records[0].Key, 0), u16(records[0].Key, 2)
	return version == 0 && kind <= 1, kind == 1
}

// Record is a record as a client sees it. A nil key or value is null.
type Record struct {
	Offset, Timestamp int64
	Key, Value        []byte
	Headers           []Header
}

// Header is a header of a record.
type Header struct{ Key, Value []byte }

// Records returns the records of the batch. It does not check the checksum.
func (b Batch) Records() ([]Record, error) {
	if b.Magic() < 2 {
		return b.legacyRecords()
	}
	plain, err := decompress(b.attributes()&codecMask, b[61:])
	if err != nil {
		return nil, err
	}
	var records []Record
	for all := (cursor{rest: plain}); len(all.rest) > 0; {
		c := cursor{rest: all.take(all.varint(32))}
		c.take(1)
		r := Record{Timestamp: i64(b, 27) + c.varint(64), Offset: b.Base() + c.varint(32)}
		r.Key, r.Value = c.nullable(c.varint(32)), c.nullable(c.varint(32))
		headers := c.varint(32)
		for ; headers > 0 && !c.failed; headers-- {
			r.Headers = append(r.Headers, Header{c.take(c.varint(32)), c.nullable(c.varint(32))})
		}
		if all.failed || c.failed || headers < 0 || len(c.rest) > 0 {
			return nil, fmt.Errorf("record %d is malformed", len(records))
		}
		if b.attributes()&logAppendTime != 0 {
			r.Timestamp = i64(b, 35)
		}
		records = append(records, r)
	}
	if count := i32(b, 57); count != int64(len(records)) {
		return nil, fmt.Errorf("count is %d, but there are %d records", count, len(records))
	}
	return records, nil
}

// legacyRecord returns the fields of an entry of format 0 or 1.
func (b Batch) legacyRecord() (Record, error) {
	r, c := Record{Offset: b.Base(), Timestamp: -1}, cursor{rest: b[18:]}
	if b.Magic() == 1 {
		r.Timestamp = i64(c.take(8), 0)
	}
	r.Key, r.Value = c.nullable(max(c.int32(), -1)), c.nullable(max(c.int32(), -1))
	if c.failed {
		return r, errors.New("key and value do not fit into the entry")
	}
	return r, nil
}

func (b Batch) legacyRecords() ([]Record, error) {
	outer, err := b.legacyRecord()
	if err != nil || b.attributes()&codecMask == 0 {
		return []Record{outer}, err
	}
	if b.attributes()&codecMask > 3 || outer.Value == nil {
		return nil, errors.New("the entry has an unknown codec or no value")
	}
	plain, err := decompress(b.attributes()&codecMask, outer.Value)
	if err != nil {
		return nil, err
	}
	var entries []Batch
	for len(plain) > 16 {
		length := i32(plain, 8)
		if plain[16] > 1 || length < 14+8*int64(plain[16]) || length > math.MaxInt32-12 {
			return nil, errors.New("the value is not a series of entries")
		}
		if length > int64(len(plain)-12) {
			break
		}
		entries, plain = append(entries, plain[:12+length]), plain[12+length:]
	}
	if len(entries) == 0 {
		return nil, errors.New("the value has no entry")
	}
	last, shifts := entries[len(entries)-1].Base(), b.Magic() == 1 && outer.Offset != 0
	if shifts && (last < 0 || outer.Offset-last < 0) {
		return nil, errors.New("the last inner offset is out of range")
	}
	var records []Record
	for _, entry := range entries {
		if entry.attributes()&codecMask != 0 {
			return nil, errors.New("an inner entry has a codec")
		}
		r, err := entry.legacyRecord()
		if err != nil {
			return nil, err
		}
		if shifts {
			r.Offset += outer.Offset - last
		}
		if b.Magic() == 1 && entry.Magic() == 1 && b.attributes()&logAppendTime != 0 {
			r.Timestamp = outer.Timestamp
		}
		records = append(records, r)
	}
	return records, nil
}

// cursor reads fields one after the other. After a failure, its results mean nothing.
type cursor struct {
	rest   []byte
	failed bool
}

func (c *cursor) take(n int64) []byte {
	if n < 0 || n > int64(len(c.rest)) {
		c.failed = true
		return nil
	}
	taken := c.rest[:n:n]
	c.rest = c.rest[n:]
	return taken
}

func (c *cursor) nullable(n int64) []byte {
	if n == -1 {
		return nil
	}
	return c.take(n)
}

func (c *cursor) int32() int64 {
	if b := c.take(4); b != nil {
		return i32(b, 0)
	}
	return 0
}

// varint reads a signed number of 32 or 64 bits.
func (c *cursor) varint(bits int) int64 {
	var n uint64
	for shift := 0; shift < bits && len(c.rest) > 0; shift += 7 {
		b := c.take(1)[0]
		if (b&0x7f)>>(bits-shift) != 0 {
			break
		}
		n |= uint64(b&0x7f) << shift
		if b < 0x80 {
			return int64(n>>1) ^ -int64(n&1)
		}
	}
	c.failed = true
	return 0
}
