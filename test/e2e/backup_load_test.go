package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

// acknowledged is what a cluster has promised up to some time.
type acknowledged struct {
	orders map[[2]int64]string // values by partition and offset
	offset int64               // committed offset of the group in orders-0
	steps  [2]int64            // committed transactions in mid and in out
}

// backupLoad writes orders, commits their offsets, and passes numbers through two topics. Each
// number is committed to all partitions of mid, and then by another producer to all of out.
type backupLoad struct {
	t    *testing.T
	c    *three
	mu   sync.Mutex
	done acknowledged
}

var pipelineTopics = [2]string{"mid", "out"}

const loadPartitions = 2

func (l *backupLoad) snapshot() acknowledged {
	l.mu.Lock()
	defer l.mu.Unlock()
	return acknowledged{maps.Clone(l.done.orders), l.done.offset, l.done.steps}
}

func (l *backupLoad) update(change func(*acknowledged)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change(&l.done)
}

// goOn waits until each part of the load has made progress.
func (l *backupLoad) goOn() {
	before := l.snapshot()
	wait.For(l.t, "the load", func() bool {
		now := l.snapshot()
		return now.offset > before.offset && now.steps[1] > before.steps[1]
	})
}

func (l *backupLoad) connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(slices.Concat(brokertest.FastRetries(), options,
		[]kgo.Opt{l.c.Seeds(), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0)})...)
	if err != nil {
		panic(err) // the options are constant
	}
	return client
}

func (l *backupLoad) order(ctx context.Context) {
	client := l.connect()
	defer client.Close()
	for n := 0; ctx.Err() == nil; n++ {
		r := &kgo.Record{Topic: "orders", Partition: int32(n % loadPartitions), Value: fmt.Append(nil, n)}
		if client.ProduceSync(ctx, r).FirstErr() != nil {
			continue
		}
		l.update(func(a *acknowledged) { a.orders[[2]int64{int64(r.Partition), r.Offset}] = string(r.Value) })
		var offsets kadm.Offsets
		offsets.AddOffset("orders", 0, r.Offset+1, -1)
		if r.Partition == 0 && kadm.NewClient(client).CommitAllOffsets(ctx, "readers", offsets) == nil {
			l.update(func(a *acknowledged) { a.offset = r.Offset + 1 })
		}
	}
}

// pipe repeats a transaction whose outcome it does not know, so a number may be committed twice.
func (l *backupLoad) pipe(ctx context.Context) {
	var producers [2]*kgo.Client
	connect := func(i int) { producers[i] = l.connect(kgo.TransactionalID(pipelineTopics[i] + "-writer")) }
	connect(0)
	connect(1)
	defer func() { producers[0].Close(); producers[1].Close() }()
	for step := 0; ctx.Err() == nil; {
		i, number := step%2, int64(step/2+1)
		var records []*kgo.Record
		for p := range int32(loadPartitions) {
			records = append(records, &kgo.Record{Topic: pipelineTopics[i], Partition: p, Value: fmt.Append(nil, number)})
		}
		err := producers[i].BeginTransaction()
		if err == nil {
			err = producers[i].ProduceSync(ctx, records...).FirstErr()
		}
		if err == nil {
			err = producers[i].EndTransaction(ctx, kgo.TryCommit)
		}
		if err != nil {
			producers[i].Close()
			connect(i)
			continue
		}
		l.update(func(a *acknowledged) { a.steps[i] = number })
		step++
	}
}

// disturb moves a partition, and kills a node during that move.
func (l *backupLoad) disturb(random *rand.Rand, admin *kadm.Client) {
	topic, order := []string{"orders", "mid", "out"}[random.IntN(3)], random.Perm(3)
	var move kadm.AlterPartitionAssignmentsReq
	move.Assign(topic, random.Int32N(loadPartitions), []int32{int32(order[0] + 1), int32(order[1] + 1)})
	victim, delay := l.c.Nodes[random.IntN(3)], time.Duration(random.IntN(100))*time.Millisecond
	wait.ForNoError(l.t, "a move", func() error {
		r, err := admin.AlterPartitionAssignments(bounded(l.t), move)
		return errors.Join(err, r.Error())
	})
	time.Sleep(delay) // chooses the phase of the backup; every value is valid
	victim.KillAndRestart()
}

