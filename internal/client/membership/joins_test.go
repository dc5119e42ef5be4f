package membership

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestOnlyThePausesBetweenFailedJoinsCount(t *testing.T) {
	var joins Joins
	now := time.Now()
	for i, step := range []struct {
		key               kmsg.Key
		pause, took, want time.Duration
	}{
		{kmsg.JoinGroup, 0, time.Millisecond, 0},
		{kmsg.JoinGroup, 0, time.Minute, 0}, // a long rebalance, during which the coordinator moves
		{kmsg.FindCoordinator, time.Second, 0, 0},
		{kmsg.JoinGroup, time.Second, time.Minute, 2 * time.Second},
		{kmsg.JoinGroup, time.Second, 0, 3 * time.Second},
		{kmsg.SyncGroup, 0, 0, 0},
		{kmsg.JoinGroup, time.Hour, 0, 0},
	} {
		now = now.Add(step.pause + step.took)
		joins.note(step.key, now, step.took)
		if got := joins.FailingFor(); got != step.want {
			t.Errorf("step %d: got %v, want %v", i, got, step.want)
		}
	}
}
