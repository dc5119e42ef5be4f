package journal

import (
	"bytes"
	"encoding/binary"
	"os"
	"testing"

	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

var testID = wire.UUID{1}

// sealed returns b with valid checksums and lengths, so that the fuzzer gets behind them.
func sealed(b []byte) []byte {
	b = bytes.Clone(b)
	for at := 0; at+writeHeaderSize <= len(b); at += vfs.Block {
		g := b[at:]
		if binary.BigEndian.Uint32(g) != magic {
			continue
		}
		length := min(max(binary.BigEndian.Uint32(g[8:]), writeHeaderSize), uint32(len(g)))
		binary.BigEndian.PutUint32(g[8:], length)
		copy(g[32:48], testID[:])
		binary.BigEndian.PutUint32(g[4:], record.CRC32C(g[8:length]))
	}
	return b
}

// FuzzJournalGroups reads any contents of a journal file.
func FuzzJournalGroups(f *testing.F) {
	b := extend(nil, writeHeaderSize)
	e := Entry{Kind: Records, Topic: "t", ID: testID, To: 1}
	raw := make([]byte, 80)
	b = e.append(b, len(raw))
	copy(b[len(b)-len(raw):], raw)
	one := endWrite(b, header{7, 3, testID, 0})
	f.Add(one)
	f.Add(append(bytes.Clone(one), Encode(8, 3, testID)...))
	f.Add(append(bytes.Clone(one), Encode(2, 1, testID)...))
	blind.Fuzz(f, func(t testing.TB, b []byte) {
		b = sealed(b)
		fs := vfs.NewMem()
		file, err := fs.OpenFile("/f", os.O_RDWR|os.O_CREATE, 0o644)
		must(t, err)
		if _, err := file.WriteAt(b, 0); err != nil {
			t.Fatal(err)
		}
		x, err := Dir{FS: fs, Path: "/", ID: testID}.ReadFile("f")
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range x.Entries {
			if e.At < writeHeaderSize || e.At+int64(e.Size) > int64(len(b)) || e.Sequence < x.First || (e.Sequence > x.Last && x.Last != 0) {
				t.Fatalf("entry %+v in %d bytes with the writes %d to %d", e, len(b), x.First, x.Last)
			}
			if e.Kind == Records && (e.To <= e.From || e.From < e.Base || e.Size == 0) {
				t.Fatalf("entry %+v", e)
			}
		}
	})
}

// A journal may have entries of a deleted topic without a void entry, if the journal with that
// entry was lost. The new topic of the same name gets none of the old batches.
func TestJournalSeparatesTopicsOfTheSameName(t *testing.T) {
	r := Contents{Logs: map[string]*Redo{}}
	other := testID
	other[0]++
	for i, id := range []wire.UUID{testID, testID, other} {
		r.add("file", &FoundEntry{Entry: Entry{Kind: Records, Topic: "t", ID: id, From: int64(i), To: int64(i + 1)}, Sequence: uint64(i + 1)})
	}
	if x := r.Logs["t-0"]; x.ID != other || len(x.Spans) != 1 || x.Spans[0].From != 2 {
		t.Errorf("%+v", x)
	}
}
