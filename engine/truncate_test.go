package engine

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/internal/vfs"
)

// afterRemove calls a function after each removal of a file.
type afterRemove struct {
	vfs.FS
	call func()
}

func (f *afterRemove) Remove(name string) error {
	defer f.call()
	return f.FS.Remove(name)
}

// A tick and NoteSync run beside a truncation, and must not raise the marks to the old end again.
func TestKillAfterATickInATruncation(t *testing.T) {
	for name, cut := range map[string]func(*Log, int64) error{"TruncateTo": (*Log).TruncateTo, "ResetTo": (*Log).ResetTo} {
		w := memWorld(t)
		mem := w.mem()
		hooked := &afterRemove{mem, func() {}}
		w.fs = hooked
		c := Config{SegmentBytes: 20 << 10}
		l := w.open().d.Log("t", testID, 0, c)
		for range 3 {
			w.mustAppend(l, batch(1, 5000, w.now), 0)
		}
		if _, err := l.Sync(); err != nil {
			t.Fatal(err)
		}
		var states []*vfs.Mem
		hooked.call = func() {
			if l.slot.mu.TryLock() { // otherwise the tick waits
				l.slot.mu.Unlock()
				l.tick(w.now, false)
				must(t, l.NoteSync())
				states = append(states, mem.CrashClone(rand.New(rand.NewPCG(1, 1)), 100))
			}
		}
		if err := cut(l, 2); err != nil || len(states) == 0 {
			t.Fatalf("%s: %d removals, %v", name, len(states), err)
		}
		hooked.call = func() {}
		w.close()
		for i, state := range states {
			w.fs = state
			if err := w.ready(w.open().d.Log("t", testID, 0, c)); err != nil {
				t.Errorf("%s, killed after removal %d: %v", name, i, err)
			}
			w.close()
		}
	}
}
