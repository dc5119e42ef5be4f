package coord

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/base/sleep"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire"
)

// The reads of the large partitions never end here, so a small one must not need a single one of them.
func TestSmallPartitionsLoadFirst(t *testing.T) {
	large := int32(max(1, sleep.Cores()/2))
	small, empty := large, large+1
	partitions := large + 2
	groupIn := func(partition int32) string {
		for i := 0; ; i++ {
			if id := fmt.Sprint("g", i); Partition(id, partitions) == partition {
				return id
			}
		}
	}
	w := newWorld(t, int(partitions))
	w.commit(groupIn(small), 1).wait(t)
	for p := range large {
		for offset := range int64(10) {
			w.commit(groupIn(p), offset).wait(t)
		}
	}
	w.ungated = fmt.Sprintf("offsets-%d/", small)
	w.restart(int(partitions), true)
	w.groups.o.loadPatience = patience
	gate := make(chan struct{})
	w.reads.Store(&gate)
	open := func() {
		if w.reads.Swap(nil) != nil {
			close(gate)
		}
	}
	defer open()
	for p := range large {
		w.groups.Load(p)
	}
	wait.For(t, "the reads of the large partitions", func() bool { return w.gated.Load() >= int64(large) })
	for _, p := range []int32{empty, small} {
		if code := w.ask(groupIn(p), func(*group.Shard, int64) {}).wait(t); code != wire.None {
			t.Errorf("partition %d: %v", p, code)
		}
	}
	open()
	for p := range large {
		if got := w.committed(groupIn(p)); got != 9 {
			t.Errorf("the group of partition %d is at %d", p, got)
		}
	}
}

func TestLoadOrderWakesTheNextShard(t *testing.T) {
	o := loadOrder{atOnce: 1}
	newShard := func() *shard { return &shard{wake: make(chan struct{}, 1)} }
	a, b := newShard(), newShard()
	c := newShard()
	if !o.admits(a, 100) || o.admits(b, 100) || !o.admits(c, 0) || o.admits(a, 90) {
		t.Fatal("only the smallest load may read, and of equal ones the first")
	}
	if o.admits(c, 500) || len(a.wake) != 1 { // its size was unknown before the log was open
		t.Fatal("a load that has turned out large keeps its place")
	}
	o.leave(a)
	if len(b.wake) != 1 || len(c.wake) != 0 || !o.admits(b, 100) {
		t.Error("the end of a load does not wake the next smallest one")
	}
}
