package topicrecords

import (
	"encoding/binary"
	"math"
)

// decoder reads fields for the generated code. It keeps its first error, and returns zeros after
// it. It has a method for each type that the definitions use.
type decoder struct {
	b   []byte // the unread bytes of the record, or of the current tagged field
	err error
}

func (d *decoder) fail() { d.b, d.err = nil, ErrShort }

// take returns the next n bytes. Their capacity keeps the caller from writing behind them.
func (d *decoder) take(n int) []byte {
	if n < 0 || n > len(d.b) {
		d.fail()
		return nil
	}
	p := d.b[:n:n]
	d.b = d.b[n:]
	return p
}

// zeros is what fixed returns after an error.
var zeros UUID

// fixed returns the next n bytes, for n up to 16.
func (d *decoder) fixed(n int) []byte {
	if p := d.take(n); p != nil {
		return p
	}
	return zeros[:]
}

func (d *decoder) bool() bool { return d.int8() != 0 }

func (d *decoder) int8() int8   { return int8(d.fixed(1)[0]) }
func (d *decoder) int16() int16 { return int16(binary.BigEndian.Uint16(d.fixed(2))) }
func (d *decoder) int32() int32 { return int32(binary.BigEndian.Uint32(d.fixed(4))) }
func (d *decoder) int64() int64 { return int64(binary.BigEndian.Uint64(d.fixed(8))) }
func (d *decoder) uuid() UUID   { return UUID(d.fixed(16)) }

func (d *decoder) uint16() uint16 { return uint16(d.int16()) }

// present reads whether a struct that may be null follows. Kafka writes 1 in front of a struct. It
// writes null as -1, or as 0 inside a tagged field.
func (d *decoder) present() bool { return d.int8() > 0 }

// uvarint reads an unsigned varint of at most 32 bits.
func (d *decoder) uvarint() int64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 || n > binary.MaxVarintLen32 || v > math.MaxUint32 {
		d.fail()
		return 0
	}
	d.b = d.b[n:]
	return int64(v)
}

// checked returns the length n if that many elements of minSize bytes can follow. null is -1.
func (d *decoder) checked(n int64, nullable bool, minSize int) int {
	if d.err != nil || n < -1 || (n == -1 && !nullable) || n > int64(len(d.b)/minSize) {
		d.fail()
		return 0
	}
	return int(n)
}

// count reads the length of an array whose elements take at least minSize bytes. null is -1.
func (d *decoder) count(flex, nullable bool, minSize int) int {
	if flex {
		return d.checked(d.uvarint()-1, nullable, minSize)
	}
	return d.checked(int64(d.int32()), nullable, minSize)
}

func (d *decoder) bytes(flex, nullable bool) []byte {
	if n := d.count(flex, nullable, 1); n >= 0 {
		return d.take(n)
	}
	return nil
}

func (d *decoder) string(flex bool) string { return d.nullString(flex, false).Value }

func (d *decoder) nullString(flex, nullable bool) NullString {
	var n int
	if flex {
		n = d.count(true, nullable, 1)
	} else {
		n = d.checked(int64(d.int16()), nullable, 1)
	}
	if n < 0 {
		return NullString{}
	}
	return NullString{Value: string(d.take(n)), Valid: true}
}

// tagCount reads the number of tagged fields at the end of a struct.
func (d *decoder) tagCount() int64 { return d.uvarint() }

// enterTag reads the number and the size of a tagged field. Until leaveTag, reads stop at its end.
func (d *decoder) enterTag() (tag int64, rest []byte) {
	tag = d.uvarint()
	field := d.take(d.checked(d.uvarint(), false, 1))
	rest, d.b = d.b, field
	return tag, rest
}

// leaveTag continues behind a tagged field, also if some of its bytes are unread.
func (d *decoder) leaveTag(rest []byte) {
	if d.err == nil {
		d.b = rest
	}
}

func (d *decoder) skipTag(rest []byte) { d.leaveTag(rest) }

func (d *decoder) skipTags() {
	for n := d.tagCount(); n > 0 && d.err == nil; n-- {
		_, rest := d.enterTag()
		d.skipTag(rest)
	}
}

// empty returns s without elements. The result is not nil, which would mean null.
func empty[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s[:0]
}

// extend makes s one element longer. It ignores the announced count, which may be wrong.
func extend[T any](_ *decoder, s []T, _ int) []T {
	var zero T
	return append(s, zero)
}
