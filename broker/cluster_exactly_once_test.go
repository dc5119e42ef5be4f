package broker

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

// A client library copies a topic exactly once while each node of the cluster dies in the middle of
// a transaction, with the coordinators of the group and of the transaction.
func TestATopicIsCopiedExactlyOnceWhileNodesDie(t *testing.T) {
	t.Parallel()
	c := newThree(t)
	c.start(0, 1, 2)
	mustCreateCopies(t, c.nodes[0], copies("in", 3))
	mustCreateCopies(t, c.nodes[0], copies("out", 3))
	between := effort.Pick(5, 15) // transactions between two deaths
	total := 40 * between
	ctx, stop := context.WithTimeout(context.Background(), 2*wait.Limit)
	defer stop()
	p := newClient(t, c.nodes[0], append(quick(), kgo.SeedBrokers(c.clients[:]...), kgo.DefaultProduceTopic("in"))...)
	for i := range total {
		p.Produce(ctx, &kgo.Record{Key: []byte(fmt.Sprint(i)), Value: []byte(value(i))}, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Error(err)
			}
		})
		if i%10 == 9 { // small batches, so that there are many transactions
			if err := p.Flush(ctx); err != nil {
				t.Fatal(err)
			}
		}
	}
	s, err := kgo.NewGroupTransactSession(append(quick(), kgo.SeedBrokers(c.clients[:]...), kgo.TransactionalID("copy"), kgo.TransactionTimeout(10*time.Second),
		kgo.ConsumerGroup("copy"), kgo.ConsumeTopics("in"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxBytes(100), kgo.FetchMaxPartitionBytes(100), kgo.SessionTimeout(6*time.Second), kgo.RebalanceTimeout(time.Second))...)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	copied, killed := 0, 0
	for transaction := 0; copied < total; transaction++ {
		records := s.PollFetches(ctx).Records()
		if ctx.Err() != nil {
			t.Fatalf("%d records are copied", copied)
		}
		if err := s.Begin(); err != nil {
			t.Fatal(err)
		}
		for _, r := range records {
			s.Produce(ctx, &kgo.Record{Topic: "out", Key: r.Key, Value: r.Value}, nil)
		}
		dies := killed < 3 && transaction == between*killed+between/2
		if dies {
			c.kill(killed)
		}
		ended, err := s.End(ctx, kgo.TryCommit)
		if err != nil {
			t.Logf("transaction %d: %v", transaction, err) // it is aborted, and its records come again
		}
		if ended {
			copied += len(records)
		}
		if dies {
			c.start(killed)
			killed++
		}
	}
	if killed < 3 {
		t.Fatalf("%d nodes died", killed)
	}
	seen := map[string]int{}
	reader := newClient(t, c.nodes[0], kgo.ConsumeTopics("out"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for _, r := range consume(t, reader, total) {
		seen[string(r.Value)]++
	}
	for i := range total {
		if seen[value(i)] != 1 {
			t.Fatalf("%s is there %d times", value(i), seen[value(i)])
		}
	}
}
