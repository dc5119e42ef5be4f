package coord

import (
	"testing"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// The result of a worker reaches the state that has asked for it, and its records reach the log. A
// state that was dropped meanwhile gets none.
func TestAWorkerAnswersOnlyItsOwnState(t *testing.T) {
	w := newWorld(t, 1)
	jobs := make(chan func(), 2)
	w.groups.options.Go = func(work func()) { jobs <- work } // nothing runs yet
	var states []*group.Shard
	join := func() {
		r := &wire.ConsumerGroupHeartbeatRequest{GroupID: "g", MemberID: "m", SubscribedTopicRegex: wire.Str("t")}
		if code := w.ask("g", func(s *group.Shard, now int64) {
			states = append(states, s)
			s.ConsumerHeartbeat(now, &group.Client{}, r, new(wire.ConsumerGroupHeartbeatResponse))
		}).wait(t); code != wire.None {
			t.Fatal(code)
		}
	}
	afterJob := func() (logEnd int64) {
		(<-jobs)()
		w.ask("g", func(*group.Shard, int64) {}).wait(t)
		return w.table.Lookup(meta.OffsetsTopic, 0).Log().LogEnd()
	}
	join()
	w.apply(meta.PartitionChangeRecord{TopicID: offsetsTopicID, Leader: 1})
	wait.For(t, "a new state", func() bool {
		var current *group.Shard
		return w.ask("g", func(s *group.Shard, _ int64) { current = s }).wait(t) == wire.None && current != states[0]
	})
	join()
	before := afterJob()
	if dropped := states[0].TakeRecords(); len(dropped) > 0 {
		t.Errorf("the dropped state has written %s", dropped[0])
	}
	if after := afterJob(); after != before+1 {
		t.Errorf("the result has %d records in the log", after-before)
	}
}
