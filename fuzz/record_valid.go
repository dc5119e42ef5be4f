package fuzz

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/inspect"
	"github.com/millrace/millrace/internal/testing/secondreader"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

// ValidBatches makes a valid compressed batch from the hash of its input. It varies the codec, the
// level, the window, the blocks, the flushes, the declared size, the checksums and the number of
// frames, with sizes around each buffer of the broker. The check of a producer's batch, a
// recompression, searches by time, a compaction and the verification of the log must all agree with
// the second reader.
func ValidBatches(t T, seed []byte) {
	source := rand.NewChaCha8(sha256.Sum256(seed))
	g := &validGenerator{Rand: rand.New(source), t: t, noise: source}
	plain := g.records()
	codec := oneOf(g, record.Gzip, record.Snappy, record.LZ4, record.LZ4, record.Zstd, record.Zstd, record.Zstd, record.Zstd)
	b := batchAround(t, byte(codec), plain.Count(), g.compress(codec, plain.Records()))
	b.SetMaxTimestamp(record.NoTimestamp, false) // Check corrects it
	want := g.read(plain)
	g.mustHave("the batch", b, want)

	limits := record.LimitsFor(0)
	o := record.CheckOptions{Now: recordNow, TimestampBeforeMax: 1 << 40, TimestampAfterMax: 1 << 40, ZstdAllowed: true, FromClient: true,
		MaxRaw: limits.MaxRaw, MaxHeld: limits.MaxHeld, HeaderOnly: g.IntN(2) == 0, Quick: true}
	err := b.Check(&o)
	if err == record.ErrSlow {
		o.Quick = false
		err = b.Check(&o)
	}
	g.must("the check", err)
	other, err := b.Recompress(record.RecompressOptions{Codec: oneOf(g, recordCodecs[:]...), Level: 1})
	g.must("the recompression", err)
	g.mustHave("the recompressed batch", other, want)
	g.store(b, want)
}

// validGenerator draws the choices for one batch.
type validGenerator struct {
	*rand.Rand
	t       T
	noise   *rand.ChaCha8
	choices []string // for the report of a finding
}

func oneOf[V any](g *validGenerator, values ...V) V { return values[g.IntN(len(values))] }

func (g *validGenerator) note(format string, a ...any) {
	g.choices = append(g.choices, fmt.Sprintf(format, a...))
}

func (g *validGenerator) must(step string, err error) {
	if err != nil {
		g.t.Fatalf("%s: %v; %q", step, err, g.choices)
	}
}

// size returns a size at or near that of a block or a buffer.
func (g *validGenerator) size() int {
	size := oneOf(g, 1<<10, 16<<10, 64<<10, 128<<10, 256<<10, 256<<10, 320<<10, 512<<10)
	if g.IntN(16) == 0 {
		size = oneOf(g, 1<<20, 1<<20+64<<10, 4<<20, 8<<20)
	}
	return size + oneOf(g, -1, 0, 1, g.IntN(33)-16, g.IntN(size/2)-size/4)
}

// records returns an uncompressed batch of exactly a drawn size, unless that needs a longer varint.
// Its values differ a little from each other, and its keys repeat.
func (g *validGenerator) records() record.Batch {
	size := g.size()
	value := make([]byte, min(size, max(size>>12, oneOf(g, 30, 300, 8000, 100<<10, 300<<10))))
	_, _ = g.noise.Read(value[:min(len(value), oneOf(g, 10, 1000, len(value)))])
	keys, keyPadding := oneOf(g, 3, 50, 1<<30), oneOf(g, 0, 0, len(value))
	var w record.Builder
	w.Reset(record.BuildOptions{})
	for i := 0; w.Size()-record.HeaderSize+2*len(value)+100 < size; i++ {
		for range oneOf(g, 1, 1, 20) {
			value[g.IntN(len(value))] = byte(g.Uint32())
		}
		key := fmt.Appendf(bytes.Repeat([]byte{'k'}, keyPadding), "%d", g.IntN(keys))
		timestamp := recordNow + int64(min(i, 1)*(i+g.IntN(10)))
		switch g.IntN(12) {
		case 0:
			w.Add(timestamp, key, nil)
		case 1:
			w.Add(timestamp, key, []byte{}, record.Header{Key: "header", Value: value})
		default:
			w.Add(timestamp, key, value)
		}
	}
	const lastOverhead = 14 // of a record with this key and lengths of three bytes
	w.Add(recordNow, []byte("end"), make([]byte, max(0, size-(w.Size()-record.HeaderSize)-lastOverhead-min(w.Count()/64, 1))))
	_, b, err := w.Build(nil)
	must(g.t, err)
	g.note("%d records in %d bytes", b.Count(), len(b.Records()))
	return b
}

