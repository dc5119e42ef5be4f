package fuzz

import (
	"bytes"
	"errors"
	"io"
	"slices"

	"github.com/millrace/millrace/wire/record"
)

const recordNow = 1_790_000_000_000

var recordCodecs = []record.Codec{record.None, record.Gzip, record.Snappy, record.LZ4, record.Zstd}

// fixChecksum writes a valid checksum into the first batch, so that later checks are reached.
func fixChecksum(p []byte) {
	if len(p) < record.HeaderSize {
		return
	}
	size := len(p)
	if b, _, err := record.Next(p); err == nil {
		size = len(b)
	}
	sum := record.CRC32C(p[21:size])
	p[17] = byte(sum >> 24)
	p[18] = byte(sum >> 16)
	p[19] = byte(sum >> 8)
	p[20] = byte(sum)
}

// checkError fails the target if err is not a CheckError with a code that Kafka uses for batches.
func checkError(t T, err error) {
	t.Helper()
	var bad *record.CheckError
	if err == nil {
		return
	}
	if !errors.As(err, &bad) {
		t.Fatalf("%T: %v", err, err)
	}
	switch bad.Code {
	case 2, 10, 32, 76, 87:
	default:
		t.Fatalf("code %d: %v", bad.Code, bad)
	}
	if len(bad.Records) > 0 != (bad.Index >= 0) {
		t.Fatalf("index %d with %d records", bad.Index, len(bad.Records))
	}
}

// BatchDecode splits any bytes into batches as a log reader does. All methods must be safe on the
// batches that Next returns.
func BatchDecode(t T, p []byte) {
	defer budget(t, len(p), 4<<20)()
	fixChecksum(p)
	if b, err := record.Only(p); err != nil {
		checkError(t, err)
	} else if len(b) > len(p) {
		t.Fatal("a batch longer than its bytes")
	}
	rest := p
	for {
		b, after, err := record.Next(rest)
		if err != nil {
			if err != io.EOF && err != io.ErrUnexpectedEOF && err != record.ErrBatch {
				t.Fatal(err)
			}
			return
		}
		if len(b)+len(after) != len(rest) || b.Size() != len(b) || cap(b) != len(b) || b.Magic() != 2 {
			t.Fatalf("batch of %d, rest of %d in %d bytes", len(b), len(after), len(rest))
		}
		_ = b.LastSequence()
		_ = b.Codec().String()
		_ = b.Cheap()
		if b.CheckHeader() == nil {
			if b.NextOffset() <= b.BaseOffset() || len(b.Records()) != len(b)-record.HeaderSize {
				t.Fatalf("offsets %d to %d", b.BaseOffset(), b.NextOffset())
			}
			if b.Control() {
				_, _ = record.ParseControl(b)
			}
		}
		rest = after
	}
}

// BatchCheck puts any bytes behind a valid batch header, for each codec, and calls Check, Iterate
// and Cheap.
func BatchCheck(t T, codec byte, count uint16, flags byte, block []byte) {
	b := batchAround(t, codec, int32(count), block)
	o := record.CheckOptions{
		Now: recordNow, TimestampBeforeMax: 1 << 40, TimestampAfterMax: 1 << 40, ZstdAllowed: true, MaxRaw: 1 << 20,
		FromClient: flags&1 == 0, Compacted: flags&2 != 0, LogAppendTime: flags&4 != 0, HeaderOnly: flags&8 != 0,
	}
	_ = b.Cheap()
	quick := o
	quick.Quick = true
	first := slices.Clone(b).Check(&quick)
	had := allocations()
	err := b.Check(&o)
	if first != record.ErrSlow && (first == nil) != (err == nil) {
		t.Fatalf("the quick check returns %v, the other one %v", first, err)
	}
	if err == record.ErrOffsetDeltas {
		o.Rewritten = true
		err = b.Check(&o)
		checkError(t, err)
		if err == nil {
			return // Recompress covers such batches
		}
	}
	checkError(t, err)
	n := 0
	iterated := b.Iterate(record.Limits{MaxRaw: o.MaxRaw}, func(r record.Record) error {
		n += len(r.Key) + len(r.Value)
		for _, h := range r.Headers {
			n += len(h.Key) + len(h.Value)
		}
		return nil
	})
	checkError(t, iterated)
	// The limit covers windows, decoders, 8 MiB of zstd history and several copies of MaxRaw. A
	// header of 2 bytes takes 48 bytes in memory.
	if used := allocations() - had; used > 64<<20 {
		t.Fatalf("%d bytes allocated for a batch of %d", used, len(b))
	}
	if n > 1<<20+len(block) {
		t.Fatalf("%d bytes came out", n)
	}
	if err == nil && iterated != nil && (!o.HeaderOnly || o.Compacted) {
		t.Fatalf("checked, yet %v", iterated)
	}
	if err == nil {
		if err := b.CheckHeader(); err != nil {
			t.Fatalf("Check leaves a batch with %v", err)
		}
		if o.LogAppendTime && (!b.LogAppendTime() || b.MaxTimestamp() != recordNow) {
			t.Fatal("no append time")
		}
		again := bytes.Clone(b)
		o.LogAppendTime = b.LogAppendTime() && !o.FromClient
		if o.LogAppendTime == b.LogAppendTime() && b.Check(&o) == nil && !bytes.Equal(again, b) {
			t.Fatal("a second check changes the batch")
		}
	}
}

