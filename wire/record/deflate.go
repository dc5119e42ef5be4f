package record

import (
	"cmp"
	"errors"
	"math/bits"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// deflateBlock is the number of bytes that are compressed together. It is the size of a block in
// snappy and lz4.
const deflateBlock = 64 << 10

// zstdWindow is the largest distance of a match in a recompressed zstd batch. It limits the memory
// of an encoder. Batches are hardly ever larger.
const zstdWindow = 1 << 20

var errOutputTooLarge = errors.New("the output exceeds the limit")

// deflater compresses records behind the header of a batch. It holds one block, the state of its
// encoder, and the output. The caller owns the output in the end.
type deflater struct {
	codec Codec
	block []byte // bytes that are not compressed yet; the capacity is the size of a block
	out   output
	start int   // position of the stream in the output
	raw   int64 // bytes that were passed to the zstd encoder
	err   error // the first error stays

	gzip   *gzip.Writer
	zstd   *zstd.Encoder
	lz4    lz4.Compressor
	lz4HC  *lz4.CompressorHC // nil for lz4 at the default level
	pooled *sync.Pool
}

// output receives the bytes of an encoder, up to max.
type output struct {
	b   []byte
	max int
}

func (o *output) Write(p []byte) (int, error) {
	if len(p) > o.max-len(o.b) {
		return 0, errOutputTooLarge
	}
	o.b = append(o.b, p...)
	return len(p), nil
}

// encoding selects an encoder.
type encoding struct {
	codec Codec
	level int
	span  int // bytes in an lz4 block or a zstd window; 0 means deflateBlock or zstdWindow
}

// encodingOf returns the encoding for a part of the records of b. Its matches reach as far as those
// of b, because a batch of similar records would otherwise grow many times over.
func encodingOf(b Batch) encoding {
	e := encoding{codec: b.Codec()}
	switch e.codec {
	case LZ4:
		var f lz4Frame
		if _, ok := f.open(b.Records(), false); ok {
			e.span = f.maxBlock
		}
	case Zstd:
		if f, _, err := cutZstdFrame(b.Records()); err == nil {
			window := min(max(min(f.window, f.mostRaw), zstdWindow), maxZstdWindow)
			e.span = 1 << bits.Len64(uint64(window-1))
		}
	}
	return e
}

// deflaters has a pool for each encoding in use, because encoders are large. Topics use few
// levels.
var deflaters sync.Map // encoding -> *sync.Pool

// DefaultLevel selects Kafka's default level of the codec.
const DefaultLevel = 0

// normalized maps the levels that the encoders here do not distinguish to one level, so that these
// share a pool.
func normalized(codec Codec, level int) int {
	switch codec {
	case Gzip:
		if level < 1 || level > 9 {
			return gzip.DefaultCompression
		}
		return level
	case LZ4:
		if level == 9 || level == DefaultLevel { // Kafka's default, 9, is its fast compressor
			return DefaultLevel
		}
		return min(max(level, 1), 9)
	case Zstd:
		if level == DefaultLevel {
			level = 3
		}
		// SpeedUltraCompression is left out, because it needs five to ten times the CPU time.
		return int(min(zstd.EncoderLevelFromZstd(level), zstd.SpeedBestCompression))
	}
	return DefaultLevel
}

// newDeflater returns a deflater. It appends its output to dst, up to max bytes in all. close
// returns it to its pool.
func newDeflater(key encoding, dst []byte, max int) (*deflater, error) {
	codec := key.codec
	key.level = normalized(codec, key.level)
	pool, ok := deflaters.Load(key)
	if !ok {
		pool, _ = deflaters.LoadOrStore(key, new(sync.Pool))
	}
	d, ok := pool.(*sync.Pool).Get().(*deflater)
	if !ok {
		d = &deflater{codec: codec, pooled: pool.(*sync.Pool), block: make([]byte, 0, deflateBlock)}
		if err := d.encoder(key.level, key.span); err != nil {
			return nil, err
		}
	}
	d.err, d.block = nil, d.block[:0]
	d.out = output{b: dst, max: max}
	d.start, d.raw = len(dst), 0
	switch codec {
	case Gzip:
		d.gzip.Reset(&d.out)
	case Zstd:
		d.zstd.Reset(&d.out)
	case Snappy:
		d.out.b = appendSnappyHeader(d.out.b)
	case LZ4:
		d.out.b = appendLZ4Header(d.out.b, cap(d.block))
	}
	return d, nil
}

// encoder makes the encoder of the codec.
func (d *deflater) encoder(level, span int) (err error) {
	switch d.codec {
	case None, Snappy:
	case Gzip:
		d.gzip, err = gzip.NewWriterLevel(nil, level)
	case LZ4:
		if span > deflateBlock {
			d.block = make([]byte, 0, span)
		}
		if level != DefaultLevel {
			d.lz4HC = &lz4.CompressorHC{Level: lz4.Level1 << (level - 1)}
		}
	case Zstd:
		// The encoder works on the goroutine of the caller, one block at a time. So it can be
		// dropped without a Close.
		d.zstd, err = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true), zstd.WithWindowSize(cmp.Or(span, zstdWindow)),
			zstd.WithEncoderLevel(zstd.EncoderLevel(level)))
	default:
		err = errors.New("unknown codec")
	}
	return err
}

// put compresses p and does not keep it.
func (d *deflater) put(p []byte) {
	if d.codec == None && d.err == nil {
		_, d.err = d.out.Write(p)
		return
	}
	for len(p) > 0 && d.err == nil {
		n := min(len(p), cap(d.block)-len(d.block))
		d.block, p = append(d.block, p[:n]...), p[n:]
		if len(d.block) == cap(d.block) {
			d.flush()
		}
	}
}

// flush compresses the current block.
func (d *deflater) flush() {
	if d.err != nil || len(d.block) == 0 {
		return
	}
	switch d.codec {
	case Gzip:
		_, d.err = d.gzip.Write(d.block)
	case Zstd:
		_, d.err = d.zstd.Write(d.block)
		d.raw += int64(len(d.block))
	case Snappy:
		d.out.b = appendSnappyBlock(d.out.b, d.block)
	case LZ4:
		compress := d.lz4.CompressBlock
		if d.lz4HC != nil {
			compress = d.lz4HC.CompressBlock
		}
		d.out.b = appendLZ4Block(d.out.b, d.block, compress)
	}
	d.block = d.block[:0]
	if len(d.out.b) > d.out.max && d.err == nil {
		d.err = errOutputTooLarge
	}
}

// finish ends the stream and returns the output, which then belongs to the caller.
func (d *deflater) finish() ([]byte, error) {
	d.flush()
	if d.err != nil {
		return nil, d.err
	}
	switch d.codec {
	case Gzip:
		d.err = d.gzip.Close()
	case Zstd:
		if d.err = d.zstd.Close(); d.err == nil {
			d.out.b = declareZstdSize(d.out.b, d.start, d.raw)
		}
	case LZ4:
		d.out.b = appendLZ4End(d.out.b)
	}
	if len(d.out.b) > d.out.max && d.err == nil {
		d.err = errOutputTooLarge
	}
	return d.out.b, d.err
}

// close returns the deflater to its pool.
func (d *deflater) close() {
	d.out.b = nil
	if d.zstd != nil {
		d.zstd.Reset(nil)
	}
	d.pooled.Put(d)
}
