package record

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"math"
)

// LegacyBatch is a whole entry of a message set in format 0, or in format 1, which added
// timestamps. Kafka wrote these formats before 0.11, and still serves them from old logs.
//
// docs/format.md has the layout under "Message formats 0 and 1".
//
// Without a codec, an entry is one record. With a codec, its value is a compressed message set, and
// its offset is that of the last record. The inner offsets are absolute in format 0. In format 1
// they are relative to an unknown base, so the first offset is known only after all records are
// read.
//
// Like Batch it is a view. Call the methods only on the result of NextLegacy.
type LegacyBatch []byte

const (
	atLegacyCRC        = 12
	atLegacyAttributes = 17
	atLegacyTimestamp  = 18

	// LegacyHeaderSize is the number of bytes that LegacyHeader reads. No entry is shorter.
	LegacyHeaderSize = 26

	minLegacy0 = 26 // size of a message with a null key and a null value
	minLegacy1 = 34
)

// NextLegacy returns the first entry of a message set and the rest. It checks the size and the
// format, but not the checksum or the content. Its errors are those of Next.
func NextLegacy(p []byte) (b LegacyBatch, rest []byte, err error) {
	if len(p) == 0 {
		return nil, p, io.EOF
	}
	if len(p) <= atMagic {
		return nil, p, io.ErrUnexpectedEOF
	}
	size, ok := legacySize(p)
	if !ok {
		return nil, p, ErrBatch
	}
	if size > len(p) {
		return nil, p, io.ErrUnexpectedEOF
	}
	return LegacyBatch(p[:size:size]), p[size:], nil
}

// legacySize returns the length of the entry at the start of p. It returns false if no entry can
// begin there.
func legacySize(p []byte) (int, bool) {
	length := int32(binary.BigEndian.Uint32(p[atLength:]))
	least := int32(minLegacy0)
	if p[atMagic] == 1 {
		least = minLegacy1
	}
	if p[atMagic] > 1 || length < least-lengthOverhead || length > math.MaxInt32-lengthOverhead {
		return 0, false
	}
	return int(length) + lengthOverhead, true
}

// Magic returns the format: 0 or 1.
func (b LegacyBatch) Magic() int8 { return int8(b[atMagic]) }

// CRC returns the stored checksum.
func (b LegacyBatch) CRC() uint32 { return binary.BigEndian.Uint32(b[atLegacyCRC:]) }

// CheckSum checks the checksum. The error is a *CheckError.
func (b LegacyBatch) CheckSum() error {
	if sum := crc32.ChecksumIEEE(b[atMagic:]); sum != b.CRC() {
		return refuse(codeCorruptMessage, "checksum is %08x, the entry of format %d says %08x", sum, b.Magic(), b.CRC())
	}
	return nil
}

// Codec returns the compression of the records.
func (b LegacyBatch) Codec() Codec { return Codec(b[atLegacyAttributes] & codecMask) }

// LogAppendTime reports whether the broker has set the timestamps. Then MaxTimestamp is the time of
// every record.
func (b LegacyBatch) LogAppendTime() bool {
	return b.Magic() == 1 && b[atLegacyAttributes]&attrLogAppendTime != 0
}

// LastOffset returns the offset of the last record.
func (b LegacyBatch) LastOffset() int64 { return int64(binary.BigEndian.Uint64(b[atBaseOffset:])) }

// NextOffset returns the offset after the last one.
func (b LegacyBatch) NextOffset() int64 { return b.LastOffset() + 1 }

// MaxTimestamp returns the largest timestamp of the records, or the time when the broker appended
// them. In format 0 it is NoTimestamp.
func (b LegacyBatch) MaxTimestamp() int64 {
	if b.Magic() == 0 {
		return NoTimestamp
	}
	return int64(binary.BigEndian.Uint64(b[atLegacyTimestamp:]))
}

