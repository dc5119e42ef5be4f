package record

import (
	"encoding/binary"
	"io"
	"math/bits"
	"slices"

	"github.com/pierrec/lz4/v4"
)

// Records compressed with LZ4 are a frame of little-endian fields:
//
//	magic 0x184D2204 | FLG | BD | content size uint64, if FLG bit 3 | HC |
//	{ length uint32, bit 31: stored | block | xxh32 of the block, if FLG bit 4 } ... |
//	0 uint32 | xxh32 of the content, if FLG bit 2
//
// HC is the second byte of the xxh32 of the fields from FLG to the content size. The other bits of
// FLG are: 6-7 version 1, 5 independent blocks, 0-1 zero (bit 0 would be a dictionary). Bits 4-6 of
// BD give the largest raw size of a block: 4, 5, 6 and 7 mean 64 KiB, 256 KiB, 1 MiB and 4 MiB. As
// in Kafka, blocks must be independent and their checksums are checked. The checksum of the content
// is not checked, because the batch has its own.
//
// A block is a series of sequences:
//
//	{ token: literal length 4 bits, match length minus 4 in 4 bits |
//	  more literal length | literals | offset uint16 | more match length } ...
//
// A length of 15 in the token continues in bytes until one of them is not 255. The last sequence
// ends after its literals, and the match length in its token is ignored.
const (
	lz4Magic    = 0x184D2204
	lz4Block    = 64 << 10 // raw bytes in a block that Builder writes
	lz4History  = 64 << 10 // the largest distance of a match
	lz4Stored   = 1 << 31  // bit of a block's length
	lz4MaxRatio = 255      // the most raw bytes that one byte of a length can add
)

// lz4Frame is the state of the reader of a frame.
type lz4Frame struct {
	maxBlock   int
	blockSum   bool
	contentSum bool

	// stepping means that a block is decoded in steps. The fields below belong to it.
	stepping      bool
	block         []byte // the rest of the block
	made          int    // raw bytes of the block so far
	token         byte   // the token of the current sequence
	literals      int    // literals that are not copied yet
	match, offset int    // the match that is not copied yet
	inLiterals    bool
}

// open reads the header of the frame and returns the bytes behind it. anySum allows a wrong
// checksum of the header.
func (f *lz4Frame) open(p []byte, anySum bool) (rest []byte, ok bool) {
	if len(p) < 7 || binary.LittleEndian.Uint32(p) != lz4Magic {
		return nil, false
	}
	flags, bd := p[4], p[5]
	if flags>>6 != 1 || flags&0x20 == 0 || flags&0x03 != 0 || bd&0x8f != 0 || bd>>4 < 4 {
		return nil, false
	}
	end := 6
	if flags&0x08 != 0 {
		end += 8
	}
	if len(p) <= end || (!anySum && byte(xxh32(p[4:end])>>8) != p[end]) {
		return nil, false
	}
	*f = lz4Frame{maxBlock: 1 << (8 + 2*(bd>>4)), blockSum: flags&0x10 != 0, contentSum: flags&0x04 != 0}
	return p[end+1:], true
}

// next returns the next block of p and the rest. A nil block is the end of the frame.
func (f *lz4Frame) next(p []byte) (block, rest []byte, stored, ok bool) {
	if len(p) < 4 {
		return nil, nil, false, false
	}
	n := binary.LittleEndian.Uint32(p)
	p = p[4:]
	if n == 0 {
		if f.contentSum {
			if len(p) < 4 {
				return nil, nil, false, false
			}
			p = p[4:]
		}
		return nil, p, false, true
	}
	stored = n&lz4Stored != 0
	size := int(n &^ lz4Stored)
	if size == 0 || size > f.maxBlock || size > len(p) {
		return nil, nil, false, false
	}
	block, p = p[:size:size], p[size:]
	if f.blockSum {
		if len(p) < 4 || binary.LittleEndian.Uint32(p) != xxh32(block) {
			return nil, nil, false, false
		}
		p = p[4:]
	}
	return block, p, stored, true
}