// split cuts p into at most the given number of parts. Some may be empty.
func (g *validGenerator) split(p []byte, most int) (parts [][]byte) {
	for range most - 1 {
		n := min(oneOf(g, g.size(), g.IntN(len(p)+1), g.IntN(2*len(p)/most+1)), len(p))
		parts, p = append(parts, p[:n]), p[n:]
	}
	return append(parts, p)
}

// flusher is the encoder of a stream.
type flusher interface {
	io.WriteCloser
	Flush() error
}

// writeFlushed writes p with some flushes, each of which ends a block.
func (g *validGenerator) writeFlushed(w flusher, p []byte) {
	parts := g.split(p, oneOf(g, 1, 2, 2, 3, 40))
	g.note("%d flushes", len(parts)-1)
	for i, part := range parts {
		_, err := w.Write(part)
		must(g.t, err)
		if i < len(parts)-1 {
			must(g.t, w.Flush())
		}
	}
	must(g.t, w.Close())
}

func (g *validGenerator) compress(codec record.Codec, p []byte) []byte {
	g.note("%s", codec)
	var out bytes.Buffer
	switch codec {
	case record.Gzip:
		for _, part := range g.split(p, oneOf(g, 1, 1, 3)) {
			w, err := gzip.NewWriterLevel(&out, oneOf(g, gzip.HuffmanOnly, 0, 1, 6, 9))
			must(g.t, err)
			g.writeFlushed(w, part)
		}
	case record.Snappy:
		encode := oneOf(g, s2.EncodeSnappy, s2.EncodeSnappyBetter)
		if g.IntN(2) == 0 {
			return encode(nil, p)
		}
		out.WriteString("\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01")
		for part := range slices.Chunk(p, g.size()) {
			block := encode(nil, part)
			out.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(block))), block...))
		}
	case record.LZ4:
		w := lz4.NewWriter(&out)
		must(g.t, w.Apply(lz4.BlockSizeOption(oneOf(g, lz4.Block64Kb, lz4.Block256Kb, lz4.Block1Mb, lz4.Block4Mb)),
			lz4.CompressionLevelOption(oneOf(g, lz4.Fast, lz4.Fast, lz4.Level1)), lz4.BlockChecksumOption(g.IntN(2) == 0),
			lz4.ChecksumOption(g.IntN(2) == 0), lz4.SizeOption(uint64(oneOf(g, 0, len(p))))))
		g.writeFlushed(w, p)
	case record.Zstd:
		for _, part := range g.split(p, oneOf(g, 1, 1, 1, 2, 4)) {
			if g.IntN(8) == 0 {
				out.WriteString("\x53\x2a\x4d\x18\x02\x00\x00\x00ab") // a skippable frame
			}
			out.Write(g.zstdFrame(part))
		}
	}
	return out.Bytes()
}

// zstdFrame returns a frame whose header declares the window and the size in any valid way.
func (g *validGenerator) zstdFrame(p []byte) []byte {
	level, windowLog := oneOf(g, zstd.SpeedFastest, zstd.SpeedDefault, zstd.SpeedBetterCompression), oneOf(g, 10, 15, 16, 17, 18, 21, 23)
	if len(p) < 1<<20 && g.IntN(30) == 0 {
		level = zstd.SpeedBestCompression
	}
	var out bytes.Buffer
	w, err := zstd.NewWriter(&out, zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true), zstd.WithZeroFrames(true),
		zstd.WithEncoderLevel(level), zstd.WithWindowSize(1<<windowLog), zstd.WithEncoderCRC(g.IntN(2) == 0))
	must(g.t, err)
	g.writeFlushed(w, p)
	var h zstd.Header
	must(g.t, h.Decode(out.Bytes()))
	header := bytes.Clone(out.Bytes()[:5])
	header[4] &= 1 << 2 // only the flag of the checksum stays
	window := byte(max(windowLog, oneOf(g, 10, 10, 10, 23, 24, 27))-10)<<3 | oneOf[byte](g, 0, 0, 3)
	const sizeOf4Bytes, singleSegment = 2 << 6, 1 << 5
	switch g.IntN(5) {
	case 0:
		header = out.Bytes()[:h.HeaderSize:h.HeaderSize]
	case 1:
		header[4] |= sizeOf4Bytes
		header = binary.LittleEndian.AppendUint32(append(header, window), uint32(len(p)))
	case 2:
		header[4] |= sizeOf4Bytes | singleSegment
		header = binary.LittleEndian.AppendUint32(header, uint32(len(p)))
	default:
		header = append(header, window)
	}
	g.note("a frame of %d bytes at the level %s with the header %x", len(p), level, header)
	return append(header, out.Bytes()[h.HeaderSize:]...)
}