// LegacyHeader describes the entry at the start of p with a header of format 2, which it writes to
// h. So a reader of a log can treat entries of all formats alike. Magic, Size, LastOffset and
// MaxTimestamp of the header are right. There is no producer and no leader epoch. The header counts
// only the last record. ok is false if no entry begins there. p must have at least LegacyHeaderSize
// bytes.
func LegacyHeader(p []byte, h *[HeaderSize]byte) (entry Batch, ok bool) {
	size, ok := legacySize(p)
	if !ok {
		return nil, false
	}
	b := LegacyBatch(p)
	attributes := int16(b[atLegacyAttributes] & codecMask)
	if b.LogAppendTime() {
		attributes |= attrLogAppendTime
	}
	out := Batch(h[:])
	out.putHeader(header{
		baseOffset: b.LastOffset(), leaderEpoch: NoLeaderEpoch, attributes: attributes, baseTimestamp: b.MaxTimestamp(), maxTimestamp: b.MaxTimestamp(),
		producerID: NoProducerID, producerEpoch: NoProducerEpoch, baseSequence: NoSequence, count: 1,
	})
	binary.BigEndian.PutUint32(out[atLength:], uint32(size-lengthOverhead))
	out[atMagic] = byte(b.Magic())
	binary.BigEndian.PutUint32(out[atCRC:], b.CRC())
	return out, true
}

// Header returns the header of LegacyHeader with the right base offset, if the records can be read.
func (b LegacyBatch) Header(l Limits) Batch {
	h, _ := LegacyHeader(b, new([HeaderSize]byte))
	if base, err := b.BaseOffset(l); err == nil && base <= b.LastOffset() && b.LastOffset()-base <= math.MaxInt32 {
		h.Stamp(base, NoLeaderEpoch)
		binary.BigEndian.PutUint32(h[atLastOffsetDelta:], uint32(b.LastOffset()-base))
	}
	return h
}

// BaseOffset returns the offset of the first record. It may have to decompress the entry.
func (b LegacyBatch) BaseOffset(l Limits) (int64, error) {
	base := b.LastOffset()
	err := b.Iterate(l, func(r Record) error {
		base = r.Offset
		return errStop
	})
	if errors.Is(err, errStop) {
		err = nil
	}
	return base, err
}

var errStop = errors.New("stop")

// Iterate calls f for each record until f returns an error, and returns that error. The bytes of
// the record are valid only during the call. One window of the decompressed records and the current
// record are in memory. All other errors are a *CheckError.
func (b LegacyBatch) Iterate(l Limits, f func(Record) error) error {
	if b.Codec() == None {
		key, value, ok := b.content()
		if !ok {
			return refuse(codeInvalidRecord, "entry at offset %d is shorter than its key and value", b.LastOffset())
		}
		return f(Record{Offset: b.LastOffset(), Timestamp: b.MaxTimestamp(), Key: key, Value: value})
	}
	// In format 1 the last relative offset stands for the offset of the entry, so all records must
	// be read before the first offset is known. Entries of old librdkafka versions have offset 0.
	// In these the inner offsets are absolute.
	shift := int64(0)
	if b.Magic() == 1 && b.LastOffset() != 0 {
		var last int64
		if err := b.Inner(l, func(inner LegacyBatch) error { last = inner.LastOffset(); return nil }); err != nil {
			return err
		}
		if shift = b.LastOffset() - last; last < 0 || shift < 0 {
			return refuse(codeInvalidRecord, "entry at offset %d ends with the relative offset %d", b.LastOffset(), last)
		}
	}
	return b.Inner(l, func(inner LegacyBatch) error {
		key, value, ok := inner.content()
		if !ok || inner.Codec() != None {
			return refuse(codeInvalidRecord, "record in the entry at offset %d is compressed again or shorter than its key and value", b.LastOffset())
		}
		r := Record{Offset: shift + inner.LastOffset(), Timestamp: inner.MaxTimestamp(), Key: key, Value: value}
		if b.LogAppendTime() && inner.Magic() == 1 {
			r.Timestamp = b.MaxTimestamp()
		}
		return f(r)
	})
}

// content returns the key and the value. Like Kafka it treats every negative length as null.
func (b LegacyBatch) content() (key, value []byte, ok bool) {
	p := b[atLegacyTimestamp:]
	if b.Magic() == 1 {
		p = p[8:]
	}
	if key, p, ok = legacyNullable(p); ok {
		value, _, ok = legacyNullable(p)
	}
	return key, value, ok
}