// batchAround returns a batch with a valid header and the given block of records.
func batchAround(t T, codec byte, count int32, block []byte) record.Batch {
	t.Helper()
	var w record.Builder
	w.Reset(record.BuildOptions{})
	w.Add(recordNow, nil, nil)
	_, b, err := w.Build(nil)
	must(t, err)
	b = append(b[:record.HeaderSize:record.HeaderSize], block...)
	length := len(b) - 12
	b[8] = byte(length >> 24)
	b[9] = byte(length >> 16)
	b[10] = byte(length >> 8)
	b[11] = byte(length)
	b[22] = codec & 7
	last := count - 1
	b[23] = byte(last >> 24)
	b[24] = byte(last >> 16)
	b[25] = byte(last >> 8)
	b[26] = byte(last)
	b[57] = byte(count >> 24)
	b[58] = byte(count >> 16)
	b[59] = byte(count >> 8)
	b[60] = byte(count)
	fixChecksum(b)
	return b
}

// builder is reused, as producers do. Earlier batches must not influence later ones.
var builder record.Builder

// Iterator builds a batch from the input and reads it back. The records must be the same with every
// codec.
func Iterator(t T, codec byte, count uint16, data []byte) {
	defer budget(t, len(data), 64<<20)()
	type rec struct {
		ts         int64
		key, value []byte
		headers    []record.Header
	}
	n := int(count)%(1<<(count%10)) + 1 // up to 512; small numbers are as frequent as large ones
	recs := make([]rec, n)
	take := func(salt int) []byte {
		if len(data) == 0 || (salt*7+len(data))%5 == 0 {
			return nil
		}
		at := salt * 31 % len(data)
		return data[at : at+(len(data)-at)%(1+salt%4*len(data)/n+16)]
	}
	w := &builder
	w.Reset(record.BuildOptions{Codec: recordCodecs[int(codec)%len(recordCodecs)], BaseOffset: 1 << 40, LeaderEpoch: 5})
	for i := range recs {
		r := rec{ts: recordNow, key: take(i), value: take(i + 1)}
		if len(data) > i {
			r.ts += int64(int8(data[i])) << (data[i] % 40)
		}
		for h := range i % 3 {
			r.headers = append(r.headers, record.Header{Key: string(take(i + h)), Value: take(i + h + 2)})
		}
		recs[i] = r
		w.Add(r.ts, r.key, r.value, r.headers...)
	}
	_, b, err := w.Build([]byte("prefix"))
	must(t, err)
	if got, rest, err := record.Next(b); err != nil || len(rest) != 0 || !bytes.Equal(got, b) {
		t.Fatal(err)
	}
	before := bytes.Clone(b)
	must(t, b.Check(&record.CheckOptions{Now: recordNow, TimestampBeforeMax: 1<<63 - 1, TimestampAfterMax: 1<<63 - 1}))
	if !bytes.Equal(before, b) {
		t.Fatal("Check rewrote a good batch")
	}
	same := func(p, q []byte) bool { return (p == nil) == (q == nil) && bytes.Equal(p, q) }
	i := 0
	if err := b.Iterate(record.Limits{}, func(r record.Record) error {
		want := recs[i]
		if r.Offset != 1<<40+int64(i) || r.Timestamp != want.ts || !same(r.Key, want.key) || !same(r.Value, want.value) || len(r.Headers) != len(want.headers) {
			t.Fatalf("record %d is %+v, want %+v", i, r, want)
		}
		for j, h := range r.Headers {
			if h.Key != want.headers[j].Key || !same(h.Value, want.headers[j].Value) {
				t.Fatalf("record %d, header %d is %+v, want %+v", i, j, h, want.headers[j])
			}
		}
		i++
		return nil
	}); err != nil || i != n {
		t.Fatalf("%d of %d records, %v", i, n, err)
	}
}
