package coord

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestARequestWaitsForAtMostOnePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Gate
		var passed atomic.Int32
		pass := func() { g.Pass(func() { passed.Add(1) }) }
		want := func(n int32, when string) {
			t.Helper()
			synctest.Wait()
			if passed.Load() != n {
				t.Fatalf("%s: %d requests have passed, want %d", when, passed.Load(), n)
			}
		}
		pass()
		want(1, "without a pause")
		g.Pause(time.Second)
		pass()
		want(1, "in a pause")
		g.Pause(2 * time.Second)
		pass()
		time.Sleep(time.Second)
		want(2, "in the second pause")
		time.Sleep(time.Second)
		want(3, "after its time")
		g.Pause(time.Second)
		pass()
		g.Pause(0)
		pass()
		want(5, "after an early end")
	})
}
