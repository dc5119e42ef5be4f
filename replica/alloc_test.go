//go:build !race

package replica

import (
	"testing"

	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/wire/record"
)

// From its append to the acknowledgement of the follower a batch allocates nothing. The disk in
// memory makes one copy of it.
func TestReplicationOfABatchAllocatesNothing(t *testing.T) {
	x := newPair(t, "millrace.durability", "os")
	x.connect()
	x.settle()
	var builder record.Builder
	builder.Reset(record.BuildOptions{})
	builder.Add(1000, nil, make([]byte, 1000))
	_, b, err := builder.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	p := x.partition(1)
	var down, up []byte
	var h peer.Header
	acked := 0
	w := &AckWaiter{Done: func(*AckWaiter, error) { acked++ }}
	send := func(frames []byte, receive func(h *peer.Header, body []byte, now int64) error) {
		for len(frames) > 0 {
			var err error
			if h, err = peer.ParseHeader(frames); err != nil {
				t.Fatal(err)
			}
			if err := receive(&h, frames[peer.HeaderSize:][:h.Length], 1000); err != nil {
				t.Fatal(err)
			}
			frames = frames[peer.HeaderSize+h.Length:]
		}
	}
	once := func() {
		if w.queued {
			t.Fatal("the last batch was not acknowledged")
		}
		if _, _, err := p.Append(b, AppendOptions{All: true, Now: 1000}, w); err == ErrWait {
			x.work()
			return
		} else if err != nil {
			t.Fatal(err)
		}
		down, _, _ = x.sender.Next(down[:0], false)
		send(down, x.receiver.Receive)
		up = x.receiver.Next(up[:0])
		send(up, x.sender.Receive)
		x.work()
	}
	x.append(100) // opens the log
	x.settle()
	for range 100 {
		once()
	}
	n := testing.AllocsPerRun(1000, once)
	if n > 1 || acked != 1101 {
		t.Errorf("%.0f allocations, %d of 1101 batches acknowledged", n, acked)
	}
}

func TestAFlushOutsideTheJournalIsPassedOnWithoutAnAllocation(t *testing.T) {
	p := newTrio(t).partition(1)
	b := &groupCommit{committer: &committer{dir: p.Log().Dir()}}
	b.partitions = append(b.partitions, p)
	b.logs = append(b.logs, p.Log())
	b.committed = append(b.committed, false)
	if n := testing.AllocsPerRun(10, b.holdBack); n != 0 || b.partitions[0] == nil {
		t.Errorf("%v allocations, or the partition is held back", n)
	}
}
