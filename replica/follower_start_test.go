package replica

import (
	"testing"

	"github.com/millrace/millrace/meta"
)

// The leader learns a follower's start after an upgrade, after retention, and from a new stream.
func TestAFollowerIsNotPreferredBelowItsStart(t *testing.T) {
	x := newWatchedPair(t, "1")
	x.setISR(1, 2)
	for range 3 {
		x.append(10)
		x.settle()
	}
	follower := x.partition(2)
	expectFrom := func(start int64) {
		t.Helper()
		x.settle()
		for offset := range follower.Log().LogEnd() + 1 {
			if id := x.partition(1).Preferred("", offset); (id == 2) != (offset >= start) {
				t.Errorf("at offset %d the leader prefers %d, want the follower from offset %d on", offset, id, start)
			}
		}
	}
	deleteBefore := func(offset int64) {
		t.Helper()
		before := follower.LogStart()
		x.must(follower.Log().DeleteBefore(offset))
		follower.noteLogStart(before)
	}
	deleteBefore(1)
	expectFrom(0) // a leader of an earlier release would close the stream

	x.apply(meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: meta.FollowerStartLevel})
	expectFrom(1)
	deleteBefore(2)
	expectFrom(2)

	follower.mu.following.receiver.Disconnected()
	x.must(follower.Log().DeleteBefore(3))
	x.connect()
	expectFrom(3)
}
