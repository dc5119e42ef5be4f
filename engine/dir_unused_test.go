package engine

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/storage/journal"
)

var unusedConfig = Config{SegmentBytes: 2500}

// afterLostSlot starts after a power cut that has brought back the clean slot of a log with two
// records. change has used the log since.
func afterLostSlot(t *testing.T, change func(*world, *Log)) *world {
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, unusedConfig)
	w.mustAppend(l, batch(1, 1000, w.now), 1)
	w.mustAppend(l, batch(1, 1000, w.now), 1)
	w.close()
	l = w.open().d.Log("t", testID, 0, unusedConfig)
	table := contentsOf(t, w.fs, "/data/"+tableName)
	change(w, l)
	w.kill()
	must(t, writeFile(w.fs, "/data/"+tableName, table))
	w.boot = "boot-2"
	return w.open()
}

func appendDurably(size int) func(*world, *Log) {
	return func(w *world, l *Log) {
		w.mustAppend(l, batch(1, size, w.now), 1)
		w.flush(l)
	}
}

// A process that never opens a log may mark its stop as clean only if the log needs no recovery.
func TestAStopIsNotCleanWithAnOutdatedSlot(t *testing.T) {
	untrim := func(suffix string) func(*world, *Log) {
		return func(w *world, _ *Log) { must(t, writeFile(w.fs, "/data/t-0/"+offsetName(0, suffix), make([]byte, 48))) }
	}
	for name, c := range map[string]struct {
		change  func(*world, *Log)
		end     int64
		isClean bool
	}{
		"unchanged":            {func(*world, *Log) {}, 2, true},
		"appended":             {appendDurably(10), 3, false},
		"rolled":               {appendDurably(1000), 3, false},
		"untrimmed index":      {untrim(indexSuffix), 2, false},
		"untrimmed time index": {untrim(timeIndexSuffix), 2, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := afterLostSlot(t, c.change)
			if folders, err := Look(w.fs, w.path, w.boot); err != nil || !folders[0].Unclean {
				t.Errorf("the tools see %+v: %v", folders, err)
			}
			w.close()
			if w.open().d.Clean() != c.isClean {
				t.Errorf("the previous stop is %v", w.d.how)
			}
			l := w.d.Log("t", testID, 0, unusedConfig)
			if err := w.ready(l); err != nil || l.LogEnd() != c.end {
				t.Fatalf("the log ends at %d, want %d: %v", l.LogEnd(), c.end, err)
			}
			w.close()
			if !w.open().d.Clean() {
				t.Error("the stop after the recovery is not clean")
			}
		})
	}
}

// Releases before 0.5.0 have marked a stop as clean although a slot was outdated.
func TestAnOutdatedSlotBesideTheMarkerHidesNoRecords(t *testing.T) {
	for _, size := range []int{10, 1000} {
		w := afterLostSlot(t, appendDurably(size))
		clear(w.d.mu.partitionDirs) // the stop then checks nothing
		w.close()
		l := w.open().d.Log("t", testID, 0, unusedConfig)
		if err := w.ready(l); err != nil || !w.d.Clean() || l.LogEnd() != 3 {
			t.Fatalf("batch of %d bytes: the log ends at %d after the stop %q: %v", size, l.LogEnd(), w.d.how, err)
		}
		wantWholePrefix(t, w, l, 3, 3)
	}
}

// Kafka would not recover a torn log beside the marker. A whole log does not prevent the marker.
func TestAStopIsNotCleanWithATornLogWithoutASlot(t *testing.T) {
	for _, isTorn := range []bool{false, true} {
		t.Run(fmt.Sprint("torn ", isTorn), func(t *testing.T) {
			w := memWorld(t).open()
			appendDurably(1000)(w, w.d.Log("t", testID, 0, unusedConfig))
			w.close()
			must(t, w.fs.Remove("/data/"+tableName))
			if isTorn {
				name := offsetName(0, logSuffix)
				w.spoil(name, int64(len(contentsOf(t, w.fs, "/data/t-0/"+name))), 0, 0, 0, 0, 0, 0, 0, 1)
			}
			w.open().close()
			if exists(w, cleanName) == isTorn {
				t.Errorf("the marker exists: %v", isTorn)
			}
		})
	}
}

// A directory that no process uses does not prevent clean stops after a crash.
func TestAStopIsCleanBesideAStrayDirectory(t *testing.T) {
	rolled := memWorld(t).open()
	l := rolled.d.Log("t", testID, 0, unusedConfig)
	appendDurably(10)(rolled, l)
	must(t, l.Roll())
	rolled.close()
	for name, w := range map[string]*world{"of Kafka": kafkaWorld(t, true), "with an empty segment": rolled} {
		w.open().kill()
		w.boot = "boot-2"
		w.open().close()
		if !w.open().d.Clean() {
			t.Errorf("a directory %s: the previous stop is %v", name, w.d.how)
		}
	}
}

// The journal had the only copy of a record, and the slot does not say that the log was opened.
func TestALostJournalIsALossOfALogWithAnOutdatedSlot(t *testing.T) {
	c := Config{Alone: true, Durable: true}
	w := memWorld(t).open()
	w.commitOne(w.d.Log("t", testID, 0, c))
	w.close()
	l := w.open().d.Log("t", testID, 0, c)
	table := contentsOf(t, w.fs, "/data/"+tableName)
	w.commitOne(l)
	w.kill()
	must(t, writeFile(w.fs, "/data/"+tableName, table))
	must(t, w.fs.Remove("/data/"+journal.Name(1)))
	w.boot = "boot-2"
	l = w.open().d.Log("t", testID, 0, c)
	must(t, w.ready(l))
	if len(Losses(l)) != 1 {
		t.Errorf("losses: %v", Losses(l))
	}
}
