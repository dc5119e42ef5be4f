package engine

import (
	"fmt"
	"sync"
	"testing"
)

// A clean stop closes all logs, and does not wait for one before it closes the next.
func TestLogsAreClosedAtTheSameTime(t *testing.T) {
	w := memWorld(t)
	o := w.options()
	calls := 0
	o.Each = func(n int, do func(i int)) {
		calls += n
		var all sync.WaitGroup
		for i := range n {
			all.Go(func() { do(i) })
		}
		all.Wait()
	}
	d, err := OpenDir(o)
	if err != nil {
		t.Fatal(err)
	}
	w.d = d
	const logs = 2 * syncEach
	for i := range logs {
		w.mustAppend(w.d.Log(fmt.Sprint("t", i), testID, 0, Config{}), batch(1, 10, w.now), 1)
	}
	w.close()
	if calls != logs {
		t.Errorf("%d of %d logs were closed together", calls, logs)
	}
	w.open()
	for i := range logs {
		l := w.d.Log(fmt.Sprint("t", i), testID, 0, Config{})
		if err := w.ready(l); err != nil || l.LogEnd() != 1 {
			t.Errorf("%s ends at %d: %v", l.files.dirName, l.LogEnd(), err)
		}
	}
}
