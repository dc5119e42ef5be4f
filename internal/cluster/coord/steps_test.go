package coord

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// submitSteps gives a stepped task to a shard.
func (w *world) submitSteps(partition int32, step func(s *group.Shard, now int64) bool) *result {
	r := &result{done: make(chan struct{})}
	w.groups.SubmitTo(partition, NewSteppedTask(100, step, func(code wire.Code) { r.code = code; close(r.done) }))
	return r
}

// fill commits an offset of the topic t for n groups, which must have one shard.
func (w *world) fill(n int) (ids []string) {
	var last *result
	for i := range n {
		ids = append(ids, fmt.Sprintf("g%04d", i))
		last = w.commit(ids[i], 1)
	}
	last.wait(w.t)
	return ids
}

func TestATaskPassesARequestForManyGroups(t *testing.T) {
	w := newWorld(t, 1)
	ids := w.fill(100)
	var order []int // owned by the shard
	done := make(chan []wire.Code, 1)
	w.groups.SubmitEach(w.image, ids, 1000, func(_ *group.Shard, _ int64, i int) {
		order = append(order, i)
		if i == 40 {
			w.ask("other", func(*group.Shard, int64) { order = append(order, -1) })
		}
	}, func(codes []wire.Code) { done <- codes })
	if codes := <-done; slices.Max(codes) != wire.None {
		t.Fatal(codes)
	}
	if at := slices.Index(order, -1); at != 41 || len(order) != 101 {
		t.Errorf("the task has arrived in step 40, and the order is %v", order)
	}
	if queued := w.groups.queued.Load(); queued != 0 {
		t.Errorf("%d bytes are still counted", queued)
	}
}

func TestShardsTakeTurnsWithTheirSteps(t *testing.T) {
	w := newWorld(t, 2)
	<-w.groups.stepping
	var steps [2]atomic.Int32
	var results []*result
	for p := range int32(2) {
		results = append(results, w.submitSteps(p, func(*group.Shard, int64) bool { return steps[p].Add(1) < 100 }))
	}
	for _, id := range []string{"a", "b", "a", "b"} { // one for each shard
		w.commit(id, 1).wait(t)
	}
	if a, b := steps[0].Load(), steps[1].Load(); a != 1 || b != 1 {
		t.Errorf("%d and %d steps have run without the turn", a, b)
	}
	w.groups.stepping <- struct{}{}
	for _, r := range results {
		if code := r.wait(t); code != wire.None {
			t.Error(code)
		}
	}
}

func TestASteppedTaskEndsWithItsState(t *testing.T) {
	w := newWorld(t, 1)
	r := w.submitSteps(0, func(*group.Shard, int64) bool { return true })
	w.commit("g", 1).wait(t)
	w.apply(meta.PartitionChangeRecord{TopicID: offsetsTopicID, Leader: 1})
	w.groups.Changed()
	if code := r.wait(t); code != wire.NotCoordinator {
		t.Errorf("the code is %v", code)
	}
	wait.For(t, "the turn to come back", func() bool { return len(w.groups.stepping) == 1 })
}

// A commit waits for the flush of all earlier records, so only a few tombstones may be ahead of it.
func TestTombstonesAreWrittenInSmallBatches(t *testing.T) {
	for _, cause := range []string{"deletion", "expiry"} {
		t.Run(cause, func(t *testing.T) {
			w := newWorld(t, 1)
			const groups = 4000
			w.fill(groups)
			before, end := len(w.batches(0)), w.table.Lookup(meta.OffsetsTopic, 0).HighWatermark()
			if cause == "deletion" {
				w.groups.TopicsRemoved([]*meta.Topic{{Name: "t"}})
			} else {
				w.now.Add(8 * 24 * 3600_000)
				w.groups.Changed()
			}
			wait.For(t, "all tombstones", func() bool { return w.table.Lookup(meta.OffsetsTopic, 0).HighWatermark() >= end+groups })
			for _, b := range w.batches(0)[before:] {
				if len(b) > stepBytes {
					t.Errorf("a batch has %d bytes", len(b))
				}
			}
		})
	}
}

// stoppedShard returns a loaded shard that no goroutine runs, so that a test can be its guest.
func (w *world) stoppedShard() *shard {
	s := newShard(&w.groups.runner, w.table.Lookup(meta.OffsetsTopic, 0))
	if err := s.load(); err != nil {
		w.t.Fatal(err)
	}
	s.serving = true
	s.armed = 1
	return s
}

func TestAGuestDoesBoundedWork(t *testing.T) {
	for _, c := range []struct {
		name string
		// The guest finds so many tasks of other clients, and adds its own.
		quick, slow int
		want        int
	}{
		{"its own task", 0, 0, 1},
		{"a long queue", 1000, 0, guestTasks},
		{"a long task", 2, 1, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newWorld(t, 1).stoppedShard()
			decided := 0
			add := func(quick bool) {
				task := NewTask(0, func(*group.Shard, int64) { decided++ }, noResponse)
				task.Quick = quick
				s.put(task.asJob())
			}
			s.mu.Lock()
			for i := range c.quick + c.slow + 1 {
				add(i < c.quick || i == c.quick+c.slow)
			}
			s.mu.Unlock()
			<-s.wake
			s.runAsGuest()
			if decided != c.want {
				t.Errorf("the guest has decided %d tasks, want %d", decided, c.want)
			}
			if left := !s.queue.Empty(); left != (len(s.wake) > 0) {
				t.Errorf("tasks are left: %v, but the shard has %d signals", left, len(s.wake))
			}
		})
	}
}

func TestTasksBehindTheRestOfAGuestAreNotForgotten(t *testing.T) {
	s := newWorld(t, 1).stoppedShard()
	add := func() { s.put(NewTask(0, func(*group.Shard, int64) {}, noResponse).asJob()) }
	add()
	s.runAsGuest() // moves the task to the queue, and leaves it there
	add()
	<-s.wake // the signals of both tasks
	if err := s.round(s.now, asOwner); err != nil || len(s.wake) == 0 {
		t.Errorf("the second task waits without a signal (%v)", err)
	}
}

func TestAGuestLeavesLongResponsesAndLargeGroups(t *testing.T) {
	s := newWorld(t, 1).stoppedShard()
	s.pending.responses.push(&job{done: func(wire.Code) { t.Error("a guest has sent a long response") }})
	s.runAsGuest()
	s.inFlight, s.pending = s.pending, round{}
	s.batchEnded(nil, nil)

	s = newWorld(t, 1).stoppedShard()
	join := &wire.ConsumerGroupHeartbeatRequest{GroupID: "large", MemberID: "m"}
	for i := range guestGroup / 64 {
		join.SubscribedTopicNames = append(join.SubscribedTopicNames, fmt.Sprint("t", i))
	}
	s.state.machine().(*group.Shard).ConsumerHeartbeat(s.now, &group.Client{}, join, new(wire.ConsumerGroupHeartbeatResponse))
	if !s.guestMayDecide(&job{quick: true, key: "small"}, 0) || s.guestMayDecide(&job{quick: true, key: "large"}, 0) {
		t.Error("a guest does not tell the groups apart")
	}
}
