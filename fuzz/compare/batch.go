package compare

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/secondreader"
	"github.com/millrace/millrace/wire/record"
)

// Bits in the first byte of an input of BatchRecords and LegacyRecords. The lowest three are a codec
// that the target compresses the records with, so that the fuzzer can change plain bytes.
const (
	keepLength   = 0x08
	keepChecksum = 0x10
	fromClient   = 0x20
	needsKeys    = 0x40
	checksTime   = 0x80
)

const brokerNow = 1_790_000_000_000

var limits = record.Limits{MaxRaw: 1 << 20}

// BatchRecords reads any batch with Millrace, the second reader and franz-go. The input is a byte of
// options, the size of the compressed blocks, and the batch.
func BatchRecords(t T, input []byte) {
	if len(input) < 2 || len(input) > 1<<17 {
		return
	}
	options, raw := input[0], bytes.Clone(input[2:])
	codec := record.Codec(options & 7 % 5)
	if len(raw) >= record.HeaderSize {
		if codec != record.None {
			raw = append(raw[:record.HeaderSize:record.HeaderSize], compress(t, codec, raw[record.HeaderSize:], int(input[1]))...)
			raw[22] = raw[22]&^7 | byte(codec)
		}
		if options&keepLength == 0 {
			binary.BigEndian.PutUint32(raw[8:], uint32(len(raw)-12))
		}
		if options&keepChecksum == 0 {
			seal(raw, 17)
		}
	}
	compareBatch(t, raw, options, input[1], codec != record.None)
}

// compareBatch compares all results for the batch at the start of raw. variant selects the records
// that a compaction keeps, and the codec of a recompression. isIntact means that a compressed stream
// is known to be valid.
func compareBatch(t T, raw []byte, options, variant byte, isIntact bool) {
	b, rest, err := record.Next(raw)
	mustAgree(t, "Next", err, len(raw) >= 61 && raw[16] == 2 && i32(raw, 8) >= 49 && int(i32(raw, 8)) <= len(raw)-12)
	only, onlyErr := record.Only(raw)
	if err != nil {
		mustAgree(t, "Only", onlyErr, false)
		return
	}
	mustEqual(t, "the size of the batch", len(b), 12+int(i32(raw, 8)))
	mustEqual(t, "the size of the rest", len(rest), len(raw)-len(b))
	if len(rest) == 0 || secondreader.WellFormed(rest, 0) != nil {
		mustAgree(t, "Only", onlyErr, len(rest) == 0 && len(only) == len(b))
	}
	compareHeader(t, b)

	second := secondreader.WellFormed(b, 0)
	validHeader := second != nil && second.ChecksumIsRight() && i32(b, 57) >= 0 && int64(i32(b, 57)) <= int64(i32(b, 23))+1
	mustAgree(t, "CheckHeader", b.CheckHeader(), validHeader)
	if !validHeader {
		mustAgree(t, "Check", slices.Clone(b).Check(&record.CheckOptions{}), false)
		return
	}
	want, wantErr := second.Records()
	err = compareRecords(t, b.Iterate, want, wantErr == nil)
	if err != nil && !isIntact && b.Codec() != record.None {
		// Decompressors differ in the streams that they refuse, but all of our readers must agree.
		compareCheck(t, b, options, nil, false)
		return
	}
	mustAgree(t, "Iterate", err, wantErr == nil)
	compareCheck(t, b, options, want, wantErr == nil)
	marker, err := record.ParseControl(b)
	isMarker, commits := second.Marker()
	mustAgree(t, "ParseControl", err, isMarker)
	if isMarker {
		mustEqual(t, "the marker", marker, record.Marker{Commit: commits, ProducerID: i64(b, 43), ProducerEpoch: i16(b, 51),
			CoordinatorEpoch: i32(want[0].Value, 2), Timestamp: want[0].Timestamp})
	}
	if wantErr == nil {
		compareWithFranz(t, b, want)
		compareRetained(t, b, want, variant)
		compareLimits(t, b, want)
		compareRecompressed(t, b, want, variant)
	}
}

// compareRecords returns the error of iterate. Without an error, the records must be the wanted ones.
func compareRecords(t T, iterate func(record.Limits, func(record.Record) error) error, want []secondreader.Record, known bool) error {
	n := 0
	err := iterate(limits, func(r record.Record) error {
		if known && (n >= len(want) || !sameRecord(r, want[n])) {
			t.Fatalf("record %d is %+v, but the second reader has %+v", n, r, want)
		}
		n++
		return nil
	})
	if known && err == nil {
		mustEqual(t, "the number of records", n, len(want))
	}
	return err
}

