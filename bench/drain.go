package bench

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/base/clock"
)

// drainTimeout is how long the drain waits while no record arrives.
const drainTimeout = 10 * time.Second

// quietTime is how long the end offsets must stay the same before a shard assumes that the
// producers of the other shards have ended.
const quietTime = 2 * time.Second

// drain waits until every group has read every partition to its end and has received as many
// records as were acknowledged.
func (r *run) drain(ctx context.Context) {
	ends, err := r.finalEnds(ctx)
	for _, group := range r.trackers {
		for p, t := range group {
			t.end = ends[p]
		}
	}
	if err != nil {
		r.errors.note("end offsets of the partitions: %v", err)
		if slices.Max(ends) < 0 {
			return
		}
	}
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	last, since := int64(-1), time.Now()
	for !r.drained() {
		if n := r.consumed(); n > last {
			last, since = n, time.Now()
		}
		if time.Since(since) > drainTimeout {
			return // the verdict reports the missing records
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// finalEnds returns the end offsets after the last record of the run.
func (r *run) finalEnds(ctx context.Context) (ends []int64, err error) {
	for {
		before := ends
		r.endsAt = r.clock.now()
		ends, err = r.topic.ends(ctx)
		if err != nil || r.setup.Shard.Count <= 1 || slices.Equal(before, ends) {
			return ends, err
		}
		if err := clock.Sleep(ctx, quietTime); err != nil {
			return ends, err
		}
	}
}

func (r *run) drained() bool {
	acked := r.acked.Load()
	for _, group := range r.trackers {
		var n int64
		for _, t := range group {
			if r.reads(t) && t.position.Load() < t.end {
				return false
			}
			n += t.consumed.Load()
		}
		// A shard does not know how many records the others have sent.
		if n < acked && r.setup.Shard.Count <= 1 {
			return false
		}
	}
	return true
}
