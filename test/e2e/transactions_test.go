package e2e

import (
	"errors"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

// The transaction coordinator is killed right after the end of a transaction, at any moment between
// the decision and the last marker. In some rounds a partition is certain to lack its marker, because
// its only broker is suspended. The next coordinator ends the transaction, and the producer
// continues. Readers of committed records see each transaction whole or not at all.
func TestTransactionCoordinatorKilledBeforeTheMarkers(t *testing.T) {
	t.Parallel()
	c := prepareThree(t).withoutDemotion()
	c.Set("transaction.state.log.num.partitions=1", "transaction.state.log.replication.factor=2", "transaction.state.log.min.isr=1")
	c.Start(0, 1, 2)
	client := c.Client()
	admin := kadm.NewClient(client)
	names := []string{"t1", "t2", "t3"} // each on one node
	for i, name := range names {
		c.topic(client, name, int32(i+1))
	}
	const id = "killed"
	producer := c.Client(kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute),
		kgo.RequestTimeoutOverhead(time.Second)) // it may look for the coordinator at the suspended broker
	want := 0
	for round := range effort.Pick(4, 8) {
		commit, suspend := round%4 != 3, round%2 == 1
		if err := producer.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if err := producer.ProduceSync(bounded(t), &kgo.Record{Topic: name, Value: []byte(strconv.Itoa(round))}).FirstErr(); err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
		}
		_, coordinator := c.transaction(client, id, 0)
		topics, err := admin.ListTopics(bounded(t), "__transaction_state")
		if err != nil {
			t.Fatal(err)
		}
		other := 6 - topics["__transaction_state"].Partitions[0].Replicas[0] - topics["__transaction_state"].Partitions[0].Replicas[1]
		signal := func(s syscall.Signal) {
			if err := c.Nodes[other-1].Cmd.Process.Signal(s); suspend && err != nil {
				t.Fatal(err)
			}
		}
		if suspend {
			signal(syscall.SIGSTOP)
		}
		if err := producer.EndTransaction(bounded(t), kgo.TransactionEndTry(commit)); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		decided := map[bool]string{true: "Commit", false: "Abort"}[commit]
		if suspend {
			if is, _ := c.transaction(client, id, other); is != "Prepare"+decided {
				t.Errorf("round %d: the transaction is in state %s, but a broker has no marker", round, is)
			}
		}
		c.Nodes[coordinator-1].Kill()
		if suspend {
			signal(syscall.SIGCONT)
		}
		c.Start(int(coordinator - 1)) // its own partition needs a marker, too
		wait.ForNoError(t, "the next coordinator to end the transaction", func() error {
			is, _ := c.transaction(client, id, 0)
			return errorUnless(is == "Complete"+decided, "round %d: it is in state %s", round, is)
		})
		c.AwaitPartitions(admin, "__transaction_state", "both replicas in sync", func(p kadm.PartitionDetail) bool { return len(p.ISR) == 2 && p.Leader > 0 })
		if commit {
			want++
		}
	}
	for _, name := range names {
		if got := committed(t, c.Seeds(), admin, name); got != want {
			t.Errorf("%s has %d committed records, want %d", name, got, want)
		}
	}
}

// transaction returns the state of a transactional id and its coordinator. It asks each node but the
// suspended one, because clients would ask that, too, and remember dead coordinators.
func (c *three) transaction(client *kgo.Client, id string, suspended int32) (state string, coordinator int32) {
	c.T.Helper()
	r := kmsg.NewPtrDescribeTransactionsRequest()
	r.TransactionalIDs = []string{id}
	wait.ForNoError(c.T, "a coordinator to describe the transaction", func() error {
		last := ""
		for node := int32(1); node <= 3; node++ {
			if node == suspended {
				continue
			}
			got, err := client.Broker(int(node)).Request(within(c.T, 5*time.Second), r)
			if err != nil {
				last += err.Error() + "; "
				continue
			}
			s := got.(*kmsg.DescribeTransactionsResponse).TransactionStates[0]
			if s.ErrorCode == 0 {
				state, coordinator = s.State, node
				return nil
			}
			last += kerr.ErrorForCode(s.ErrorCode).Error() + "; "
		}
		return errors.New(last)
	})
	return state, coordinator
}

// committed returns the number of committed records in a topic with one partition.
func committed(t *testing.T, seeds kgo.Opt, admin *kadm.Client, topic string) (count int) {
	t.Helper()
	ends, err := admin.ListCommittedOffsets(bounded(t), topic)
	if err != nil || ends.Error() != nil {
		t.Fatal(err, ends.Error())
	}
	end, _ := ends.Lookup(topic, 0)
	consumer := brokertest.Connect(t, seeds, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer consumer.Close()
	for next := int64(0); next < end.Offset; {
		fetches := consumer.PollFetches(bounded(t))
		if err := fetches.Err0(); err != nil && !kerr.IsRetriable(err) {
			t.Fatalf("%s at offset %d of %d: %v", topic, next, end.Offset, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			next = r.Offset + 1
			if !r.Attrs.IsControl() {
				count++
			}
		})
	}
	return count
}