// committedByPartition reads a topic up to its end, which must have no open transaction before it.
func committedByPartition(t *testing.T, seeds kgo.Opt, topic string) (values [loadPartitions][]*kgo.Record) {
	t.Helper()
	client := brokertest.Connect(t, append(brokertest.FastRetries(), seeds, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.KeepControlRecords())...)
	defer client.Close()
	left := map[int32]int64{}
	wait.ForNoError(t, "the ends of "+topic, func() error {
		ends, err := kadm.NewClient(client).ListEndOffsets(bounded(t), topic)
		ends.Each(func(o kadm.ListedOffset) { left[o.Partition] = o.Offset })
		return errors.Join(err, ends.Error())
	})
	for ctx := bounded(t); len(left) > 0; {
		if ctx.Err() != nil {
			t.Fatalf("%s cannot be read up to %v", topic, left)
		}
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				values[r.Partition] = append(values[r.Partition], r)
			}
			if r.Offset+1 == left[r.Partition] {
				delete(left, r.Partition)
			}
		})
	}
	return values
}

// checkRestored compares a restored cluster with the promises before the backup and after it.
func checkRestored(t *testing.T, seeds kgo.Opt, before, after acknowledged) {
	t.Helper()
	orders, missing := committedByPartition(t, seeds, "orders"), maps.Clone(before.orders)
	for _, r := range slices.Concat(orders[:]...) {
		at := [2]int64{int64(r.Partition), r.Offset}
		if want, ok := after.orders[at]; ok && want != string(r.Value) {
			t.Errorf("the order at %v is %s, want %s", at, r.Value, want)
		}
		delete(missing, at)
	}
	if len(missing) > 0 {
		t.Errorf("acknowledged orders are missing: %v", missing)
	}
	client := brokertest.Connect(t, append(brokertest.FastRetries(), seeds)...)
	defer client.Close()
	wait.ForNoError(t, "the offset of the group", func() error {
		offsets, err := kadm.NewClient(client).FetchOffsets(bounded(t), "readers")
		if at := offsets["orders"][0].At; err == nil && (at < before.offset || at > int64(len(orders[0]))) {
			t.Errorf("the group is at %d, want %d to %d", at, before.offset, len(orders[0]))
		}
		return err
	})
	var last [2]int64
	for i, topic := range pipelineTopics {
		var numbers [loadPartitions][]int64
		for p, records := range committedByPartition(t, seeds, topic) {
			for _, r := range records {
				n, _ := strconv.ParseInt(string(r.Value), 10, 64)
				numbers[p] = append(numbers[p], n)
			}
		}
		if !slices.Equal(numbers[0], numbers[1]) {
			t.Errorf("a transaction is committed in only one partition of %s: %v", topic, numbers)
		}
		for _, n := range slices.Compact(numbers[0]) {
			if last[i]++; n != last[i] {
				t.Fatalf("%s lacks the transaction %d", topic, last[i])
			}
		}
		if last[i] < before.steps[i] {
			t.Errorf("%s has %d of %d acknowledged transactions", topic, last[i], before.steps[i])
		}
	}
	if last[0] != last[1] && last[0] != last[1]+1 {
		t.Errorf("mid has the transactions up to %d, and out up to %d", last[0], last[1])
	}
}

// Each backup continues the earlier one, while a partition moves and a node is killed. It must be
// complete, and its restore must have everything that was acknowledged before the call.
func TestBackupsUnderLoadMovesAndKills(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(uint64(effort.Seed(t)), 0))
	c, dir := prepareThree(t), t.TempDir()
	c.Set("offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=3")
	c.Start(0, 1, 2)
	admin := kadm.NewClient(c.Client())
	for _, topic := range []string{"orders", "mid", "out"} {
		createTopic(t, admin, loadPartitions, 2, nil, topic)
	}
	l := &backupLoad{t: t, c: c, done: acknowledged{orders: map[[2]int64]string{}}}
	load, stop := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	workers.Go(func() { l.order(load) })
	workers.Go(func() { l.pipe(load) })

	var before acknowledged
	for range effort.Pick(2, 30) {
		l.goOn()
		before = l.snapshot()
		var backup sync.WaitGroup
		backup.Go(func() {
			if out, said, code := commands(t).Run("", "backup", dir, "-b", strings.Join(c.At.Clients, ","), "--timeout", wait.Limit.String()); code != 0 {
				t.Errorf("exit code %d\n%s%s", code, out, said)
			}
		})
		func() {
			defer backup.Wait() // also if the test ends here
			l.disturb(random, admin)
		}()
		r := startRestored(t, dir)
		checkRestored(t, kgo.SeedBrokers(r.Kafka), before, l.snapshot())
		r.Kill()
	}
	stop()
	workers.Wait()
	for i, b := range c.Nodes {
		b.Kill()
		if os.RemoveAll(c.dirs[i]) != nil {
			t.Fatal("cannot delete", c.dirs[i])
		}
		mustSay(t, []string{"restore", dir, "--data-dir", c.dirs[i], "--node", strconv.Itoa(i + 1)})
	}
	c.Start(0, 1, 2)
	checkRestored(t, c.Seeds(), before, l.snapshot())
}
