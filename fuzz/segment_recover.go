package fuzz

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"os"

	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

func put(t T, fs vfs.FS, name string, b []byte) {
	t.Helper()
	h, err := fs.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	must(t, err)
	if _, err := h.WriteAt(b, 0); err != nil {
		t.Fatal(err)
	}
	must(t, h.Close())
}

// SegmentRecover recovers a segment with any content in its three files. The result must be a log
// of valid batches in order, or an error that names the damage. The recovered segment must be
// readable, open cleanly, and give the same result in a second recovery.
func SegmentRecover(t T, log, offsets, times []byte, from int64, fix bool) {
	defer budget(t, len(log)+len(offsets)+len(times), 16<<20)()
	if len(log) > 1<<16 || len(offsets) > 1<<12 || len(times) > 1<<12 {
		return
	}
	if fix { // write valid checksums, so that later checks are reached
		for rest := log; ; {
			b, next, err := record.Next(rest)
			if err != nil {
				break
			}
			binary.BigEndian.PutUint32(b[17:], record.CRC32C(b[21:]))
			rest = next
		}
	}
	m := vfs.NewMem()
	must(t, m.MkdirAll("/d", 0o755))
	put(t, m, segment.Path("/d", 0, ".log"), log)
	put(t, m, segment.Path("/d", 0, ".index"), offsets)
	put(t, m, segment.Path("/d", 0, ".timeindex"), times)
	o := segment.Options{FS: m, MaxBytes: 1 << 17, IndexInterval: 100}
	var kept []byte
	next := int64(0)
	s, got, err := segment.Recover("/d", 0, o, segment.RecoverOptions{From: from, Replay: from}, func(b record.Batch, position int64) error {
		if b.BaseOffset() < next || position > int64(len(log)) {
			t.Fatalf("offset %d at %d after %d", b.BaseOffset(), position, next)
		}
		next = b.NextOffset()
		kept = append(kept, b...)
		return nil
	})
	if err != nil {
		var corrupt *segment.CorruptError
		if from <= 0 || !errors.As(err, &corrupt) {
			t.Fatalf("from %d: %v", from, err)
		}
		return
	}
	if got.Position > int64(len(log)) || s.Size() != got.Position || s.NextOffset() != got.NextOffset || got.NextOffset < from {
		t.Fatalf("from %d: %+v of %d bytes", from, got, len(log))
	}
	if got.Scanned != int64(len(kept)) || !bytes.Equal(log[got.Position-got.Scanned:got.Position], kept) {
		t.Fatalf("%d bytes called back, %+v", len(kept), got)
	}
	sl, err := s.Slice(0, math.MaxInt64, math.MaxInt32, true, true)
	// Bytes before from are not verified.
	if err == nil && int64(sl.Length) != got.Position && from <= 0 {
		t.Fatalf("%d bytes are served, %d are there", sl.Length, got.Position)
	}
	if err == nil {
		sl.Release()
	}
	if _, _, err := s.OffsetForTime(500, 0, true); err != nil && from <= 0 {
		var corrupt *segment.CorruptError
		if !errors.As(err, &corrupt) {
			t.Fatal(err)
		}
	}
	must(t, s.Close(true))
	if from > 0 {
		return // bytes before from are not verified
	}
	s, err = segment.Open("/d", 0, o)
	if err != nil || s.NextOffset() != got.NextOffset || s.Size() != got.Position {
		t.Fatalf("clean open: %v", err)
	}
	must(t, s.Close(false))
	_, again, err := segment.Recover("/d", 0, o, segment.RecoverOptions{}, nil)
	if err != nil || again.NextOffset != got.NextOffset || again.Position != got.Position || again.Cut != 0 {
		t.Fatalf("again: %+v, %v; first %+v", again, err, got)
	}
}
