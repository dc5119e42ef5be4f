package record

import (
	"bytes"
	"encoding/binary"
	"io"
	"math"
	"math/bits"
	"slices"

	"github.com/klauspost/compress/zstd"
)

// Records compressed with zstd are frames, whose content is decoded by the package of klauspost.
// This file reads only the frame itself, which is little-endian:
//
//	magic 0xFD2FB528 | descriptor | window, dictionary, content size, as the descriptor says |
//	{ bit 0: last, bits 1-2: kind, 21 bits length | block of at most 128 KiB raw } ... |
//	xxh64 of the content, if the descriptor says so

// maxZstdWindow is the largest window that a pooled decoder keeps for matches. The format
// recommends that decoders support 8 MiB. Only encoders at their highest levels declare more.
const maxZstdWindow = 8 << 20

// zstdCheap reports whether the records are one frame with one block that decompresses to at most
// limit bytes. If the frame does not declare its size, 128 KiB are allowed: encoders of streams,
// such as that of the Java client, declare none. The decoder enforces the declared size.
func zstdCheap(p []byte, limit int) bool {
	var h zstd.Header
	if h.Decode(p) != nil {
		return true // refused at once
	}
	size := h.HeaderSize + zstdBlockHeader + h.FirstBlock.CompressedSize
	if h.HasCheckSum {
		size += zstdChecksum
	}
	return h.FirstBlock.OK && h.FirstBlock.Last && size >= len(p) && h.WindowSize <= maxZstdWindow && (!h.HasFCS || h.FrameContentSize <= uint64(limit))
}

const (
	zstdBlockHeader   = 3
	zstdChecksum      = 4
	zstdMaxBlock      = 128 << 10 // raw bytes
	zstdSingleSegment = 1 << 5    // bit of the descriptor: the window is the content size
	zstdLargestWindow = 1 << 31   // no configuration of libzstd decodes a larger one

	zstdRLE        = 1 // kinds of blocks
	zstdCompressed = 2
)

// zstdFrame is a frame whose block headers have been read.
type zstdFrame struct {
	bytes   []byte
	window  int64 // as declared
	mostRaw int64 // the content has at most this many bytes
}

// cutZstdFrame returns the first frame of p and the rest. A skippable frame has no bytes.
func cutZstdFrame(p []byte) (f zstdFrame, rest []byte, err error) {
	var h zstd.Header
	if err := h.Decode(p); err != nil {
		return f, nil, err
	}
	if h.WindowSize > zstdLargestWindow {
		return f, nil, zstd.ErrWindowSizeExceeded
	}
	maxBlock := int64(zstdMaxBlock)
	if !h.SingleSegment {
		f.window = int64(h.WindowSize)
		maxBlock = min(maxBlock, f.window)
	}
	end := int64(h.HeaderSize) + int64(h.SkippableSize)
	for last := h.Skippable; !last; {
		if end+zstdBlockHeader > int64(len(p)) {
			return f, nil, io.ErrUnexpectedEOF
		}
		header := int64(p[end]) | int64(p[end+1])<<8 | int64(p[end+2])<<16
		stored, raw := header>>3, header>>3
		switch header >> 1 & 3 {
		case zstdRLE:
			stored = 1
		case zstdCompressed:
			raw = maxBlock
		}
		last = header&1 != 0
		end += zstdBlockHeader + stored
		f.mostRaw += raw
	}
	if h.HasCheckSum {
		end += zstdChecksum
	}
	if end > int64(len(p)) {
		return f, nil, io.ErrUnexpectedEOF
	}
	if h.HasFCS {
		if h.FrameContentSize > uint64(f.mostRaw) {
			return f, nil, zstd.ErrFrameSizeMismatch
		}
		f.mostRaw = int64(h.FrameContentSize) // the decoder enforces it
	}
	if h.SingleSegment {
		f.window = f.mostRaw
	}
	if !h.Skippable {
		f.bytes = p[:end]
	}
	return f, p[end:], nil
}

// declareZstdSize inserts the content size into the header of the frame at p[start:], unless it has
// one or is a single block. The encoder of a stream writes the header before it knows the size.
// Without the size librdkafka guesses, and gives up on a large batch that it could otherwise read.
func declareZstdSize(p []byte, start int, size int64) []byte {
	var h zstd.Header
	if h.Decode(p[start:]) != nil || h.HasFCS || h.FirstBlock.Last || size > math.MaxUint32 {
		return p
	}
	p[start+4] |= 2 << 6 // the descriptor: the header ends with a size of four bytes
	return slices.Insert(p, start+h.HeaderSize, binary.LittleEndian.AppendUint32(nil, uint32(size))...)
}