func compareHeader(t T, b record.Batch) {
	var k kmsg.RecordBatch
	must(t, k.ReadFrom(b))
	mustEqual(t, "the header",
		[...]any{b.BaseOffset(), b.LeaderEpoch(), int32(b.CRC()), b.Attributes(), b.LastOffsetDelta(), b.BaseTimestamp(),
			b.MaxTimestamp(), b.ProducerID(), b.ProducerEpoch(), b.BaseSequence(), b.Count(), b.NextOffset()},
		[...]any{k.FirstOffset, k.PartitionLeaderEpoch, k.CRC, k.Attributes, k.LastOffsetDelta, k.FirstTimestamp,
			k.MaxTimestamp, k.ProducerID, k.ProducerEpoch, k.FirstSequence, k.NumRecords, k.FirstOffset + int64(k.LastOffsetDelta) + 1})
	a := k.Attributes
	mustEqual(t, "the attributes", [...]any{int16(b.Codec()), b.LogAppendTime(), b.Transactional(), b.Control(), b.DeleteHorizon()},
		[...]any{a & 7, a&0x08 != 0, a&0x10 != 0, a&0x20 != 0, a&0x40 != 0})
	if k.FirstSequence >= 0 && k.LastOffsetDelta >= 0 {
		mustEqual(t, "the last sequence", int64(b.LastSequence()), (int64(k.FirstSequence)+int64(k.LastOffsetDelta))%(1<<31))
	}
}

// compareWithFranz decodes the records of a valid batch without a codec, as a client does.
func compareWithFranz(t T, b record.Batch, want []secondreader.Record) {
	for i, rest := 0, b.Records(); b.Codec() == record.None && i < len(want); i++ {
		length, n := binary.Varint(rest)
		var k kmsg.Record
		must(t, k.ReadFrom(rest[:n+int(length)]))
		rest = rest[n+int(length):]
		r := record.Record{Offset: b.BaseOffset() + int64(k.OffsetDelta), Timestamp: b.BaseTimestamp() + k.TimestampDelta64, Key: k.Key, Value: k.Value}
		if b.LogAppendTime() {
			r.Timestamp = b.MaxTimestamp()
		}
		for _, h := range k.Headers {
			r.Headers = append(r.Headers, record.Header{Key: h.Key, Value: h.Value})
		}
		if !sameRecord(r, want[i]) {
			t.Fatalf("franz-go reads record %d as %+v, and the second reader as %+v", i, r, want[i])
		}
	}
}

// compareCheck compares the check before an append with Kafka's rules.
func compareCheck(t T, original record.Batch, options byte, records []secondreader.Record, valid bool) {
	const tolerance = 1 << 20
	o := record.CheckOptions{ZstdAllowed: true, MaxRaw: limits.MaxRaw, MaxBytes: len(original),
		FromClient: options&fromClient != 0, Compacted: options&needsKeys != 0}
	if options&checksTime != 0 {
		o.Now = brokerNow
		o.TimestampBeforeMax = tolerance
		o.TimestampAfterMax = tolerance / 2
	}
	b, largest := slices.Clone(original), int64(-1)
	if o.FromClient {
		valid = valid && b.BaseOffset() == 0 && int64(len(records)) == int64(b.LastOffsetDelta())+1 && !b.Control() &&
			(b.ProducerID() < 0 || b.BaseSequence() >= 0)
	}
	for i, r := range records {
		if r.Timestamp < math.MinInt64/2 && o.Now != 0 {
			return // the age of the record overflows, as in Kafka
		}
		inTime := (r.Timestamp == -1 && !b.LogAppendTime()) || (r.Timestamp >= brokerNow-tolerance && r.Timestamp <= brokerNow+tolerance/2)
		valid = valid && (!o.FromClient || r.Offset == int64(i)) && (!o.Compacted || r.Key != nil) && (o.Now == 0 || inTime)
		largest = max(largest, r.Timestamp)
	}
	mustAgree(t, "Check", b.Check(&o), valid)
	if valid && o.Now != 0 && len(records) > 0 {
		mustEqual(t, "maxTimestamp after Check", b.MaxTimestamp(), largest)
		mustEqual(t, "the checksum after Check is right", secondreader.Batch(b).ChecksumIsRight(), true)
	}
	o.Quick = true
	if original.Cheap() && errors.Is(slices.Clone(original).Check(&o), record.ErrSlow) && valid {
		t.Fatal("the batch is cheap, but the quick Check calls it slow")
	}
	if err := slices.Clone(original).Check(&o); !errors.Is(err, record.ErrSlow) {
		mustAgree(t, "the quick Check", err, valid)
	}
	o.MaxBytes--
	mustAgree(t, "Check of a batch above the limit", slices.Clone(original).Check(&o), false)
}

