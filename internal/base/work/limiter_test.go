package work

import (
	"slices"
	"testing"
)

func TestLimiterStartsWaitingTasksInOrder(t *testing.T) {
	l := Limiter{Max: 2}
	var started []int
	for i := range 4 {
		l.Acquire(func() { started = append(started, i) })
	}
	for released, want := range [][]int{{0, 1}, {0, 1, 2}, {0, 1, 2, 3}, {0, 1, 2, 3}} {
		if !slices.Equal(started, want) || l.Len() != 4-released {
			t.Fatalf("after %d releases: started %v, want %v; %d run or wait", released, started, want, l.Len())
		}
		l.Release()
	}
	if l.Len() != 0 {
		t.Errorf("%d tasks are left", l.Len())
	}
}