// nextZstd decodes the frames one by one. A frame that surely fits into keptOutput is decoded in
// one step, which is faster than a stream and needs no memory for matches. Only the stream refuses
// a frame, because the errors of the single step do not tell corruption from a lack of room.
func (d *inflater) nextZstd() []byte {
	z := &d.zstd
	if z.current == nil {
		if d.begun && len(d.src) == 0 {
			d.err = io.EOF
			return nil
		}
		if z.frame, d.src, d.err = cutZstdFrame(d.src); d.err != nil || z.frame.bytes == nil {
			return nil
		}
		if z.pooled == nil {
			if z.pooled, d.err = newZstdDecoder(maxZstdWindow); d.err != nil {
				return nil
			}
		}
		if z.frame.mostRaw <= max(windowSize, min(keptOutput, d.limits.MaxRaw-d.raw)) {
			room := d.buf
			if z.frame.mostRaw > windowSize {
				room = d.hold(keptOutput)
			}
			if p, err := z.pooled.DecodeAll(z.frame.bytes, room[:0:len(room)]); err == nil {
				return p
			}
		}
		z.made = 0
		z.maxHeld = d.limits.MaxHeld
		z.owner = d
		z.input.rest = &d.in
		if d.err = z.start(min(max(z.frame.mostRaw, windowSize), maxZstdWindow)); d.err != nil {
			return nil
		}
	}
	p := d.read(z)
	if d.admits && z.frame.window > maxZstdWindow && z.made > z.maxHeld {
		d.err = errWideFrame
		return nil
	}
	if d.oneShot || d.err == io.EOF { // the end of this frame, but another one may follow
		d.oneShot, d.err = false, nil
		z.stop()
	}
	return p
}

// newZstdDecoder returns a decoder that works on the goroutine of its caller, one block at a time.
// So it can be dropped without a Close.
func newZstdDecoder(maxWindow int64) (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxMemory(uint64(maxWindow)), zstd.WithDecoderMaxWindow(uint64(maxWindow)), zstd.WithDecodeAllCapLimit(true))
}

// zstdStream decodes one frame as a stream.
//
// The library allocates the whole window that a frame declares, although an encoder at level 22
// declares 128 MiB for a few bytes. So the decoder gets a header with a window of at most
// maxZstdWindow. If it fails after the output has outgrown that window, a match may have reached
// further back. Then the stream begins again with a larger window, and skips the bytes that it has
// returned already.
type zstdStream struct {
	owner   *inflater
	pooled  *zstd.Decoder
	current *zstd.Decoder // nil between frames
	frame   zstdFrame
	input   zstdInput
	window  int64 // the window that current uses
	made    int64 // bytes that Read has returned
	maxHeld int64
}

// zstdInput is a frame whose first bytes are replaced.
type zstdInput struct {
	head    [6]byte // magic, descriptor and window
	pending []byte  // the part of head that is not read yet
	rest    *bytes.Reader
}

func (in *zstdInput) Read(p []byte) (int, error) {
	if len(in.pending) == 0 {
		return in.rest.Read(p)
	}
	n := copy(p, in.pending)
	in.pending = in.pending[n:]
	return n, nil
}

// start begins to decode the frame with a window of at least the given size, or with the declared
// one if that is smaller.
func (z *zstdStream) start(window int64) (err error) {
	// The format has the windows (8 + mantissa) << (7 + exponent), with three bits for the
	// mantissa.
	shift := bits.Len64(uint64(window)) - 4
	eighths := (window-1)>>shift + 1
	z.window = min(eighths<<shift, z.frame.window)
	in, p := &z.input, z.frame.bytes
	in.pending = nil
	if z.window < z.frame.window {
		descriptor := p[4]
		in.pending = append(append(in.head[:0], p[:4]...), descriptor&^zstdSingleSegment, byte((shift-7)<<3)+byte(eighths-8))
		p = p[5:]
		if descriptor&zstdSingleSegment == 0 {
			p = p[1:]
		}
	}
	in.rest.Reset(p)
	z.stop()
	z.current = z.pooled
	if z.window > maxZstdWindow {
		if err = z.owner.reserve(z.window); err != nil {
			return err
		}
		if z.current, err = newZstdDecoder(z.window); err != nil {
			return err
		}
	}
	return z.current.Reset(in)
}

func (z *zstdStream) Read(p []byte) (int, error) {
	n, err := z.current.Read(p)
	z.made += int64(n)
	if err == nil || err == io.EOF || z.window >= min(z.frame.window, z.frame.mostRaw) || z.made+zstdMaxBlock <= z.window {
		return n, err
	}
	largest := z.maxHeld + zstdMaxBlock // a frame within the limit cannot fail for this window
	if z.window >= largest {
		return n, errWideFrame
	}
	if err = z.start(min(4*z.window, largest)); err == nil {
		_, err = io.CopyN(io.Discard, z.current, z.made)
	}
	return n, err
}

// stop ends the stream, if there is one. It frees a window above maxZstdWindow.
func (z *zstdStream) stop() {
	if z.current != nil {
		_ = z.current.Reset(nil) // the decoder can be used again whatever Reset returns
		z.current = nil
	}
}
