package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

// groupsUnderFire is a broker that is killed repeatedly, with its clients.
type groupsUnderFire struct {
	t    *testing.T
	addr string
	stop chan struct{}
	all  sync.WaitGroup

	produced atomic.Int64
	acked    [committers]atomic.Int64 // last acknowledged offset of each committer without members
	consumed [2]atomic.Int64          // records that the members of the groups have committed
}

const (
	firePartitions = 6
	committers     = 20
)

var fireGroups = [2]string{"steady", "churning"}

// Every acknowledged commit survives kill -9 of the broker, for groups with and without members.
// Committed offsets never decrease. Groups continue without help, even after a kill in the middle
// of a rebalance, and reach the end.
func TestKillUnderGroups(t *testing.T) {
	t.Parallel()
	n := *kills
	if testing.Short() {
		n = min(n, 3)
	}
	b := startAtFixedAddress(t, "log.dirs="+t.TempDir())
	if _, err := kadm.NewClient(b.Client()).CreateTopics(bounded(t), firePartitions, 1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	f := &groupsUnderFire{t: t, addr: b.Kafka, stop: make(chan struct{})}
	seed := effort.Seed(t)
	var producing sync.WaitGroup
	stopProducing := make(chan struct{})
	producing.Go(func() { f.produce(stopProducing) })
	endProducing := sync.OnceFunc(func() {
		close(stopProducing)
		producing.Wait()
	})
	defer endProducing()
	endGroups := sync.OnceFunc(func() {
		close(f.stop)
		f.all.Wait()
	})
	defer endGroups()
	for i := range effort.Pick(3, committers) { // each one commits as fast as it can
		f.all.Go(func() { f.commit(i) })
	}
	for range 3 {
		f.all.Go(func() { f.consume(0, func() time.Duration { return 0 }) })
	}
	for i := range uint64(4) {
		life := rand.New(rand.NewPCG(seed, 2+i))
		f.all.Go(func() {
			f.consume(1, func() time.Duration { return 200*time.Millisecond + time.Duration(life.Int64N(int64(time.Second))) })
		})
	}
	f.all.Go(f.watch)
	random := rand.New(rand.NewPCG(seed, 1))
	for kill := range n {
		before := [2]int64{f.consumed[0].Load(), f.consumed[1].Load()}
		stored := f.acked[0].Load()
		wait.ForNoError(t, "the groups to continue", func() error {
			steady := f.consumed[0].Load() - before[0]
			churning := f.consumed[1].Load() - before[1]
			commits := f.acked[0].Load() - stored
			return errorUnless(steady > 0 && churning > 0 && commits > 0, "kill %d: %d and %d records, %d commits", kill, steady, churning, commits)
		})
		<-time.After(time.Duration(random.Int64N(int64(300 * time.Millisecond)))) // a random moment
		b.KillAndRestart()
		if t.Failed() {
			break
		}
	}
	endProducing()
	wait.ForNoError(t, "the groups to reach the end", func() error {
		steady, churning := f.lag(0), f.lag(1)
		return errorUnless(t.Failed() || (steady == 0 && churning == 0), "%d and %d records are left", steady, churning)
	})
	endGroups()
	t.Logf("%d kills, %d records, %d and %d committed by members, %d commits without", n, f.produced.Load(), f.consumed[0].Load(), f.consumed[1].Load(), f.acked[0].Load())
}

// client returns a client that continues when the broker is away. The address does not change.
func (f *groupsUnderFire) client(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(f.addr), kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
		kgo.MetadataMinAge(20 * time.Millisecond)}, opts...)...)
	if err != nil {
		f.t.Fatal(err)
	}
	return cl
}

func (f *groupsUnderFire) stopped() bool {
	select {
	case <-f.stop:
		return true
	default:
		return false
	}
}

func (f *groupsUnderFire) produce(stop chan struct{}) {
	cl := f.client(kgo.DefaultProduceTopic("orders"), kgo.RequestRetries(1<<30), kgo.RecordRetries(1<<30))
	defer cl.Close()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for i := 0; ; i++ {
		select {
		case <-stop:
			if err := cl.Flush(bounded(f.t)); err != nil {
				f.t.Errorf("flush: %v", err)
			}
			return
		case <-tick.C:
		}
		cl.Produce(context.Background(), &kgo.Record{Key: fmt.Append(nil, i), Value: fmt.Append(nil, i)}, func(_ *kgo.Record, err error) {
			if err != nil {
				f.t.Errorf("produce: %v", err)
				return
			}
			f.produced.Add(1)
		})
	}
}

