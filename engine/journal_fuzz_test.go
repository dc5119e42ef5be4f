package engine

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

// sealed returns b with valid checksums and lengths, so that the fuzzer gets behind them.
func sealed(b []byte) []byte {
	b = bytes.Clone(b)
	for at := 0; at+writeHeaderSize <= len(b); at += journalBlock {
		g := b[at:]
		if binary.BigEndian.Uint32(g) != journalMagic {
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
	e := entry{kind: entryRecords, topic: "t", id: testID, to: 1}
	raw := batch(1, 10, 1)
	b = e.append(b, len(raw))
	copy(b[len(b)-len(raw):], raw)
	one := endWrite(b, 7, 3, testID)
	f.Add(one)
	f.Add(append(bytes.Clone(one), endWrite(extend(nil, writeHeaderSize), 8, 3, testID)...))
	f.Add(append(bytes.Clone(one), endWrite(extend(nil, writeHeaderSize), 2, 1, testID)...))
	blind.Fuzz(f, func(t testing.TB, b []byte) {
		b = sealed(b)
		fs := vfs.NewMem()
		if err := writeFile(fs, "/f", b); err != nil {
			t.Fatal(err)
		}
		x, err := readJournalFile(fs, "/f", testID)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range x.entries {
			if e.at < writeHeaderSize || e.at+int64(e.size) > int64(len(b)) || e.sequence < x.first || (e.sequence > x.last && x.last != 0) {
				t.Fatalf("entry %+v in %d bytes with the writes %d to %d", e, len(b), x.first, x.last)
			}
			if e.kind == entryRecords && (e.to <= e.from || e.from < e.base || e.size == 0) {
				t.Fatalf("entry %+v", e)
			}
		}
	})
}

// FuzzJournalReplay starts a log with any entries in the journal. Each three bytes are an entry.
// The log must then be damaged, or consist of batches that follow each other, and contain what its
// files had. Another start must find the same.
func FuzzJournalReplay(f *testing.F) {
	f.Add([]byte{0, 3, 2, 0, 5, 4})
	f.Add([]byte{0, 3, 2, 1, 0, 0, 0, 3, 1, 2, 4, 9})
	f.Add([]byte{0, 0, 9, 4, 8, 1, 0, 7, 7})
	w := memWorld(f).open()
	l := w.d.Log("t", testID, 0, Config{Durable: true})
	var all []record.Batch
	for i := range 8 {
		b := batch(1+i%2, 10, w.now)
		w.mustAppend(l, b, int32(1+i/3))
		all = append(all, b)
		if i == 3 {
			w.flush(l)
		}
	}
	synced := l.offsets.syncedTo.Load()
	directory := w.d.ID()
	left := w.mem().CrashClone(rand.New(rand.NewPCG(1, 2)), 0)
	blind.Fuzz(f, func(t testing.TB, program []byte) {
		w := newWorld(t, left.CrashClone(rand.New(rand.NewPCG(1, 2)), 100), "/data")
		w.boot = "boot-2"
		b := extend(nil, writeHeaderSize)
		for ; len(program) >= 3 && len(b) < journalWriteLimit/4; program = program[3:] {
			first, n := int(program[1])%len(all), 1+int(program[2])%4
			last := min(first+n, len(all)) - 1
			e := entry{kind: entryRecords, topic: "t", id: testID, from: all[first].BaseOffset(), to: all[last].NextOffset(), synced: synced}
			switch program[0] % 8 {
			case 1:
				e.kind = entryVoid
			case 2:
				e.from = max(0, e.from-int64(program[2]%3))
			case 3:
				e.id[3]++
			case 4:
				e.topic = "other"
			case 5:
				e.base = e.from
			}
			raw := bytes.Join(raws(all[first:last+1]), nil)
			b = e.append(b, len(raw))
			copy(b[len(b)-len(raw):], raw)
		}
		name := join(w.path, journalName(1))
		if err := writeFile(w.fs, name, endWrite(b, 1, 1, directory)); err != nil {
			t.Fatal(err)
		}
		var end int64
		for again := range 2 {
			w.open()
			l := w.d.Log("t", testID, 0, Config{Durable: true})
			if err := w.ready(l); err != nil {
				if !l.Damaged() {
					t.Fatal(err)
				}
				return
			}
			got, err := w.read(l, 0, l.LogEnd())
			if err != nil || len(got) > len(all) || l.LogEnd() < synced {
				t.Fatalf("%d batches, end %d: %v", len(got), l.LogEnd(), err)
			}
			next := 0
			for _, b := range got { // an entry may say that offsets are missing before a batch
				for next < len(all) && !bytes.Equal(b, all[next]) {
					next++
				}
			}
			if next == len(all) {
				t.Fatalf("of %d batches some were never appended, or in another order", len(got))
			}
			if again > 0 && l.LogEnd() != end {
				t.Fatalf("the log ends at %d, and before at %d", l.LogEnd(), end)
			}
			end = l.LogEnd()
			w.close()
			if _, err := w.fs.Stat(name); !os.IsNotExist(err) {
				t.Fatalf("the journal is there after a clean stop: %v", err)
			}
		}
	})
}

func raws(list []record.Batch) (out [][]byte) {
	for _, b := range list {
		out = append(out, b)
	}
	return out
}
