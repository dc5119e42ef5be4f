package work

import (
	"slices"
	"testing"
)

func TestASmallJobPassesTheLargeOnesThatWait(t *testing.T) {
	p := Pool{max: 1}
	var large LargeJobs
	large.init(&p)
	var order []string
	release := make(chan struct{})
	for _, name := range []string{"first", "second", "third"} {
		large.Go(func() {
			<-release
			order = append(order, name)
		})
	}
	p.Go(func() { order = append(order, "small") })
	if large.Waiting() != 2 {
		t.Errorf("%d large jobs wait, not 2", large.Waiting())
	}
	close(release)
	p.Stop()
	if want := []string{"first", "small", "second", "third"}; !slices.Equal(order, want) {
		t.Errorf("the jobs ran in the order %v, not %v", order, want)
	}
}