func (d *inflater) nextLZ4() []byte {
	f := &d.lz4
	if !d.begun {
		var ok bool
		if d.src, ok = f.open(d.src, d.anySum); !ok {
			d.err = errBadBlock
			return nil
		}
	}
	if f.stepping {
		return d.stepLZ4()
	}
	block, rest, stored, ok := f.next(d.src)
	if !ok {
		d.err = errBadBlock
		return nil
	}
	d.src = rest
	switch {
	case block == nil:
		d.err = io.EOF
		if len(rest) != 0 {
			d.err = errBadBlock
		}
		return nil
	case stored:
		return block
	}
	// Most blocks fit into the window and are decoded at once, by assembly code. Others are decoded
	// in steps.
	limit := min(f.maxBlock, windowSize)
	if len(block) <= windowSize+windowSize/128 {
		if n, err := lz4.UncompressBlock(block, d.buf[:limit]); err == nil {
			return d.buf[:n]
		}
	}
	if f.maxBlock <= windowSize {
		d.err = errBadBlock
		return nil
	}
	f.stepping = true
	f.block = block
	f.made = 0
	f.literals = 0
	f.match = 0
	f.inLiterals = false
	return d.stepLZ4()
}

// lz4OnlyBlock returns the block of a valid frame that has one compressed block of at most limit
// bytes. For other frames it returns nil.
func lz4OnlyBlock(p []byte, limit int) []byte {
	var f lz4Frame
	p, ok := f.open(p, false)
	if !ok || len(p) > limit {
		return nil
	}
	block, p, stored, ok := f.next(p)
	if !ok || stored {
		return nil
	}
	if second, rest, _, ok := f.next(p); !ok || second != nil || len(rest) != 0 {
		return nil
	}
	return block
}

// onlyLZ4 decodes the result of lz4OnlyBlock as the last window. It returns nil if the block is
// damaged, or has more than limit raw bytes. limit is at most the smallest size of a block.
func (d *inflater) onlyLZ4(block []byte, limit int64) []byte {
	n, err := lz4.UncompressBlock(block, d.buf[:min(limit, d.limits.MaxRaw)])
	if err != nil {
		return nil
	}
	d.oneShot = true
	return d.buf[:n]
}

// stepLZ4 decodes the next part of a block into the window. In front of it the window keeps as much
// earlier output as matches can reach.
func (d *inflater) stepLZ4() []byte {
	f := &d.lz4
	out, history := d.buf, 0
	if f.made > 0 {
		// Each step but the last fills the window to its end, so the earlier output is there.
		history = lz4History
		copy(out, out[windowSize-lz4History:])
	}
	src, n := f.block, history
	for n < len(out) {
		switch {
		case f.literals > 0:
			m := copy(out[n:], src[:f.literals])
			n = n + m
			src = src[m:]
			f.literals = f.literals - m
		case f.match > 0:
			m, from := min(f.match, len(out)-n), n-f.offset
			for done := 0; done < m; { // a match may overlap its own output
				done += copy(out[n+done:n+m], out[from:n+done])
			}
			n, f.match = n+m, f.match-m
		case len(src) == 0:
			f.stepping = !f.inLiterals // a block ends after literals
			if f.stepping {
				d.err = errBadBlock
				return nil
			}
			f.block = nil
			if f.made += n - history; f.made > f.maxBlock {
				d.err = errBadBlock
			}
			return out[history:n]
		case f.inLiterals:
			var ok bool
			if src, f.offset, f.match, ok = lz4Match(src, f.token); !ok || f.offset > n {
				d.err = errBadBlock
				return nil
			}
			f.inLiterals = false
		default:
			var ok bool
			f.token = src[0]
			if src, f.literals, ok = lz4Length(src[1:], f.token>>4); !ok || f.literals > len(src) {
				d.err = errBadBlock
				return nil
			}
			f.inLiterals = true
		}
	}
	f.block = src
	if f.made += n - history; f.made > f.maxBlock {
		d.err = errBadBlock
		return nil
	}
	return out[history:n]
}

