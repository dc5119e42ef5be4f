package kafkatest_test

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/kafkatest"
)

func TestCommittedRecords(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	cl := client(t, k, kgo.TransactionalID("shop"), kgo.RetryBackoffFn(func(int) time.Duration { return time.Millisecond }))
	begin := func(value string) {
		if err := cl.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		produce(t, cl, value)
	}
	end := func(how kgo.TransactionEndTry) {
		if err := cl.EndTransaction(ctx(t), how); err != nil {
			t.Fatal(err)
		}
	}
	begin("aborted")
	end(kgo.TryAbort)
	begin("committed")
	fault := k.Fail(kafkatest.EndTxn, "COORDINATOR_LOAD_IN_PROGRESS").Once()
	end(kgo.TryCommit)
	begin("open")
	k.Produce("orders", kafkatest.Record{Value: "plain"})
	if got := values(k.WaitForCommittedRecords("orders", 1)); got != "committed" || fault.Hits() != 1 {
		t.Errorf("committed: %q, after %d faults", got, fault.Hits())
	}
	if got := k.Records("orders"); len(got) != 4 {
		t.Errorf("all: %q", values(got))
	}
}

func TestRequestsOfTransactionsFailForEachPartition(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	node := client(t, k).Broker(1)
	k.Fail(kafkatest.AddPartitionsToTxn, "PRODUCER_FENCED")
	k.Fail(kafkatest.TxnOffsetCommit, "PRODUCER_FENCED")
	add := kmsg.NewPtrAddPartitionsToTxnRequest()
	add.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "orders", Partitions: []int32{0}}}
	added, err := add.RequestWith(ctx(t), node)
	if err != nil {
		t.Fatal(err)
	}
	code := added.ErrorCode
	if added.Version < 4 {
		code = added.Topics[0].Partitions[0].ErrorCode
	}
	commit := kmsg.NewPtrTxnOffsetCommitRequest()
	commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "orders", Partitions: make([]kmsg.TxnOffsetCommitRequestTopicPartition, 1)}}
	committed, err := commit.RequestWith(ctx(t), node)
	if err != nil {
		t.Fatal(err)
	}
	if other := committed.Topics[0].Partitions[0].ErrorCode; code != kerr.ProducerFenced.Code || other != code {
		t.Errorf("the codes are %d and %d", code, other)
	}
}

// expiring is a test whose time is over as soon as over is set.
type expiring struct {
	testing.TB
	over bool
}

func (t *expiring) Deadline() (time.Time, bool) { return time.Now(), t.over }

func TestAMissingTopicIsNamed(t *testing.T) {
	t.Parallel()
	got := failure(func(t testing.TB) {
		test := &expiring{TB: t}
		k := kafkatest.Start(test)
		k.CreateTopic("audit", 1)
		k.CreateTopic("orders", 1)
		test.over = true
		k.WaitForRecords("order", 1)
	})
	if want := "there is no topic order; the cluster has orders, audit"; !strings.Contains(got, want) {
		t.Errorf("the message is %q, without %q", got, want)
	}
}
