package record

import (
	"encoding/binary"
	"io"
	"slices"

	"github.com/klauspost/compress/s2"
)

// Snappy batches have two forms. librdkafka and most other clients send one raw block: the raw
// length as uvarint, then literals and copies. Java uses the framing of its snappy-java library,
// which docs/format.md has under "Segments".
const (
	xerialMagic      = "\x82SNAPPY\x00"
	xerialHeaderSize = 16
	xerialBlock      = 64 << 10 // raw bytes in a block that Builder writes
)

func xerialFramed(p []byte) bool {
	return len(p) >= xerialHeaderSize && string(p[:len(xerialMagic)]) == xerialMagic
}

func (d *inflater) nextSnappy() []byte {
	if !d.begun {
		d.framed = xerialFramed(d.src)
		if d.framed {
			d.src = d.src[xerialHeaderSize:]
		}
	}
	block := d.src
	if d.framed {
		block, d.src, d.err = xerialChunk(d.src)
	} else {
		d.src, d.oneShot = nil, true
	}
	if d.err != nil {
		return nil
	}
	raw, body, ok := snappyLength(block)
	if !ok {
		d.err = errBadBlock
		return nil
	}
	if room := snappyRoom(body, raw); room <= keptOutput && raw <= snappyMaxRatio*len(body) {
		window := d.hold(int(room))
		if !decodeSnappy(window, body, raw) {
			d.err = errBadBlock
			return nil
		}
		return window[:raw]
	}
	// A large block takes two passes. The scan checks the length before memory is allocated for it. It
	// also refuses the repeated offsets of s2, which s2.Decode accepts although snappy has none.
	if !snappyScan(body, raw) {
		d.err = errBadBlock
		return nil
	}
	switch {
	case int64(raw) > d.limits.MaxRaw-d.raw:
		d.err = errRawTooLarge
	case int64(raw) > d.limits.MaxHeld:
		d.err = errLargeBlock
	default:
		d.err = d.reserve(int64(raw))
	}
	if raw == 0 || d.err != nil {
		return nil
	}
	p, err := s2.Decode(d.hold(raw), block)
	if err != nil {
		d.err = errBadBlock
		return nil
	}
	return p
}

// xerialChunk returns the first chunk of p and the rest. It returns io.EOF at the end.
func xerialChunk(p []byte) (block, rest []byte, err error) {
	if len(p) == 0 {
		return nil, nil, io.EOF
	}
	if len(p) < 4 {
		return nil, nil, errBadBlock
	}
	n := binary.BigEndian.Uint32(p)
	if uint64(n) > uint64(len(p)-4) {
		return nil, nil, errBadBlock
	}
	return p[4 : 4+n], p[4+n:], nil
}

// snappyLength reads the raw length that a block declares.
func snappyLength(block []byte) (raw int, body []byte, ok bool) {
	v, n := binary.Uvarint(block)
	if n <= 0 || n > 5 || v > 1<<31-1 {
		return 0, nil, false
	}
	return int(v), block[n:], true
}

// snappyScan reads the elements of a block without decoding them. It reports whether they produce
// exactly raw bytes, and whether each copy refers to earlier output.
func snappyScan(p []byte, raw int) bool {
	made := 0
	for len(p) > 0 {
		tag := p[0]
		var length, offset, size int
		switch tag & 3 {
		case 0:
			length, size = int(tag>>2), 1
			if length >= 60 {
				size += length - 59
				if size > len(p) {
					return false
				}
				length = 0
				for i := size - 1; i > 0; i-- {
					length = length<<8 | int(p[i])
				}
			}
			length++
			if length > len(p)-size || length > raw-made {
				return false
			}
			p = p[size+length:]
			made += length
			continue
		case 1:
			if len(p) < 2 {
				return false
			}
			length = 4 + int(tag>>2&7)
			offset = int(tag>>5)<<8 | int(p[1])
			size = 2
		case 2:
			if len(p) < 3 {
				return false
			}
			length = 1 + int(tag>>2)
			offset = int(binary.LittleEndian.Uint16(p[1:]))
			size = 3
		case 3:
			if len(p) < 5 {
				return false
			}
			length = 1 + int(tag>>2)
			offset = int(binary.LittleEndian.Uint32(p[1:]))
			size = 5
		}
		if offset == 0 || offset > made || length > raw-made {
			return false
		}
		p = p[size:]
		made += length
	}
	return made == raw
}

// snappyCheap reports whether the records decompress to at most limit bytes, according to the
// declared lengths.
func snappyCheap(p []byte, limit int) bool {
	if !xerialFramed(p) {
		raw, _, ok := snappyLength(p)
		return !ok || raw <= limit // a block with an invalid length is refused at once
	}
	p = p[xerialHeaderSize:]
	total := 0
	for range maxCheapBlocks {
		block, rest, err := xerialChunk(p)
		if err != nil {
			return true
		}
		raw, _, ok := snappyLength(block)
		if !ok {
			return true
		}
		if total += raw; total > limit {
			return false
		}
		p = rest
	}
	return false
}

// appendSnappy appends p in the framing of snappy-java, which every client can read.
func appendSnappy(dst, p []byte) []byte {
	dst = appendSnappyHeader(dst)
	for len(p) > 0 {
		n := min(len(p), xerialBlock)
		dst, p = appendSnappyBlock(dst, p[:n]), p[n:]
	}
	return dst
}

func appendSnappyHeader(dst []byte) []byte {
	dst = append(dst, xerialMagic...)
	return append(dst, 0, 0, 0, 1, 0, 0, 0, 1)
}

func appendSnappyBlock(dst, p []byte) []byte {
	at := len(dst)
	dst = slices.Grow(dst, 4+s2.MaxEncodedLen(len(p)))
	block := s2.EncodeSnappy(dst[at+4:cap(dst)], p)
	binary.BigEndian.PutUint32(dst[at:at+4], uint32(len(block)))
	return dst[:at+4+len(block)]
}
