package e2e

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire"
)

// A cluster of release 0.2.0 is upgraded node by node while a classic group reads. Consumer
// groups are refused until the last node is upgraded. Then the members change to the new protocol
// one by one, and back. Each record is read once, and the commits end at the ends of the log.
func TestGroupsChangeTheirProtocolAfterAnUpgrade(t *testing.T) {
	effort.OnlyFull(t, "restarts three nodes and six members one after the other")
	t.Parallel()
	c := prepareThree(t)
	for _, b := range c.Nodes {
		b.Command[0] = releaseBinary(t, "0.2.0")
		b.Set("offsets.topic.num.partitions=3", "group.initial.rebalance.delay.ms=0")
	}
	c.Start(0, 1, 2)
	client := c.Client()
	admin := kadm.NewClient(client)
	createTopic(t, admin, 6, 3, nil, "t")
	c.AwaitInSync(admin, "t")
	s := newStream(t, c.Seeds(), "t", 6, 500)
	g := &changingGroup{t: t, cluster: c, admin: admin, read: map[[2]int64]int{}}
	for i := range g.members {
		g.replace(i)
	}
	g.await("classic")

	for i, b := range c.Nodes {
		if i > 0 {
			got, err := client.Broker(1).RetriableRequest(bounded(t), &kmsg.ConsumerGroupHeartbeatRequest{Group: "g", MemberID: "early"})
			if err != nil || wire.Code(got.(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode) != wire.UnsupportedVersion {
				t.Errorf("with %d upgraded nodes: %+v, %v", i, got, err)
			}
		}
		b.Stop()
		b.Command[0] = millrace
		c.Start(i)
		c.AwaitInSync(admin, "t")
		c.AwaitInSync(admin, "__consumer_offsets")
		g.await("classic")
	}
	for id := 1; id <= len(c.Nodes); id++ {
		wait.ForNoError(t, "consumer groups on each node", func() error {
			got, err := client.Broker(id).RetriableRequest(bounded(t), &kmsg.ConsumerGroupHeartbeatRequest{})
			return errorUnless(err == nil && wire.Code(got.(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode) == wire.InvalidRequest, "%+v, %v", got, err)
		})
	}
	for i := range g.members {
		g.replace(i, kgo.ServerSideBalancer())
		g.await("consumer")
	}
	for i, kind := range []string{"consumer", "consumer", "classic"} {
		g.replace(i)
		g.await(kind)
	}

	s.end()
	ends, err := admin.ListEndOffsets(bounded(t), "t")
	if err != nil {
		t.Fatal(err)
	}
	wait.ForNoError(t, "the last commits", func() error {
		committed, err := admin.FetchOffsets(bounded(t), "g")
		for p, end := range ends["t"] {
			if at := committed["t"][p].At; err == nil && at != end.Offset {
				return errorUnless(false, "partition %d is at %d of %d", p, at, end.Offset)
			}
		}
		return err
	})
	for _, stop := range g.members {
		stop()
	}
	for p, end := range ends["t"] {
		for offset := range end.Offset {
			if n := g.read[[2]int64{int64(p), offset}]; n != 1 {
				t.Fatalf("offset %d of partition %d was read %d times", offset, p, n)
			}
		}
	}
	t.Logf("%d records", len(g.read))
}

// changingGroup has three members, which commit what they have read before they give it up.
type changingGroup struct {
	t       *testing.T
	cluster *three
	admin   *kadm.Client
	members [3]func() // stop the members

	mu   sync.Mutex
	read map[[2]int64]int // number of reads by partition and offset
	last [3]time.Time     // when each member has last read a record
}

func (g *changingGroup) replace(i int, opts ...kgo.Opt) {
	if g.members[i] != nil {
		g.members[i]()
	}
	commit := func(c *kgo.Client) error { return c.CommitUncommittedOffsets(within(g.t, wait.Limit)) }
	c, err := kgo.NewClient(append(opts, g.cluster.Seeds(), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.HeartbeatInterval(200*time.Millisecond), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.OnPartitionsRevoked(func(_ context.Context, c *kgo.Client, _ map[string][]int32) {
			if err := commit(c); err != nil {
				g.t.Logf("member %d commits before a revocation: %v", i, err)
			}
		}))...)
	if err != nil {
		g.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var polling sync.WaitGroup
	polling.Go(func() {
		for ctx.Err() == nil {
			turn, done := context.WithTimeout(ctx, 100*time.Millisecond)
			c.PollFetches(turn).EachRecord(func(r *kgo.Record) {
				g.mu.Lock()
				defer g.mu.Unlock()
				g.read[[2]int64{int64(r.Partition), r.Offset}]++
				g.last[i] = time.Now()
			})
			done()
			_ = commit(c) // a classic rebalance may refuse it, and the next commit has the offsets again
			c.AllowRebalance()
		}
	})
	g.members[i] = sync.OnceFunc(func() {
		cancel()
		polling.Wait()
		c.CloseAllowingRebalance()
	})
	g.t.Cleanup(g.members[i])
}

// await waits until the group is stable with a type, and each member has read a record since.
func (g *changingGroup) await(kind string) {
	g.t.Helper()
	wait.ForNoError(g.t, "a stable "+kind+" group", func() error {
		list, err := g.admin.ListGroupsByType(bounded(g.t), []string{kind}, "Stable")
		return errorUnless(err == nil && len(list) == 1, "%v, %v", list, err)
	})
	since := time.Now()
	wait.For(g.t, "records at each member", func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.last[0].After(since) && g.last[1].After(since) && g.last[2].After(since)
	})
}
