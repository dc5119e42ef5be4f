package engine

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/segment"
)

// Tools see the records that a power cut has left only in the journal. They change nothing: a start
// afterwards finds the same records.
func TestToolsReadTheJournal(t *testing.T) {
	for _, keep := range []int{0, 30, 100} {
		w := journalWorld(t)
		var logs []*Log
		for i := range 5 {
			logs = append(logs, w.d.Log(fmt.Sprint("t", i), testID, 0, Config{Durable: true}))
		}
		for n := range 4 {
			for _, l := range logs {
				w.mustAppend(l, batch(1+n, 10, w.now), 1)
			}
			if n == 1 {
				w.flush(logs[1]) // its next batches follow synced ones
			}
			w.commit(logs...)
		}
		left := w.mem().CrashClone(rand.New(rand.NewPCG(uint64(keep), 2)), keep)
		if !HasJournal(left, "/data") {
			t.Fatal("there is no journal")
		}
		// Kafka does not know the journal, and refuses only by the version.
		if meta, err := readFile(left, "/data/"+metaName); !bytes.Contains(meta, []byte("version=2\n")) {
			t.Errorf("%d %% kept: %s does not have version 2: %q, %v", keep, metaName, meta, err)
		}
		files, err := WithJournal(left, "/data")
		if err != nil {
			t.Fatal(err)
		}
		list, err := Look(files, "/data", "")
		if err != nil || len(list) != 1+len(logs) { // and that of journalWorld
			t.Fatalf("%d %% kept: %d partitions, %v", keep, len(list), err)
		}
		for i, f := range list[1:] {
			if len(f.Bases) != 1 {
				t.Errorf("%d %% kept, %s: segments %v", keep, f.Name, f.Bases)
				continue
			}
			if next, _, err := segment.Extent(files, f.Path, f.Bases[0]); next != logs[i].FlushedTo() || err != nil {
				t.Errorf("%d %% kept, %s: tools see offsets up to %d, %v; %d are durable", keep, f.Name, next, err, logs[i].FlushedTo())
			}
		}
		after := newWorld(t, left, "/data")
		after.boot = "boot-2"
		after.open()
		for i, l := range logs {
			again := after.d.Log(fmt.Sprint("t", i), testID, 0, Config{Durable: true})
			if err := after.ready(again); err != nil || again.LogEnd() != l.FlushedTo() {
				t.Errorf("%d %% kept, partition %d: the next start has offsets up to %d, %v", keep, i, again.LogEnd(), err)
			}
		}
		after.close()
		if HasJournal(left, "/data") {
			t.Error("there is a journal after a clean stop")
		}
	}
}
