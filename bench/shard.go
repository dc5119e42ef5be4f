package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/internal/base/clock"
)

// Shard is one of several generators that run one workload together. They write to the same topics,
// and take turns with the numbered producers and consumers. They do not talk to each other: the
// workload and the time of the start determine the topics and the schedules. The zero value is the
// whole workload.
type Shard struct {
	Index int `json:"index"` // counted from 0
	Count int `json:"count"`
}

func (s Shard) String() string { return fmt.Sprintf("%d/%d", s.Index, s.Count) }

// owns reports whether the producer or consumer with this number runs in the shard.
func (s Shard) owns(number int) bool { return s.Count <= 1 || number%s.Count == s.Index }

// share returns how many of n numbered things belong to the shard.
func (s Shard) share(n int) int {
	if s.Count <= 1 {
		return n
	}
	return (n + s.Count - 1 - s.Index) / s.Count
}

// numbers yields the numbers below n that belong to the shard.
func (s Shard) numbers(n int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := s.Index; i < n && yield(i); i += max(1, s.Count) {
		}
	}
}

// Check returns an error if the workload cannot be divided in this way.
func (s Shard) Check(spec Spec) error {
	switch producers := spec.topics() * spec.Producers; {
	case s == Shard{}:
	case s.Count < 1 || s.Index < 0 || s.Index >= s.Count:
		return fmt.Errorf("shard %v: shards are counted from 0, so the first number must be below the second", s)
	case s.Count == 1:
	case producers < s.Count:
		return fmt.Errorf("each of the %d shards needs a producer, and the workload has %d: raise the number of producers", s.Count, producers)
	case spec.GroupProtocol:
		return errors.New("shards assign their partitions directly, because each verifies its own: turn the group protocol off")
	case spec.Backlog > 0 && spec.Topic != "":
		return errors.New("shards with a backlog create their topic themselves: omit its name")
	}
	return nil
}

// consumer identifies a consumer of a run.
type consumer struct{ group, topic, member int }

// consumers yields the consumers of this shard.
func (r *run) consumers() iter.Seq[consumer] {
	topics, members := r.spec.topics(), r.spec.Consumers
	return func(yield func(consumer) bool) {
		for i := range r.setup.Shard.numbers(r.spec.Groups * topics * members) {
			if !yield(consumer{i / members / topics, i / members % topics, i % members}) {
				return
			}
		}
	}
}

// trackersOf returns the trackers of a consumer's group and topic, by partition.
func (r *run) trackersOf(c consumer) []*tracker {
	return partOf(r.trackers[c.group], c.topic, r.spec.Partitions)
}

// reads reports whether a consumer of this shard reads the partition of a tracker.
func (r *run) reads(t *tracker) bool {
	s := &r.spec
	return r.setup.Shard.owns((t.group*s.topics()+t.topic)*s.Consumers + int(t.partition)%s.Consumers)
}

// startLead is the time on the clock of a run at Setup.StartAt. The run starts its threads in it.
const startLead = 500 * time.Millisecond

// planStart gives all shards the same clock and the same run id.
func (r *run) planStart() error {
	s := &r.setup
	if err := s.Shard.Check(r.spec); err != nil {
		return err
	}
	if s.StartAt.IsZero() {
		if s.Shard.Count > 1 {
			return errors.New("shards need a common start time")
		}
		return nil
	}
	now := time.Now()
	r.clock.zero = now.Add(s.StartAt.Sub(now) - startLead) // keeps the monotonic reading of now
	if s.Shard.Count > 1 {
		text, _ := json.Marshal(r.spec) // plain values cannot fail
		r.id = xxhash.Sum64(fmt.Append(text, s.StartAt.UnixNano(), s.Shard.Count))
	}
	return r.missedStart()
}

func (r *run) missedStart() error {
	if late := r.clock.now(); late > 0 {
		return fmt.Errorf("the run was ready %v too late for its start at %s: choose a later time",
			late.Round(time.Millisecond), r.setup.StartAt.UTC().Format(time.RFC3339))
	}
	return nil
}

// awaitStart waits until startLead before Setup.StartAt.
func (r *run) awaitStart(ctx context.Context) error {
	if r.setup.StartAt.IsZero() {
		return nil
	}
	if err := r.missedStart(); err != nil {
		return err
	}
	r.setPhase("waiting")
	return clock.Sleep(ctx, -r.clock.now())
}