// Kafka's error codes.
const (
	codeTooLarge         = 10
	codeInvalidTimestamp = 32
	codeUnsupportedCodec = 76
	codeInvalidRecord    = 87
)

func mustRefuse(t T, what string, err error, code int16) {
	var refusal *record.CheckError
	if !errors.As(err, &refusal) || refusal.Code != code || refusal.Error() == "" {
		t.Helper()
		t.Fatalf("%s returns %v, want the error code %d", what, err, code)
	}
}

// compareLimits checks a valid batch with the settings of a topic that compareCheck leaves out.
func compareLimits(t T, b record.Batch, records []secondreader.Record) {
	check := func(o record.CheckOptions) error { return slices.Clone(b).Check(&o) }
	if b.Codec() == record.Zstd {
		mustRefuse(t, "Check of zstd in an old request", check(record.CheckOptions{FromClient: true}), codeUnsupportedCodec)
	}
	if b.Codec() != record.None && len(records) > 0 {
		size := int64(len(records[0].Key) + len(records[0].Value) + 1)
		mustRefuse(t, "Check with a limit for a record", check(record.CheckOptions{MaxRecord: size}), codeInvalidRecord)
		must(t, check(record.CheckOptions{MaxRecord: limits.MaxRaw}))
	}
	for _, headerOnly := range []bool{true, len(records) == 0} {
		stamped := slices.Clone(b)
		err := stamped.Check(&record.CheckOptions{Now: brokerNow, LogAppendTime: true, HeaderOnly: headerOnly})
		if b.LogAppendTime() {
			if len(records) > 0 { // the refusal concerns a record, and no producer may send an empty batch
				mustRefuse(t, "Check of a producer's log append time", err, codeInvalidTimestamp)
			}
			continue
		}
		must(t, errors.Join(err, stamped.CheckSum()))
		want := slices.Clone(records)
		for i := range want {
			want[i].Timestamp = brokerNow
		}
		must(t, compareRecords(t, stamped.Iterate, want, true))
	}
}

// compareRecompressed stores a valid batch with another codec. The records get new offsets.
func compareRecompressed(t T, b record.Batch, records []secondreader.Record, variant byte) {
	o := record.RecompressOptions{Codec: record.Codec(variant % 5), Level: int(variant / 5 % 2)}
	out, err := b.Recompress(o)
	must(t, err)
	must(t, out.CheckHeader())
	want := slices.Clone(records)
	for i := range want {
		want[i].Offset = b.BaseOffset() + int64(i)
	}
	must(t, compareRecords(t, out.Iterate, want, true))
	if len(records) > 0 {
		o.MaxBytes = len(out) - 1
		_, err = b.Recompress(o)
		mustRefuse(t, "Recompress above the limit", err, codeTooLarge)
	}
}

// retainer is reused, as in the cleaner. Earlier batches must not influence later ones.
var retainer record.Retainer

// compareRetained removes the records whose bit is set in mask, as compaction does.
func compareRetained(t T, b record.Batch, records []secondreader.Record, mask byte) {
	var want []secondreader.Record
	n := 0
	out, _, err := retainer.Retain(nil, b, record.RetainOptions{Horizon: brokerNow, KeepEmpty: true}, func(int64, []byte, bool) bool {
		stays := mask>>(n%8)&1 == 0
		if stays {
			want = append(want, records[n])
		}
		n++
		return stays
	})
	must(t, err)
	kept := record.Batch(out)
	must(t, kept.CheckHeader())
	must(t, compareRecords(t, kept.Iterate, want, true))
	identity := func(b record.Batch) [7]any {
		return [...]any{b.BaseOffset(), b.NextOffset(), b.LeaderEpoch(), b.ProducerID(), b.ProducerEpoch(), b.BaseSequence(), b.Attributes() & 0x38}
	}
	mustEqual(t, "the header after compaction", identity(kept), identity(b))
}

// LegacyRecords reads any entry of format 0 or 1 with Millrace and the second reader. The input is as
// for BatchRecords. With a codec, the bytes are the inner entries.
func LegacyRecords(t T, input []byte) {
	if len(input) < 2+record.LegacyHeaderSize || len(input) > 1<<16 {
		return
	}
	options, raw := input[0], bytes.Clone(input[2:])
	codec := record.Codec(options & 3)
	if codec != record.None {
		raw = wrapLegacy(int64(input[1]), raw[16], byte(codec)|options&checksTime>>4, compress(t, codec, raw, int(input[1])))
	}
	if options&keepLength == 0 {
		binary.BigEndian.PutUint32(raw[8:], uint32(len(raw)-12))
	}
	if options&keepChecksum == 0 {
		binary.BigEndian.PutUint32(raw[12:], crc32.ChecksumIEEE(raw[16:]))
	}
	compareLegacy(t, raw, codec != record.None)
}

