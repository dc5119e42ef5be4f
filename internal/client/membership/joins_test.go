package membership

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestOnlyAnUnbrokenSeriesOfQuickJoinsIsAFailure(t *testing.T) {
	type request struct {
		key         kmsg.Key
		pause, took time.Duration
	}
	refusals := func(seconds int) []request {
		return slices.Repeat([]request{{kmsg.FindCoordinator, time.Second, 0}, {kmsg.JoinGroup, 0, time.Millisecond}}, seconds)
	}
	outage, held := []request{{kmsg.JoinGroup, 14 * time.Second, 0}}, []request{{kmsg.JoinGroup, 0, 3 * time.Second}}
	for _, c := range []struct {
		name     string
		requests []request
		want     bool
	}{
		{"lasting refusals", refusals(24), true},
		{"refusals that end within the timeout, and a pause", append(refusals(15), request{kmsg.JoinGroup, 7 * time.Second, 0}), false},
		{"two restarts", slices.Concat(refusals(2), outage, outage), false},
		{"a rebalance between two faults", slices.Concat(refusals(14), held, refusals(14)), false},
		{"a success between two faults", slices.Concat(refusals(14), []request{{key: kmsg.SyncGroup}}, refusals(14)), false},
		{"a success after lasting refusals", append(refusals(24), request{key: kmsg.SyncGroup}), false},
	} {
		joins, now := Joins{Timeout: 15 * time.Second}, time.Now()
		for _, r := range c.requests {
			now = now.Add(r.pause + r.took)
			joins.note(r.key, now, r.took)
		}
		if got := joins.KeepFailing(); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

// There is no value for an unlimited timeout, so users give a very large one.
func TestTheLargestTimeoutDoesNotOverflow(t *testing.T) {
	if joins := (Joins{Timeout: math.MaxInt64}); joins.KeepFailing() {
		t.Error("the joins fail before the first one")
	}
}