// lz4Length reads the rest of a length that begins with four bits of a token.
func lz4Length(p []byte, nibble byte) (rest []byte, length int, ok bool) {
	length = int(nibble)
	if nibble < 15 {
		return p, length, true
	}
	for i, c := range p {
		// A length cannot overflow, because it grows by 255 for each byte that is there.
		length += int(c)
		if c != 255 {
			return p[i+1:], length, true
		}
	}
	return nil, 0, false
}

// lz4Match reads the part of a sequence behind the literals.
func lz4Match(p []byte, token byte) (rest []byte, offset, match int, ok bool) {
	if len(p) < 2 {
		return nil, 0, 0, false
	}
	offset = int(binary.LittleEndian.Uint16(p))
	rest, match, ok = lz4Length(p[2:], token&15)
	return rest, offset, match + 4, ok && offset > 0
}

// lz4RawLength returns the raw length of a block. It stops counting above limit.
func lz4RawLength(p []byte, limit int) int {
	raw := 0
	for len(p) > 0 && raw <= limit {
		token := p[0]
		rest, literals, ok := lz4Length(p[1:], token>>4)
		if !ok || literals >= len(rest) {
			return raw + literals
		}
		raw += literals
		var match int
		if p, _, match, ok = lz4Match(rest[literals:], token); !ok {
			return raw // a damaged block is refused after this many bytes
		}
		raw += match
	}
	return raw
}

// lz4Cheap reports whether the records decompress to at most limit bytes.
func lz4Cheap(p []byte, limit int) bool {
	var f lz4Frame
	p, ok := f.open(p, false)
	if !ok {
		return true // refused at once
	}
	f.blockSum = f.blockSum && len(p) <= limit
	total := 0
	for range maxCheapBlocks {
		block, rest, stored, ok := f.next(p)
		if !ok || block == nil {
			return true
		}
		switch {
		case stored:
			total += len(block)
		case total+min(f.maxBlock, lz4MaxRatio*len(block)) <= limit:
			total += min(f.maxBlock, lz4MaxRatio*len(block))
		case len(block) > limit:
			return false
		default:
			total += lz4RawLength(block, limit-total)
		}
		if total > limit {
			return false
		}
		p = rest
	}
	return false
}

// appendLZ4 appends p as one frame of independent blocks of 64 KiB without checksums, like the Java
// client.
func appendLZ4(dst, p []byte, c *lz4.Compressor) []byte {
	dst = appendLZ4Header(dst, lz4Block)
	for len(p) > 0 {
		n := min(len(p), lz4Block)
		dst, p = appendLZ4Block(dst, p[:n], c.CompressBlock), p[n:]
	}
	return appendLZ4End(dst)
}

// appendLZ4Header begins a frame. maxBlock is one of the four block sizes of the format.
func appendLZ4Header(dst []byte, maxBlock int) []byte {
	at := len(dst)
	dst = binary.LittleEndian.AppendUint32(dst, lz4Magic)
	dst = append(dst, 0x60, byte(bits.TrailingZeros(uint(maxBlock))-8)/2<<4)
	return append(dst, byte(xxh32(dst[at+4:])>>8))
}

// appendLZ4Block appends one block. If compression does not make it shorter, the block is stored as
// it is.
func appendLZ4Block(dst, p []byte, compress func(src, dst []byte) (int, error)) []byte {
	at := len(dst)
	dst = slices.Grow(dst, 4+lz4.CompressBlockBound(len(p)))
	size, err := compress(p, dst[at+4:cap(dst)])
	length := uint32(size)
	if err != nil || size == 0 || size >= len(p) {
		size, length = copy(dst[at+4:cap(dst)], p), uint32(len(p))|lz4Stored
	}
	binary.LittleEndian.PutUint32(dst[at:at+4], length)
	return dst[:at+4+size]
}

func appendLZ4End(dst []byte) []byte { return append(dst, 0, 0, 0, 0) }
