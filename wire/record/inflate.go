package record

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
)

const (
	// windowSize is how much decompressed output is held at a time. Each window is dropped after it
	// was read, so a batch of 1 GiB needs no more memory.
	windowSize = 256 << 10

	// anyRatioRaw is the number of decompressed bytes that CheckOptions.MaxRatio does not count.
	// It covers the default batch size of every client, so a batch of that size may have any ratio.
	anyRatioRaw = 1 << 20

	// keptOutput is the largest buffer that a pooled inflater keeps for output that is decoded
	// in one step. It has room for the largest batch that most clients send.
	keptOutput = 1<<20 + 64<<10
)

var (
	errRawTooLarge = errors.New("decompressed records exceed the limit")
	errBadBlock    = errors.New("corrupt compressed records")

	// These errors name what exceeds Limits.MaxHeld.
	errLargeRecord = errors.New("a record")
	errLargeBlock  = errors.New("a block")
	errWideFrame   = errors.New("a frame with a window above 8 MiB")
)

// inflater decompresses the records of one batch, one window at a time. Inflaters are pooled
// together with their decoders.
type inflater struct {
	codec  Codec
	src    []byte // compressed bytes that are not read yet
	raw    int64  // bytes decompressed so far
	limits Limits
	begun  bool
	err    error // the first error stays; io.EOF after the last window

	// admits means that the batch is a producer's. It is then refused if any reader might have to
	// hold more than limits.MaxHeld, even though the check itself holds less.
	admits   bool
	size     int   // compressed bytes in all
	maxRatio int64 // see CheckOptions.MaxRatio

	// takesTurns makes reserve effective. It is false if the caller gets whole records, because such
	// a caller may wait or read another batch before it closes this one.
	takesTurns bool
	reserved   bool

	buf  []byte // windowSize bytes, allocated at the first use
	held []byte // output of a block that must be decoded whole and does not fit into buf

	in      bytes.Reader // src for the stream decoders
	gzip    *gzip.Reader
	zstd    zstdStream
	lz4     lz4Frame
	anySum  bool // lz4: do not check the checksum of the frame header
	framed  bool // snappy: the block has snappy-java's framing
	oneShot bool // no output follows the next window
}

var inflaters = sync.Pool{New: func() any { return new(inflater) }}

// openInflater returns an inflater for the compressed bytes in src. close returns it to the pool.
func openInflater(codec Codec, src []byte, l Limits) *inflater {
	d := inflaters.Get().(*inflater)
	d.codec = codec
	d.src = src
	d.raw = 0
	d.limits = l.withDefaults()
	d.admits = false
	d.size = len(src)
	d.maxRatio = 0
	d.takesTurns = false
	d.begun = false
	d.oneShot = false
	d.anySum = false
	d.framed = false
	d.err = nil
	if d.buf == nil {
		d.buf = make([]byte, windowSize)
	}
	return d
}

func (d *inflater) close() {
	d.src = nil
	d.in.Reset(nil)
	d.zstd.stop()
	d.zstd.frame.bytes = nil
	if cap(d.held) > keptOutput {
		d.held = nil
	}
	d.release()
	inflaters.Put(d)
}

// next returns the next window of output. It is never empty, and valid until the next call. At the
// end, or after an error, next returns nil. Then d.err is io.EOF at the end of the records.
func (d *inflater) next() []byte {
	for d.err == nil {
		if d.oneShot {
			d.err = io.EOF
			break
		}
		var p []byte
		switch d.codec {
		case Gzip:
			p = d.nextGzip()
		case Snappy:
			p = d.nextSnappy()
		case LZ4:
			p = d.nextLZ4()
		case Zstd:
			p = d.nextZstd()
		default:
			d.err = errBadBlock
		}
		d.begun = true
		if len(p) == 0 {
			continue
		}
		d.raw += int64(len(p))
		if d.raw > d.limits.MaxRaw {
			d.err = errRawTooLarge
			break
		}
		if d.maxRatio > 0 && d.raw-anyRatioRaw > d.maxRatio*int64(d.size-len(d.src)-d.in.Len()) {
			d.err = ErrSlow
			break
		}
		return p
	}
	return nil
}

func (d *inflater) nextGzip() []byte {
	if !d.begun {
		d.in.Reset(d.src)
		d.src = nil
		if d.gzip == nil {
			d.gzip = new(gzip.Reader)
		}
		if d.err = d.gzip.Reset(&d.in); d.err == io.EOF {
			d.err = io.ErrUnexpectedEOF // there is no stream, which is not the end of one
		}
		if d.err != nil {
			return nil
		}
	}
	return d.read(d.gzip)
}

// smallGzip is the largest gzip stream that an event loop decompresses, in bytes. It has room
// for cheapRaw bytes of JSON, which shrinks to a third. The output alone does not limit the time,
// because a block without any output still has its Huffman tables.
const smallGzip = 24 << 10

// gzipLooksSmall reports whether a gzip stream is worth a try on an event loop. Its last four bytes
// claim the size of the output, but only the decompression proves that.
func gzipLooksSmall(src []byte) bool {
	return 4 <= len(src) && len(src) <= smallGzip && binary.LittleEndian.Uint32(src[len(src)-4:]) <= cheapRaw
}

// read fills the window from a stream. It stops as soon as the output exceeds the limit.
func (d *inflater) read(r io.Reader) []byte {
	n, room := 0, int(min(int64(len(d.buf)-1), d.limits.MaxRaw-d.raw))+1
	for n < room && d.err == nil {
		var m int
		m, d.err = r.Read(d.buf[n:room])
		n += m
	}
	if n > 0 && d.err == io.EOF {
		d.err, d.oneShot = nil, true
	}
	if d.err != nil {
		return nil
	}
	return d.buf[:n]
}

// hold returns room for n bytes: the window, or the buffer for large blocks.
func (d *inflater) hold(n int) []byte {
	if n <= len(d.buf) {
		return d.buf[:n]
	}
	if n > cap(d.held) {
		d.held = make([]byte, n)
	}
	return d.held[:n]
}

// RawSize returns the length of the decompressed records.
func (b Batch) RawSize(l Limits) (int64, error) {
	if b.Codec() == None {
		return int64(len(b.Records())), nil
	}
	d := openInflater(b.Codec(), b.Records(), l)
	defer d.close()
	for d.next() != nil {
	}
	if d.err != io.EOF {
		return d.raw, d.err
	}
	return d.raw, nil
}