func (g *validGenerator) read(b record.Batch) []secondreader.Record {
	list, err := secondreader.Batch(b).Records()
	g.must("the second reader", err)
	return list
}

// mustHave checks the records that the second reader and an iteration find in a batch.
func (g *validGenerator) mustHave(what string, b record.Batch, want []secondreader.Record) {
	var iterated []secondreader.Record
	g.must(what, b.Iterate(record.Limits{}, func(r record.Record) error {
		one := secondreader.Record{Offset: r.Offset, Timestamp: r.Timestamp, Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)}
		for _, h := range r.Headers {
			one.Headers = append(one.Headers, secondreader.Header{Key: []byte(h.Key), Value: bytes.Clone(h.Value)})
		}
		iterated = append(iterated, one)
		return nil
	}))
	sameHeader := func(a, b secondreader.Header) bool { return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) }
	same := func(a, b secondreader.Record) bool {
		return a.Offset == b.Offset && a.Timestamp == b.Timestamp && bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) &&
			(a.Value == nil) == (b.Value == nil) && slices.EqualFunc(a.Headers, b.Headers, sameHeader)
	}
	if !slices.EqualFunc(iterated, want, same) || !slices.EqualFunc(g.read(b), want, same) {
		g.t.Fatalf("%s has other records: %d of %d; %q", what, len(iterated), len(want), g.choices)
	}
}

// store appends the batch to a log, and then searches, verifies and compacts that log.
func (g *validGenerator) store(b record.Batch, want []secondreader.Record) {
	w := newEngineWorld(g.t, vfs.NewMem())
	config := engine.Config{SegmentBytes: 32 << 20, SegmentIndexBytes: 4 << 10, Compacted: true, KeepAll: true, MinCleanableRatio: -1}
	l := w.open(config)
	_, err := w.append(l, b, 0)
	g.must("the append", err)
	for _, target := range []secondreader.Record{want[g.IntN(len(want))], want[max(len(want)-2, 0)]} {
		first := want[slices.IndexFunc(want, func(r secondreader.Record) bool { return r.Timestamp >= target.Timestamp })]
		offset, _, _, err := l.OffsetForTime(target.Timestamp, true)
		g.must("the search", err)
		if offset != first.Offset {
			g.t.Fatalf("the search finds offset %d, not %d; %q", offset, first.Offset, g.choices)
		}
	}
	must(g.t, l.Roll())
	must(g.t, w.d.Close(true))
	w.runJobs()
	folders, err := engine.Look(w.fs, "/data", "boot 0")
	must(g.t, err)
	checked, err := inspect.Verify(context.Background(), w.fs, &folders[0], func(int64) {})
	g.must("the verification", err)
	g.must("the verification", checked.Unchecked())
	if len(checked.Damages) > 0 || checked.Batches != 1 {
		g.t.Fatalf("the verification finds %d batches and %+v; %q", checked.Batches, checked.Damages, g.choices)
	}

	l = w.open(config)
	must(g.t, w.retry(l.Ready))
	_, err = engine.NewCleaner(engine.CleanerOptions{KeyBytes: 1 << 20}).Clean(l, recordNow, l.LogEnd())
	g.must("the compaction", err)
	s, err := l.Read(0, l.LogEnd(), 1, true, true)
	must(g.t, err)
	defer s.Release()
	cleaned := make(record.Batch, s.Length)
	if _, err := s.ReadAt(cleaned, 0); err != io.EOF {
		must(g.t, err)
	}
	last := map[string]int64{}
	for _, r := range want {
		last[string(r.Key)] = r.Offset
	}
	g.mustHave("the compacted batch", cleaned, slices.DeleteFunc(want, func(r secondreader.Record) bool { return r.Offset != last[string(r.Key)] }))
}