// commit commits 1, 2, 3 and so on for a group without members. It repeats each commit until it is
// acknowledged, and checks that none is lost.
func (f *groupsUnderFire) commit(i int) {
	cl := f.client(kgo.RetryTimeout(2 * time.Second))
	defer cl.Close()
	adm := kadm.NewClient(cl)
	group := fmt.Sprint("lone-", i)
	for next := int64(1); !f.stopped(); {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		var offsets kadm.Offsets
		offsets.AddOffset("orders", int32(i%firePartitions), next, -1)
		resp, err := adm.CommitOffsets(ctx, group, offsets)
		if err == nil && resp.Ok() {
			f.acked[i].Store(next)
			next++
		}
		if next%16 == 0 || err != nil {
			known := f.acked[i].Load()
			if got, err := adm.FetchOffsets(ctx, group); err == nil && got.Ok() {
				if o, _ := got.Lookup("orders", int32(i%firePartitions)); o.At < known || o.At > next {
					f.t.Errorf("%s: %d was acknowledged, %d was sent, %d is stored", group, known, next, o.At)
				}
			}
		}
		cancel()
	}
}

// consume runs one member of a group after the other. A life of 0 means a single member.
func (f *groupsUnderFire) consume(which int, life func() time.Duration) {
	for !f.stopped() {
		cl := f.client(kgo.ConsumerGroup(fireGroups[which]), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(), kgo.SessionTimeout(6*time.Second),
			kgo.RebalanceTimeout(2*time.Second), kgo.HeartbeatInterval(200*time.Millisecond), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.BlockRebalanceOnPoll())
		end := time.Now().Add(life())
		for uncommitted := 0; !f.stopped() && (life() == 0 || time.Now().Before(end)); {
			ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
			uncommitted += cl.PollRecords(ctx, 100).NumRecords()
			cancel()
			// A failed commit is repeated, because perhaps no record follows in its partition. The
			// client leaves out the partitions that the member has lost meanwhile.
			if uncommitted > 0 {
				ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
				if err := cl.CommitUncommittedOffsets(ctx); err == nil {
					f.consumed[which].Add(int64(uncommitted))
					uncommitted = 0
				}
				cancel()
			}
			cl.AllowRebalance()
		}
		cl.CloseAllowingRebalance()
	}
}

// watch checks that the committed offsets of the groups with members never decrease.
func (f *groupsUnderFire) watch() {
	cl := f.client(kgo.RetryTimeout(2 * time.Second))
	defer cl.Close()
	adm := kadm.NewClient(cl)
	var last [2][firePartitions]int64
	for !f.stopped() {
		for which, group := range fireGroups {
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			got, err := adm.FetchOffsets(ctx, group)
			cancel()
			if err != nil || !got.Ok() {
				continue
			}
			for p := range last[which] {
				o, ok := got.Lookup("orders", int32(p))
				switch {
				case ok && o.At >= last[which][p]:
					last[which][p] = o.At
				case last[which][p] > 0:
					f.t.Errorf("%s: partition %d goes back from %d to %d", group, p, last[which][p], o.At)
				}
			}
		}
		<-time.After(10 * time.Millisecond)
	}
}

// lag returns the number of records that a group has not committed, or -1 if it is unknown.
func (f *groupsUnderFire) lag(which int) (left int64) {
	cl := f.client()
	defer cl.Close()
	adm := kadm.NewClient(cl)
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	ends, err := adm.ListEndOffsets(ctx, "orders")
	got, err2 := adm.FetchOffsets(ctx, fireGroups[which])
	if err != nil || err2 != nil || ends.Error() != nil || !got.Ok() {
		return -1
	}
	ends.Each(func(e kadm.ListedOffset) {
		o, _ := got.Lookup("orders", e.Partition)
		left += e.Offset - o.At
	})
	return left
}
