package coord

import (
	"testing"

	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/meta"
)

// A replica begins anew, and has passed the replayed offset again before the coordinator reads. The
// replayed records are not in the new log, like those whose tombstones the replica has missed.
func TestALogThatBeginsAnewUndoesTheCopy(t *testing.T) {
	x := newPair(t, 1, 0)
	fill(x.leader, "deleted", 0, 3000, 0)
	p, memory := x.follower.table.Lookup(meta.OffsetsTopic, 0), x.follower.groups.options.Group.Offsets
	wait.For(x.follower.t, "a copy", func() bool { return memory.Copies() > 1000*100 && p.HighWatermark() == 3000 })
	x.cut()
	x.leader.close(false)
	x.leader.begin(1) // with an empty disk
	x.leader.apply(meta.PartitionChangeRecord{TopicID: offsetsTopicID, Leader: meta.LeaderUnchanged, ISR: []int32{1}})
	fill(x.leader, "kept", 0, 4000, 0)
	if err := p.Log().ResetTo(0); err != nil {
		t.Fatal(err)
	}
	x.connect()
	wait.For(x.follower.t, "the new log", func() bool { return p.HighWatermark() == 4000 })
	x.fail(1)
	if deleted, kept := offsets(x.follower, "deleted"), offsets(x.follower, "kept"); deleted != 0 || kept != 4000 {
		t.Errorf("%d deleted offsets are there, and %d of 4000 others", deleted, kept)
	}
}
