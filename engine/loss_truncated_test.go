package engine

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
)

var keptConfig = Config{SegmentBytes: 1000, SegmentIndexBytes: 100}

// nineCommitted returns a log with three committed records in each of three segments.
func nineCommitted(w *world) *Log {
	l := w.d.Log("t", testID, 0, keptConfig)
	for i := range 9 {
		if i == 3 || i == 6 {
			must(w.t, l.Roll())
		}
		w.mustAppend(l, batch(1, 10, w.now), 0)
	}
	w.flush(l)
	l.NoteHighWatermark(9)
	return l
}

func TestTruncatedRecordsAreKeptThroughAPowerCut(t *testing.T) {
	effort.Costly(t)
	for allowed, complete := 0, false; !complete; allowed++ {
		w := memWorld(t).open()
		l := nineCommitted(w)
		want, done := l.Size()/9*5, 0
		w.mem().SetHook(func(string, string) error {
			if done++; done > allowed {
				return vfs.ErrLocked // any error that stops the disk
			}
			return nil
		})
		_, err := l.KeepFrom(4, true)
		complete = err == nil && l.TruncateTo(4) == nil

		after := newWorld(t, w.mem().CrashClone(rand.New(rand.NewPCG(1, uint64(allowed))), 50), "/data").open()
		_, err = after.d.Log("t", testID, 0, keptConfig).KeepFrom(4, true)
		kept := KeptIn(after.d)
		if err != nil || len(kept) != 1 || kept[0].From != 4 || kept[0].To != 9 || !kept[0].AtRisk {
			t.Fatalf("after %d operations: %+v, %v", allowed, kept, err)
		}
		_, err = AcceptKept(after.d, testID, 0)
		must(t, err)
		for _, base := range []int64{3, 6} {
			b, err := readFile(after.fs, join(kept[0].Path, offsetName(base, logSuffix)))
			must(t, err)
			want -= int64(len(b))
		}
		if want != 0 || len(KeptIn(after.d)) > 0 {
			t.Fatalf("after %d operations the copy lacks %d bytes, and %+v is reported", allowed, want, KeptIn(after.d))
		}
	}
}

// A start that reads an old image of the metadata takes the log for that of a replaced disk.
func TestALostEndOutlivesAKeptLogWithoutADirectory(t *testing.T) {
	w := memWorld(t).open()
	nineCommitted(w)
	w.close()
	must(t, w.fs.RemoveAll(join(w.path, "t-0")))
	absent := Dirs{w.open().d}.Log("t", testID, 0, keptConfig, wire.UUID{9})
	absent.Leave()
	absent.KeepFiles()
	must(t, absent.Remove())
	for start := range 2 {
		l := w.d.Log("t", testID, 0, keptConfig)
		w.mustAppend(l, batch(1, 10, w.now), 0)
		if committedTo, lost := l.LostEnd(); !lost || committedTo != 9 {
			t.Fatalf("start %d: lost %v, committed to %d", start, lost, committedTo)
		}
		w.close()
		w.open()
	}
}

func TestALostEndIsRememberedUntilTheReplicaIsInSync(t *testing.T) {
	w := memWorld(t).open()
	nineCommitted(w)
	w.close()
	must(t, w.fs.RemoveAll(join(w.path, "t-0")))
	for start := range 2 {
		l := w.open().d.Log("t", testID, 0, keptConfig)
		if committedTo, lost := l.LostEnd(); !lost || committedTo != 9 {
			t.Fatalf("start %d: lost %v, committed to %d", start, lost, committedTo)
		}
		w.mustAppend(l, batch(1, 10, w.now), 0)
		if start == 1 {
			l.ClearLostEnd()
			w.pump()
		}
		w.close()
	}
	l := w.open().d.Log("t", testID, 0, keptConfig)
	if _, lost := l.LostEnd(); lost || !slices.Equal(Losses(l), []Loss{{From: 2, To: 9}}) {
		t.Errorf("lost: %v, losses: %v", lost, Losses(l))
	}
}
