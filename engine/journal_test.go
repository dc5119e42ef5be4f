package engine

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/storage/journal"
	"github.com/millrace/millrace/internal/storage/writepath"
)

// commit makes the logs durable, as the flusher of package replica does.
func (w *world) commit(logs ...*Log) {
	w.t.Helper()
	done := make([]bool, len(logs))
	if err := w.d.Commit(logs, done); err != nil {
		w.t.Fatal("commit:", err)
	}
	for i, l := range logs {
		if !done[i] {
			w.flush(l)
		}
	}
	w.pump()
}

// One flush of the journal makes the records of several partitions durable, even if none of their
// files was ever synced.
func TestOneFlushCoversManyPartitions(t *testing.T) {
	for _, keep := range []int{0, 50, 100} {
		w := memWorld(t).open()
		var logs []*Log
		for i := range 5 {
			l := w.d.Log(fmt.Sprint("t", i), testID, 0, Config{Durable: true})
			w.mustAppend(l, batch(1, 10, w.now), 1)
			logs = append(logs, l)
		}
		w.commit(logs[0]) // a Tick after the first commit makes the journal
		if err := w.d.Tick(w.now); err != nil {
			t.Fatal(err)
		}
		w.pump()
		syncs := 0
		w.mem().SetHook(func(op, name string) error {
			// The journal is open with vfs.Dsync, so each write is a flush.
			if op == "sync" || op == "syncdir" || op == "write" {
				syncs++
			}
			return nil
		})
		w.commit(logs...)
		if syncs != 1 {
			t.Errorf("%d flushes for five partitions, want 1", syncs)
		}
		left := w.mem().CrashClone(rand.New(rand.NewPCG(1, 2)), keep)
		w = newWorld(t, left, "/data")
		w.boot = "boot-2"
		w.open()
		for i := range logs {
			l := w.d.Log(fmt.Sprint("t", i), testID, 0, Config{Durable: true})
			if err := w.ready(l); err != nil || l.LogEnd() != 1 || w.dump(l) != "0-0/1" {
				t.Errorf("%d %% kept, partition %d: ends at %d: %s, %v", keep, i, l.LogEnd(), w.dump(l), err)
			}
		}
		w.close()
		if exists(w, journal.Name(1)) {
			t.Error("the journal is there after a clean stop")
		}
		if b, err := readFile(w.fs, join(w.path, metaName)); err != nil || !containsLine(b, "version=1") {
			t.Errorf("after a clean stop: %q, %v", b, err)
		}
	}
}

// A start creates lost partition directories in the order of their names.
func TestLostDirectoriesReturnInAFixedOrder(t *testing.T) {
	w := journalWorld(t)
	var logs []*Log
	var want, got []string
	for i := range 20 {
		l := w.d.Log(fmt.Sprint("t", 10+i), testID, 0, Config{Durable: true})
		w.mustAppend(l, batch(1, 10, w.now), 1)
		logs, want = append(logs, l), append(want, l.files.path(""))
	}
	w.commit(logs...)
	w = newWorld(t, w.mem().CrashClone(rand.New(rand.NewPCG(1, 2)), 0), w.path)
	w.boot = "boot-2"
	w.mem().SetHook(func(op, name string) error {
		if op == "mkdir" && slices.Contains(want, name) {
			got = append(got, name)
		}
		return nil
	})
	w.open()
	if !slices.Equal(got, want) {
		t.Errorf("created %v, want %v", got, want)
	}
}

func containsLine(b []byte, line string) bool {
	return slices.Contains(strings.Split(string(b), "\n"), line)
}

func TestABusyLogAloneBypassesTheJournal(t *testing.T) {
	w := memWorld(t).open()
	defer w.close()
	busy, other := w.d.Log("busy", testID, 0, Config{Durable: true}), w.d.Log("other", testID, 0, Config{Durable: true})
	writes := func(size int, logs ...*Log) uint64 {
		before := w.d.JournalStats().Groups
		w.mustAppend(busy, batch(1, size, w.now), 1)
		w.commit(logs...)
		if busy.FlushedTo() != busy.LogEnd() {
			t.Fatal("the record is not durable")
		}
		return w.d.JournalStats().Groups - before
	}
	writes(10, busy)
	if err := w.d.Tick(w.now); err != nil { // makes the journal
		t.Fatal(err)
	}
	w.pump()
	got := []uint64{writes(10, busy), writes(writepath.MostJournaled, busy), writes(10, busy, other)}
	if want := []uint64{1, 0, 1}; !slices.Equal(got, want) {
		t.Errorf("writes to the journal: %v, want %v", got, want)
	}
}
