package replica

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/testing/legacytest"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

// legacyDisk returns a disk with a partition of formats 0 and 1: 40 records, in entries of ten.
func legacyDisk(t *testing.T, codec int8) *vfs.Mem {
	t.Helper()
	m := vfs.NewMem()
	dir, err := engine.OpenDir(engine.DirOptions{FS: m, Path: "/d", Go: func(job func()) { job() }, NodeID: 1, Rand: func() uint64 { return 4 }})
	if err != nil {
		t.Fatal(err)
	}
	if err := dir.Close(true); err != nil {
		t.Fatal(err)
	}
	var log []byte
	for base := int64(0); base < 40; base += 10 {
		var records []legacytest.Record
		for o := base; o < base+10; o++ {
			records = append(records, legacytest.Record{Offset: o, Timestamp: 1000 + o, Key: fmt.Append(nil, "k", o), Value: []byte(strings.Repeat("v", 5000))})
		}
		log = legacytest.Append(log, legacytest.Set{Magic: int8(base / 20), Codec: codec}, records...)
	}
	if err := m.MkdirAll("/d/t-0", 0o755); err != nil {
		t.Fatal(err)
	}
	h, err := m.OpenFile("/d/t-0/00000000000000000000.log", os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := h.WriteAt(log, 0); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(h.Sync(), h.Close()); err != nil {
		t.Fatal(err)
	}
	return m
}

// A follower gets the records of an old log as batches of format 2, because a follower of an
// earlier release knows no other format. It continues with the records behind them.
func TestFollowerOfALogOfOldFormats(t *testing.T) {
	for codec := int8(legacytest.None); codec <= legacytest.LZ4; codec++ {
		t.Run(record.Codec(codec).String(), func(t *testing.T) {
			x := newPairOn(t, legacyDisk(t, codec))
			x.connect()
			x.settle()
			x.append(10)
			x.settle()
			p := x.partition(2)
			if p.Log().LogEnd() != 41 || p.HighWatermark() != 41 || x.logged[2].Len() > 0 || x.logged[1].Len() > 0 {
				t.Fatalf("the follower ends at %d, high watermark %d; %q, %q", p.Log().LogEnd(), p.HighWatermark(), x.logged[1].String(), x.logged[2].String())
			}
			s, err := p.Log().Read(0, 41, 1<<20, true, true)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Release()
			log := make([]byte, s.Length)
			if _, err := s.ReadAt(log, 0); err != nil && err != io.EOF {
				t.Fatal(err)
			}
			next := int64(0)
			for len(log) > 0 {
				b, rest, err := record.Next(log)
				if err == nil {
					err = b.CheckHeader()
				}
				if err != nil {
					t.Fatalf("behind offset %d: %v", next, err)
				}
				if err := b.Iterate(record.Limits{}, func(r record.Record) error {
					timestamp := int64(1000 + r.Offset)
					if r.Offset < 20 {
						timestamp = record.NoTimestamp
					}
					if r.Offset != next || (r.Offset < 40 && (string(r.Key) != fmt.Sprint("k", r.Offset) || r.Timestamp != timestamp || len(r.Value) != 5000)) {
						return fmt.Errorf("record %d has offset %d, key %q, timestamp %d", next, r.Offset, r.Key, r.Timestamp)
					}
					next++
					return nil
				}); err != nil {
					t.Fatal(err)
				}
				log = rest
			}
			if next != 41 {
				t.Fatalf("%d records", next)
			}
		})
	}
}
