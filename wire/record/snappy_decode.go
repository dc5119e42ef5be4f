package record

import (
	"encoding/binary"
	"math"
)

// snappyElement describes the element that a tag begins, so that a literal and a copy take the same
// instructions. Text alternates between them at random, and a branch on the kind would be
// mispredicted for most elements.
type snappyElement struct {
	size, length uint8 // bytes of the element, and of its output
	// The offset of a copy is offsetHigh plus the two bytes after the tag, masked with offsetMask.
	offsetHigh, offsetMask uint16
	literalMask            int32 // all ones for a literal, else 0
	// leastOffset is the smallest offset for which copies of 16 bytes give the right output. No
	// offset reaches that of the rare elements, whose length or offset has further bytes.
	leastOffset int32
}

var snappyElements = func() (table [256]snappyElement) {
	for tag := range table {
		e := snappyElement{length: 1 + uint8(tag>>2), leastOffset: math.MaxInt32}
		switch {
		case tag&3 == 0 && e.length <= 60:
			e = snappyElement{size: 1 + e.length, length: e.length, literalMask: -1}
		case tag&3 == 1:
			e = snappyElement{size: 2, length: 4 + uint8(tag>>2&7), offsetHigh: uint16(tag >> 5 << 8), offsetMask: 0xff}
			e.leastOffset = int32(e.length)
		case tag&3 == 2:
			e = snappyElement{size: 3, length: e.length, offsetMask: 0xffff, leastOffset: int32(min(e.length, 16))}
		}
		table[tag] = e
	}
	return table
}()

// snappyStep is the number of bytes that decodeSnappy copies for each usual element, whatever its
// length is.
const snappyStep = 64

// snappyMaxRatio is above the most raw bytes that one byte of a block can give.
const snappyMaxRatio = 22

// snappyRoom returns the size of the buffer that decodeSnappy needs.
func snappyRoom(body []byte, raw int) int64 { return int64(raw) + int64(len(body)) + 2*snappyStep }

// decodeSnappy decodes the elements of a block to the start of window, which has snappyRoom bytes.
// It reports whether they are valid and produce exactly raw bytes, as snappyScan does. The elements
// are first copied behind the output, so that literals and copies have their source in one slice.
func decodeSnappy(window, body []byte, raw int) bool {
	in, out := raw+snappyStep, 0
	end := in + copy(window[in:], body)
	for in < end && out < raw {
		e := &snappyElements[window[in]]
		offset := int(e.offsetHigh | binary.LittleEndian.Uint16(window[in+1:in+3])&e.offsetMask)
		if offset < int(e.leastOffset) || offset > out {
			size, length, offset, ok := snappyNext(window[in:end])
			if !ok || offset > out || length > raw-out {
				return false
			}
			in += size
			if offset == 0 {
				out += copy(window[out:], window[in-length:in])
				continue
			}
			for from, next := out-offset, out+length; out < next; {
				out += copy(window[out:next], window[from:out])
			}
			continue
		}
		from := out - offset
		from ^= (from ^ (in + 1)) & int(e.literalMask)
		to, source := (*[snappyStep]byte)(window[out:out+snappyStep]), (*[snappyStep]byte)(window[from:from+snappyStep])
		*(*[16]byte)(to[0:]) = *(*[16]byte)(source[0:])
		*(*[16]byte)(to[16:]) = *(*[16]byte)(source[16:])
		*(*[16]byte)(to[32:]) = *(*[16]byte)(source[32:])
		*(*[16]byte)(to[48:]) = *(*[16]byte)(source[48:])
		in += int(e.size)
		out += int(e.length)
	}
	return in == end && out == raw
}

// snappyNext reads the first element of p, which is not empty. size includes the bytes of a literal,
// whose offset is 0. ok is false if the element is incomplete, or a copy has the offset 0.
func snappyNext(p []byte) (size, length, offset int, ok bool) {
	tag := p[0]
	length = 1 + int(tag>>2)
	following := [4]int{max(0, length-60), 1, 2, 4}[tag&3]
	if size = 1 + following; size > len(p) {
		return 0, 0, 0, false
	}
	var number int64
	for i := following; i > 0; i-- {
		number = number<<8 | int64(p[i])
	}
	switch {
	case number >= math.MaxInt32:
		return 0, 0, 0, false
	case tag&3 == 0:
		if following > 0 {
			length = 1 + int(number)
		}
		return size + length, length, 0, length <= len(p)-size
	case tag&3 == 1:
		length, number = 4+int(tag>>2&7), int64(tag>>5)<<8|number
	}
	return size, length, int(number), number > 0
}
