package observe

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestAThrottleDelaysWorkButNotForLong(t *testing.T) {
	const short = throttlePatience / 10
	for length, want := range map[time.Duration][]time.Duration{
		short:       {0, 0, short, short, 2 * short},
		time.Minute: {0, 0, throttlePatience, throttlePatience, throttlePatience},
	} {
		synctest.Test(t, func(t *testing.T) {
			throttle, began := NewThrottle(2), time.Now()
			starts := make([]time.Duration, len(want))
			var running sync.WaitGroup
			for i := range starts {
				running.Go(func() {
					throttle.Run(func() {
						starts[i] = time.Since(began)
						time.Sleep(length)
					})
				})
			}
			running.Wait()
			slices.Sort(starts)
			if !slices.Equal(starts, want) {
				t.Errorf("calls of %v start after %v, want %v", length, starts, want)
			}
		})
	}
}

// The check of the ACLs is half of the cost of a report with many groups.
func TestTheRightsForATopicAreCheckedOnceAndWithinTheThrottle(t *testing.T) {
	topics := func() []GroupTopic { return []GroupTopic{{Topic: "open"}, {Topic: "secret"}} }
	c := &Cluster{Serving: []int32{1}, Throttle: NewThrottle(1), Go: func(f func()) { go f() }}
	c.Ask = func(context.Context, int32, *Query) (*Report, error) {
		return &Report{Groups: []Group{{Name: "a", Topics: topics()}, {Name: "b", Topics: topics()}}}, nil
	}
	user, checks := AllRights(), 0
	user.Topic = func(name string) bool {
		checks++
		if len(c.Throttle.running) != 1 {
			t.Error("a check runs outside the throttle")
		}
		return name == "open"
	}
	groups := c.Gather(t.Context(), &Query{Groups: true}, user).Groups
	if checks != 2 || len(groups) != 2 || len(groups[1].Topics) != 1 || groups[1].Topics[0].Topic != "open" {
		t.Errorf("%d checks have left %+v", checks, groups)
	}
}
