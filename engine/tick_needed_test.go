package engine

import "testing"

func TestTicksAreNeededOnlyForWork(t *testing.T) {
	w := memWorld(t).open()
	defer w.close()
	expect := func(when string, want bool) {
		t.Helper()
		if got := w.d.NeedsTicks(w.now + 5000); got != want {
			t.Errorf("%s: NeedsTicks is %v", when, got)
		}
	}
	tickAfter := func(ms int64) {
		t.Helper()
		w.now += ms
		must(t, w.d.Tick(w.now))
	}
	tickAfter(0)
	expect("empty", false)
	l := w.d.Log("t", testID, 0, Config{FlushMs: 2000})
	w.mustAppend(l, batch(1, 10, w.now), 1)
	expect("a record waits for its flush", true)
	w.flush(l)
	tickAfter(1000)
	expect("an open log", false)
	tickAfter(w.d.o.IdleAfter)
	expect("a log waits to be closed", true)
	w.pump()
	expect("a closed log", false)
	w.d.deleteLater(trash{at: w.now + 6000, unlink: func() error { return nil }})
	expect("a late deletion", false)
	tickAfter(2000)
	expect("a deletion is near", true)
}
