package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// The segment with an abort marker is removed with its indexes. Both remedies keep the transaction
// aborted, and the next one of its producer committed.
func TestATransactionStaysAbortedWithoutTheSegmentOfItsMarker(t *testing.T) {
	t.Parallel()
	for _, remedy := range []string{"accept-loss", "repair"} {
		t.Run(remedy, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			b := start(t, dir, 0, "log.segment.bytes=1048576", "transaction.state.log.num.partitions=1")
			producer := b.Client(kgo.AllowAutoTopicCreation(), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.TransactionalID("x"))
			for _, keys := range [][]string{{"first"}, {"aborted", "removed"}, {"last"}} { // each record begins a segment
				noError(t, producer.BeginTransaction())
				for _, key := range keys {
					brokertest.Produce(t, producer, &kgo.Record{Topic: "t", Key: []byte(key), Value: make([]byte, 600_000)})
				}
				noError(t, producer.EndTransaction(bounded(t), len(keys) == 1))
			}
			producer.Close()
			b.Stop()
			names, err := filepath.Glob(filepath.Join(dir, "t-0", "00000000000000000003.*"))
			noError(t, err)
			for _, name := range names {
				noError(t, os.Remove(name))
			}
			wantKeys := func(wantErr error, want ...string) {
				t.Helper()
				consumer := b.Client(kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepRetryableFetchErrors())
				defer consumer.Close()
				var keys []string
				var err error
				for err == nil && !slices.Contains(keys, "last") {
					fetches := consumer.PollFetches(bounded(t))
					fetches.EachRecord(func(r *kgo.Record) { keys = append(keys, string(r.Key)) })
					err = fetches.Err()
				}
				if !errors.Is(err, wantErr) || !slices.Equal(keys, want) {
					t.Fatalf("the consumer gets %v and %v, want %v and %v", keys, err, want, wantErr)
				}
			}
			b = start(t, dir, 0)
			wantKeys(kerr.CorruptMessage, "first")
			if remedy == "repair" {
				b.Stop()
				commands(t).Must(0, "log repair --yes "+filepath.Join(dir, "t-0"))
				b = start(t, dir, 0)
			} else {
				commands(t, "-b", b.Kafka).Must(0, "cluster accept-loss --yes", "from offset 2, which will be aborted")
			}
			wantKeys(nil, "first", "last")
			commands(t, "-b", b.Kafka).Must(0, "cluster verify", "no damage")
			b.Stop()
			commands(t).Must(0, "log verify "+dir)
		})
	}
}

// A bit of the producer ID changes in the commit marker of a killed node, which replays that marker at
// its start. After the repair it becomes the only replica.
func TestARepairedCommitMarkerEndsItsTransaction(t *testing.T) {
	t.Parallel()
	c := prepareThree(t).withoutDemotion()
	c.Set("transaction.state.log.num.partitions=1", "millrace.durability=replicated")
	c.Start(0, 1, 2)
	client, producer := c.Client(), c.Client(kgo.TransactionalID("x"))
	c.topic(client, "t", 1, 2, 3)
	c.AwaitInSync(kadm.NewClient(client), "t")
	noError(t, producer.BeginTransaction())
	brokertest.Produce(t, producer, &kgo.Record{Topic: "t"})
	noError(t, producer.EndTransaction(bounded(t), kgo.TryCommit))
	wantCommitted := func(count int) {
		consumer, ctx := c.Client(kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted())), bounded(t)
		defer consumer.Close()
		for count > 0 {
			count -= consumer.PollFetches(ctx).NumRecords()
			noError(t, ctx.Err())
		}
	}
	wantCommitted(1)
	for range 3 {
		brokertest.Produce(t, client, &kgo.Record{Topic: "t"})
	}
	dir := filepath.Join(c.dirs[0], "t-0")
	wait.For(t, "the mark behind the records", func() bool {
		folders, err := engine.Look(nil, dir, "")
		return err == nil && folders[0].Durable == 5
	})
	c.Nodes[0].Kill()
	content, err := os.ReadFile(segment.Path(dir, 0, ".log"))
	noError(t, err)
	content[record.Batch(content).Size()+50] ^= 4
	noError(t, os.WriteFile(segment.Path(dir, 0, ".log"), content, 0o644))
	c.Start(0)
	c.AwaitInSync(kadm.NewClient(client), "t")
	commands(t, "-b", c.At.Clients[0]).Must(0, "cluster verify")
	commands(t, "-b", c.At.Clients[0]).Must(0, "cluster move t --to 1")
	wantCommitted(4)
}

// Node 2 leads t and u without the commit marker of a transaction. The operator accepts only the
// loss of t, in which another transaction is still open.
func TestAcceptingAnUncleanElectionAbortsTheTransactionThatLostItsMarker(t *testing.T) {
	t.Parallel()
	c := &bestCopy{three: prepareThree(t).withoutDemotion()}
	c.tool = commands(t, "-b", c.At.Clients[2])
	c.Set("transaction.state.log.num.partitions=1")
	c.Start(0, 1, 2)
	client := c.Client()
	admin := kadm.NewClient(client)
	for _, topic := range []string{"t", "u"} {
		c.topic(client, topic, 1, 2)
		c.tool.Until(0, "config set topic/"+topic+" min.insync.replicas=1")
	}
	begin := func(id string, topics ...string) *kgo.Client {
		producer := c.Client(kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute))
		noError(t, producer.BeginTransaction())
		for _, topic := range topics {
			brokertest.Produce(t, producer, &kgo.Record{Topic: topic, Value: []byte(id)})
		}
		return producer
	}
	lost, live := begin("lost", "t", "u"), begin("live", "t")
	c.tool.Until(0, "cluster health")
	c.Nodes[1].Stop()
	noError(t, lost.EndTransaction(bounded(t), kgo.TryCommit))
	wait.For(t, "the markers", func() bool {
		described, err := admin.DescribeTransactions(bounded(t), "lost")
		return err == nil && described["lost"].State == "CompleteCommit"
	})
	c.Nodes[0].Kill()
	c.Start(1)
	c.tool.Until(0, "cluster elect-unclean t u --yes", "elected a leader for 2 partitions")
	c.Start(0)
	c.tool.Until(3, "cluster health", "t-0 offsets", "u-0 offsets")

	c.tool.Until(0, "cluster accept-loss t --dry-run", "from offset 0, which will be aborted")
	c.tool.Until(0, "txn list --state hanging", "t:0 u:0")
	output := c.tool.Must(0, "cluster accept-loss t --yes", "aborted the hanging transaction of producer", "in t:0\n")
	if strings.Count(output, "aborted") != 2 {
		t.Errorf("one transaction should be listed and aborted:\n%s", output)
	}
	noError(t, live.EndTransaction(bounded(t), kgo.TryCommit))
	consumer := c.Client(kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if records := consumer.PollFetches(bounded(t)).Records(); len(records) != 1 || string(records[0].Value) != "live" {
		t.Errorf("the consumer gets %v, want the record of the live transaction", records)
	}
	c.tool.Until(0, "txn list --state hanging", "u:0")
}
