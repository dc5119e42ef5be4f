package client

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// Node 1 leads, node 2 is a broker, and node 3 is a controller.
func TestAControllerIsUpOnlyAfterAFreshMessage(t *testing.T) {
	lastFetchEnds := func(elapsed time.Duration) *time.Duration { // as in Kafka, 250 ms after the death of its sender
		if elapsed < 250*time.Millisecond {
			return new(elapsed + 250*time.Millisecond)
		}
		return new(elapsed - 250*time.Millisecond)
	}
	for name, c := range map[string]struct {
		heard func(elapsed time.Duration) *time.Duration
		want  string
	}{
		"it runs": {func(time.Duration) *time.Duration { return new(20 * time.Millisecond) }, "true after 200ms"},
		"it fetches as Kafka": {func(e time.Duration) *time.Duration {
			return new((e + 150*time.Millisecond) % (500 * time.Millisecond))
		}, "true after 900ms"},
		"it has just stopped":  {func(e time.Duration) *time.Duration { return new(e + 20*time.Millisecond) }, "false after 3s"},
		"its last fetch ends":  {lastFetchEnds, "false after 3.3s"},
		"it stopped long ago":  {func(e time.Duration) *time.Duration { return new(e + time.Minute) }, "false after 100ms"},
		"it has missed a term": {func(time.Duration) *time.Duration { return nil }, "false after 3s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			read := func(context.Context) (*QuorumState, error) {
				return &QuorumState{Leader: 1, hasTimes: true, Voters: []Voter{{ID: 1}, {ID: 2}, {ID: 3, Heard: c.heard(time.Since(begin))}}}, nil
			}
			q, _ := read(t.Context())
			all, err := confirmControllers(t.Context(), q, []int32{2}, read)
			if err != nil || len(all) != 2 || !all[0].Up {
				t.Fatalf("%s: %+v, %v", name, all, err)
			}
			if got := fmt.Sprint(all[1].Up, " after ", time.Since(begin)); got != c.want {
				t.Errorf("%s: %s, want %s", name, got, c.want)
			}
		})
	}
}

func TestOnlyNodesWithoutABrokerAreControllers(t *testing.T) {
	q := &QuorumState{Leader: 5, hasTimes: true, Voters: []Voter{{ID: 1}, {ID: 5, Endpoints: []string{"CONTROLLER://[::1]:9093"}}},
		Observers: []Voter{{ID: -1}, {ID: 2}, {ID: 3, Lag: 7}, {ID: 5}}}
	if got := fmt.Sprint(q.Controllers([]int32{1, 2})); got != "[{3  false false false 7} {5 [::1]:9093 true true true 0}]" {
		t.Error(got)
	}
	if all, err := confirmControllers(t.Context(), q, []int32{1, 2, 3, 5}, nil); all != nil || err != nil { // it must send no request
		t.Errorf("%v, %v", all, err)
	}
}