// wrapLegacy returns an entry with a compressed value. Its length and its checksum are 0.
func wrapLegacy(offset int64, magic, attributes byte, value []byte) []byte {
	outer := append(binary.BigEndian.AppendUint64(nil, uint64(offset)), 0, 0, 0, 0, 0, 0, 0, 0, magic, attributes)
	if magic == 1 {
		outer = binary.BigEndian.AppendUint64(outer, brokerNow)
	}
	return append(binary.BigEndian.AppendUint32(append(outer, 255, 255, 255, 255), uint32(len(value))), value...)
}

// compareLegacy is compareBatch for an entry of format 0 or 1.
func compareLegacy(t T, raw []byte, isIntact bool) {
	if i64(raw, 0) == math.MaxInt64 {
		return // the entry has no end
	}
	b, _, err := record.NextLegacy(raw)
	second := secondreader.WellFormed(raw, math.MinInt64)
	mustAgree(t, "NextLegacy", err, second != nil && second.Magic() < 2)
	if err != nil {
		return
	}
	mustEqual(t, "the size of the entry", len(b), len(second))
	mustAgree(t, "CheckSum", b.CheckSum(), second.ChecksumIsRight())
	want, wantErr := second.Records()
	err = compareRecords(t, b.Iterate, want, wantErr == nil)
	if err == nil || isIntact || b.Codec() == record.None {
		mustAgree(t, "Iterate", err, wantErr == nil)
	}
	compareUpgraded(t, b, want, err == nil)
}

// upgrader is reused, as in the cleaner.
var upgrader record.Upgrader

// compareUpgraded converts an entry to format 2, whole and without its first record.
func compareUpgraded(t T, b record.LegacyBatch, records []secondreader.Record, valid bool) {
	for i, r := range records {
		valid = valid && r.Offset >= 0 && r.Offset <= b.LastOffset() && (i == 0 || r.Offset > records[i-1].Offset) &&
			r.Offset-records[0].Offset <= math.MaxInt32
		if b.LogAppendTime() && (r.Timestamp != b.MaxTimestamp() || r.Timestamp <= 0) {
			return // format 2 has one log append time for all records
		}
	}
	upgraded, _, err := upgrader.Next(b, limits)
	mustAgree(t, "Upgrader.Next", err, valid && b.CheckSum() == nil)
	if err != nil {
		return
	}
	must(t, compareRecords(t, upgraded.Iterate, records, true))
	kept, n, err := upgrader.Retain(nil, b, limits, func(offset int64, _ []byte, _ bool) bool { return offset > records[0].Offset })
	must(t, err)
	mustEqual(t, "the result of Retain", n, record.Retained{Read: len(records), Kept: len(records) - 1})
	if n.Kept > 0 {
		must(t, compareRecords(t, record.Batch(kept).Iterate, records[1:], true))
	}
}

// compressors are large, so all inputs share them.
var compressors = sync.OnceValue(func() (c struct {
	gzip *gzip.Writer
	lz4  *lz4.Writer
	zstd *zstd.Encoder
}) {
	c.gzip, _ = gzip.NewWriterLevel(nil, gzip.HuffmanOnly)
	c.lz4 = lz4.NewWriter(nil)
	_ = c.lz4.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.BlockChecksumOption(true))
	c.zstd, _ = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithWindowSize(1<<16), zstd.WithZeroFrames(true))
	return c
})

// compress compresses plain in blocks of the given size, so that fields cross the ends of blocks.
// With the size 0 there is one block.
func compress(t T, codec record.Codec, plain []byte, size int) []byte {
	if codec == record.Snappy && size == 0 {
		return snappy.Encode(nil, plain)
	}
	if size == 0 || len(plain) > 256*size {
		size = len(plain) + 1
	}
	var out bytes.Buffer
	var w interface {
		io.WriteCloser
		Reset(io.Writer)
		Flush() error
	}
	switch codec {
	case record.Snappy:
		framed := []byte("\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01")
		for len(framed) == 16 || len(plain) > 0 {
			n := min(size, len(plain))
			block := snappy.Encode(nil, plain[:n])
			framed, plain = append(binary.BigEndian.AppendUint32(framed, uint32(len(block))), block...), plain[n:]
		}
		return framed
	case record.Gzip:
		w = compressors().gzip
	case record.LZ4:
		w = compressors().lz4
	default:
		w = compressors().zstd
	}
	w.Reset(&out)
	for block := range slices.Chunk(plain, size) {
		_, err := w.Write(block)
		must(t, errors.Join(err, w.Flush()))
	}
	must(t, w.Close())
	return out.Bytes()
}
