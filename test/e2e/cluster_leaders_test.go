package e2e

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

// Nodes are restarted one after the other, and the controller returns their leadership. Producers
// wait no longer for the return than for the stop.
func TestLeadershipReturnsAfterRestarts(t *testing.T) {
	if !effort.Full() { // the full level compares two delays
		t.Parallel()
	}
	c := prepareThree(t).withoutDemotion()
	c.Set("leader.imbalance.check.interval.seconds=" + effort.Pick("1", "3"))
	c.Start(0, 1, 2)
	client := c.Client()
	admin := kadm.NewClient(client)
	c.topic(client, "t", 1, 2, 3)
	preferred := func(p kadm.PartitionDetail) bool { return p.Leader == p.Replicas[0] && len(p.ISR) == 3 }
	c.AwaitPartitions(admin, "t", "its preferred leader", preferred)
	s := newStream(t, c.Seeds(), "t", 1, streamRate)
	s.since(0, time.Now())

	// All three nodes coordinate groups. Members keep their partitions when the coordinator stops
	// and returns.
	var joined, lost atomic.Int64
	reading := make([]atomic.Int64, 9)
	var groups sync.WaitGroup
	defer groups.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for i := range reading {
		member, err := kgo.NewClient(append(brokertest.FastRetries(), c.Seeds(), kgo.ConsumerGroup(fmt.Sprint("g", i)), kgo.ConsumeTopics("t"),
			kgo.AutoCommitInterval(100*time.Millisecond),
			kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, m map[string][]int32) { joined.Add(int64(len(m))) }),
			kgo.OnPartitionsRevoked(func(context.Context, *kgo.Client, map[string][]int32) { lost.Add(1) }),
			kgo.OnPartitionsLost(func(context.Context, *kgo.Client, map[string][]int32) { lost.Add(1) }))...)
		if err != nil {
			t.Fatal(err)
		}
		groups.Go(func() {
			for ctx.Err() == nil {
				reading[i].Add(int64(member.PollFetches(ctx).NumRecords()))
			}
			member.CloseAllowingRebalance()
		})
	}
	wait.ForNoError(t, "the members", func() error {
		return errorUnless(joined.Load() == int64(len(reading)), "%d of %d groups have a member", joined.Load(), len(reading))
	})
	for round := range effort.Pick(1, 3) {
		s.forget(0)
		c.Nodes[0].Stop()
		s.since(0, time.Now())
		stop := s.forget(0)
		c.Start(0)
		c.AwaitPartitions(admin, "t", "all replicas in sync", func(p kadm.PartitionDetail) bool { return len(p.ISR) == 3 })
		start := s.forget(0)
		c.AwaitPartitions(admin, "t", "its preferred leader again", preferred)
		s.since(0, time.Now())
		back := s.forget(0)
		t.Logf("round %d: at most %s without an acknowledgement when the leader stops, %s when it starts, %s when it leads again", round, stop.Round(time.Millisecond),
			start.Round(time.Millisecond), back.Round(time.Millisecond))
		if effort.Full() && back > stop+time.Second {
			t.Errorf("%s without an acknowledgement when leadership returns, %s at the stop", back, stop)
		}
	}
	if n := lost.Load(); n > 0 {
		t.Errorf("members of groups have lost their partitions %d times", n)
	}
	for i := range reading {
		before := reading[i].Load()
		wait.ForNoError(t, "more records", func() error {
			return errorUnless(reading[i].Load() > before, "group %d reads none", i)
		})
	}
	cancel()
	groups.Wait()
	s.end()
	verify(t, c.Nodes[0], "t", s.sent, true)
	brokertest.StopAll(c.Nodes...)
}
