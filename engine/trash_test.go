package engine

import (
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/internal/vfs"
)

// pausedWorld returns a directory on the disk with a log of four segments of two steps each.
// It calls pause for each pause of a deletion.
func pausedWorld(t *testing.T, pause func(*world)) (*world, *Log) {
	w := newWorld(t, vfs.OS, t.TempDir())
	o := w.options()
	o.Pause = func() { pause(w) }
	var err error
	w.d, err = OpenDir(o)
	must(t, err)
	t.Cleanup(w.close)
	must(t, w.d.Tick(w.now))
	l := w.d.Log("t", testID, 0, Config{SegmentBytes: int32(2*vfs.EraseStep + 100)})
	for range 4 {
		w.mustAppend(l, batch(1, int(2*vfs.EraseStep), w.now), 1)
	}
	w.pump()
	return w, l
}

func TestSpaceIsFreedInSteps(t *testing.T) {
	skipIfShort(t)
	retain := func(w *world, l *Log) {
		must(t, l.DeleteBefore(3))
		_, err := l.Retain(w.now, 3)
		must(t, err)
	}
	for _, tc := range []struct {
		name   string
		delete func(*world, *Log)
		pause  func(*world)
		want   int
	}{
		{"segments", retain, func(*world) {}, 6},
		{"a topic", func(w *world, l *Log) { must(t, l.Remove()) }, func(*world) {}, 8},
		{"a full volume", retain, func(w *world) { w.d.space.low.Store(true) }, 1},
		{"late", retain, func(w *world) { w.d.now.Add(trashLate) }, 1},
		{"a stop", retain, func(w *world) { must(t, w.d.Close(true)) }, 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			pauses := 0
			w, l := pausedWorld(t, func(w *world) { pauses++; tc.pause(w) })
			tc.delete(w, l)
			must(t, w.d.Tick(w.now+l.files.config.Load().FileDeleteDelayMs))
			w.pump()
			if pauses != tc.want {
				t.Errorf("%d pauses, want %d", pauses, tc.want)
			}
			if left, _ := filepath.Glob(w.path + "/t-*/0000000000000000000[012].log*"); len(left) > 0 {
				t.Errorf("left: %v", left)
			}
		})
	}
}

func TestOneJobDeletesAtATime(t *testing.T) {
	w := memWorld(t).open()
	defer w.close()
	deleted := 0
	later := trash{at: w.now, unlink: func() error { deleted++; return nil }}
	for range 2 {
		w.d.deleteLater(later)
		must(t, w.d.Tick(w.now))
	}
	if w.pump(); deleted != 1 {
		t.Errorf("%d deletions, want only that of the first job", deleted)
	}
	must(t, w.d.Tick(w.now))
	if w.pump(); deleted != 2 {
		t.Errorf("%d deletions after the next tick", deleted)
	}
	// A clean stop leaves nothing, also while a job runs.
	w.d.deleteLater(later)
	must(t, w.d.Tick(w.now))
	w.d.deleteLater(later)
	must(t, w.d.Close(true))
	if w.pump(); deleted != 4 {
		t.Errorf("%d of 4 deletions after a clean stop", deleted)
	}
}
