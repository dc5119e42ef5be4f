package staleness

import "testing"

func TestWatch(t *testing.T) {
	var w Watch
	var now int64
	for i, step := range []struct {
		beats                  int
		every, applied, newest int64
		stale                  bool
		why                    string
	}{
		{100, 100, 5, 5, false, "an idle cluster"},
		{9, 100, 5, 6, false, "a short wait"},
		{9, 100, 6, 90, false, "progress begins the wait again"},
		{1, 60_000, 6, 90, false, "a pause of the observer counts as one step"},
		{1, 100, 6, 91, true, "no progress for the limit"},
		{50, 100, 6, 95, true, "still no progress"},
		{1, 100, 94, 96, true, "a part of the missed metadata"},
		{1, 100, 95, 97, false, "all missed metadata, in a busy cluster"},
	} {
		was, changes := w.Stale(), 0
		for range step.beats {
			now += step.every
			if w.Note(step.applied, step.newest, now, 1000) {
				changes++
			}
		}
		if w.Stale() != step.stale || changes > 1 || (changes == 1) != (was != step.stale) {
			t.Errorf("step %d, %s: stale %v after %d changes", i, step.why, w.Stale(), changes)
		}
	}
}
