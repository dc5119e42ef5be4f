package engine

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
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
	w.pump()
	if deleted != 1 {
		t.Errorf("%d deletions, want only that of the first job", deleted)
	}
	must(t, w.d.Tick(w.now))
	w.pump()
	if deleted != 2 {
		t.Errorf("%d deletions after the next tick", deleted)
	}
	// A clean stop leaves nothing, also while a job runs.
	w.d.deleteLater(later)
	must(t, w.d.Tick(w.now))
	w.d.deleteLater(later)
	must(t, w.d.Close(true))
	w.pump()
	if deleted != 4 {
		t.Errorf("%d of 4 deletions after a clean stop", deleted)
	}
}

// Appends continue while a step waits for the disk.
func TestDeletionKeepsUpWithAppends(t *testing.T) {
	skipIfShort(t)
	const steps = 20
	for _, tc := range []struct {
		name        string
		perStep     int64
		truncations int
	}{
		{"a moderate load", vfs.EraseStep / 4, steps},
		{"a stream", 3 * vfs.EraseStep, 6}, // one small step, and then steps of four units
	} {
		t.Run(tc.name, func(t *testing.T) {
			fs := &truncationSpy{FS: vfs.OS}
			w := newWorld(t, fs, t.TempDir())
			o, pauses := w.options(), 0
			o.Pause = func() { pauses++ }
			var err error
			w.d, err = OpenDir(o)
			must(t, err)
			defer w.close()
			must(t, w.d.Tick(w.now))
			l := w.d.Log("t", testID, 0, Config{})
			w.mustAppend(l, batch(1, 100, w.now), 1)
			w.pump()

			name := "t-0/" + offsetName(7, logSuffix) + deletedSuffix
			must(t, errors.Join(os.WriteFile(w.d.path(name), nil, 0o644), os.Truncate(w.d.path(name), steps*vfs.EraseStep)))
			truncations := 0
			fs.truncated = func() {
				if truncations++; truncations <= tc.truncations {
					w.mustAppend(l, batch(1, int(tc.perStep), w.now), 1)
				}
			}
			w.d.deleteAll([]trash{w.d.fileAsTrash(name)}, w.now)
			wantPauses := steps
			if tc.perStep > vfs.EraseStep {
				wantPauses = 0
			}
			if truncations != tc.truncations || pauses != wantPauses {
				t.Errorf("%d steps and %d pauses, want %d and %d", truncations, pauses, tc.truncations, wantPauses)
			}
		})
	}
}

// truncationSpy calls truncated after each truncation of a deleted file.
type truncationSpy struct {
	vfs.FS
	truncated func()
}

type spiedTrash struct {
	vfs.File
	fs *truncationSpy
}

func (s *truncationSpy) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := s.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, deletedSuffix) {
		return f, err
	}
	return spiedTrash{f, s}, nil
}

func (f spiedTrash) Truncate(size int64) error {
	defer f.fs.truncated()
	return f.File.Truncate(size)
}
