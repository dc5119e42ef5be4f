package engine

import (
	"bytes"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/internal/storage/journal"
	"github.com/millrace/millrace/wire/record"
)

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
		var entries []journal.Entry
		for ; len(program) >= 3 && len(entries) < 1000; program = program[3:] {
			first, n := int(program[1])%len(all), 1+int(program[2])%4
			last := min(first+n, len(all)) - 1
			e := journal.Entry{Kind: journal.Records, Topic: "t", ID: testID, From: all[first].BaseOffset(), To: all[last].NextOffset(), Synced: synced}
			switch program[0] % 8 {
			case 1:
				e.Kind = journal.Void
			case 2:
				e.From = max(0, e.From-int64(program[2]%3))
			case 3:
				e.ID[3]++
			case 4:
				e.Topic = "other"
			case 5:
				e.Base = e.From
			}
			e.Batches = bytes.Join(raws(all[first:last+1]), nil)
			entries = append(entries, e)
		}
		name := join(w.path, journal.Name(1))
		if err := writeFile(w.fs, name, journal.Encode(1, 1, directory, entries...)); err != nil {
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
