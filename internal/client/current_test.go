package client

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// The controller has committed 10 records. Each case says how the brokers 1 and 2 respond.
func TestTheSearchForCurrentMetadata(t *testing.T) {
	type broker func(ctx context.Context, id int32, elapsed time.Duration) (*QuorumState, error)
	endingAt := func(end func(time.Duration) int64) broker {
		return func(_ context.Context, id int32, elapsed time.Duration) (*QuorumState, error) {
			// Kafka appends records all the time, so the committed end moves on.
			return &QuorumState{committed: 10 + elapsed.Milliseconds(), Observers: []Voter{{ID: id, LogEnd: end(elapsed)}}}, nil
		}
	}
	failing := func(err error) broker {
		return func(context.Context, int32, time.Duration) (*QuorumState, error) { return nil, err }
	}
	current := endingAt(func(elapsed time.Duration) int64 { return 10 + elapsed.Milliseconds() })
	late := endingAt(func(elapsed time.Duration) int64 { return 5 + elapsed.Milliseconds() })
	stuck := endingAt(func(time.Duration) int64 { return 9 })
	silent := func(ctx context.Context, _ int32, _ time.Duration) (*QuorumState, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	unlisted := func(context.Context, int32, time.Duration) (*QuorumState, error) {
		return &QuorumState{committed: 10}, nil
	}
	for want, brokers := range map[string][2]broker{
		"broker 1 after 0s, quorum true, error false":    {current, silent},
		"broker 1 after 10ms, quorum true, error false":  {late, current},
		"broker 2 after 500ms, quorum true, error false": {stuck, current},
		"broker 2 after 510ms, quorum true, error false": {silent, late},
		"broker 2 after 0s, quorum true, error false":    {failing(kerr.NotLeaderForPartition), unlisted},
		"broker 1 after 5s, quorum true, error true":     {stuck, stuck},
		"broker 1 after 5s, quorum false, error true":    {silent, silent},
		"broker 1 after 0s, quorum false, error true":    {failing(kerr.ClusterAuthorizationFailed), silent},
		"broker 1 after 0s, quorum false, error false":   {failing(nil), silent}, // the brokers lack the API
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			begin := time.Now()
			r := firstConfirmed(ctx, []int32{1, 2}, func(ctx context.Context, id int32) (*QuorumState, error) {
				return brokers[id-1](ctx, id, time.Since(begin))
			})
			if got := fmt.Sprintf("broker %d after %s, quorum %t, error %t", r.broker, time.Since(begin), r.quorum != nil, r.err != nil); got != want {
				t.Errorf("%s, want %s", got, want)
			}
		})
	}
}