func legacyNullable(p []byte) (b, rest []byte, ok bool) {
	if len(p) < 4 {
		return nil, p, false
	}
	length := int32(binary.BigEndian.Uint32(p))
	p = p[4:]
	if length < 0 {
		return nil, p, true
	}
	if int(length) > len(p) {
		return nil, p, false
	}
	return p[:length:length], p[length:], true
}

// Inner calls f for each entry of the message set that is compressed in b. The entry has its stored
// offset, which may be relative: see Iterate. It is valid only during the call.
func (b LegacyBatch) Inner(l Limits, f func(inner LegacyBatch) error) error {
	_, value, ok := b.content()
	if !ok || value == nil || b.Codec() > LZ4 {
		return refuse(codeInvalidRecord, "entry at offset %d has no message set that is compressed with %s", b.LastOffset(), b.Codec())
	}
	// An Upgrader holds all records of an entry, and every reader must agree with it on the limit.
	d := openInflater(b.Codec(), value, Limits{MaxRaw: l.withDefaults().MaxHeld})
	defer d.close()
	d.anySum = b.Magic() == 0 // Kafka wrote a wrong checksum of the frame header in format 0
	g := gatherer{c: cursor{in: d}}
	for count := 0; ; count++ {
		inner, err := g.next()
		switch {
		case err != nil:
			return err
		case inner == nil && d.err != nil && d.err != io.EOF:
			return d.refused()
		case inner == nil && count == 0:
			return refuse(codeInvalidRecord, "entry at offset %d has no record", b.LastOffset())
		case inner == nil:
			return nil
		}
		if err := f(inner); err != nil {
			return err
		}
	}
}

// gatherer reads the entries of a message set that is decompressed window by window.
type gatherer struct {
	c     cursor
	whole []byte // an entry that continues in the next window
}

// next returns the next entry, which is valid until the next call. It returns nil at the end, and
// like Kafka also inside an incomplete entry.
func (g *gatherer) next() (LegacyBatch, error) {
	c := &g.c
	if len(c.win) == 0 && !c.refill() {
		return nil, nil
	}
	if len(c.win) > atMagic {
		size, ok := legacySize(c.win)
		if !ok {
			return nil, badEntry(c.win)
		}
		if size <= len(c.win) {
			b := LegacyBatch(c.win[:size:size])
			c.win = c.win[size:]
			return b, nil
		}
	}
	g.whole = g.whole[:0]
	if !g.fill(atMagic + 1) {
		return nil, nil
	}
	size, ok := legacySize(g.whole)
	if !ok {
		return nil, badEntry(g.whole)
	}
	if !g.fill(size) {
		return nil, nil
	}
	return LegacyBatch(g.whole), nil
}

// fill extends whole to n bytes. The buffer grows with the bytes that are there, not with the
// length that the entry declares.
func (g *gatherer) fill(n int) bool {
	c := &g.c
	for len(g.whole) < n {
		if len(c.win) == 0 && !c.refill() {
			return false
		}
		m := min(n-len(g.whole), len(c.win))
		g.whole = append(g.whole, c.win[:m]...)
		c.win = c.win[m:]
	}
	return true
}

func badEntry(p []byte) error {
	return refuse(codeInvalidRecord, "record of format %d and length %d in a compressed message set", p[atMagic], int32(binary.BigEndian.Uint32(p[atLength:])))
}

// MendLZ4 returns a copy of an lz4 frame with the right checksum of its header. Entries of format 0
// have a wrong one, which only Kafka accepts. ok is false if the bytes are no such frame.
func MendLZ4(frame []byte) (mended []byte, ok bool) {
	var f lz4Frame
	rest, ok := f.open(frame, true)
	if !ok {
		return nil, false
	}
	end := len(frame) - len(rest) - 1
	mended = bytes.Clone(frame)
	mended[end] = byte(xxh32(frame[4:end]) >> 8)
	return mended, true
}
