//go:build compat

package compat

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// lateAborts keeps Kafka from aborting late transactions, so that they are open when it ends.
const lateAborts = "transaction.abort.timed.out.transaction.cleanup.interval.ms=3600000"

// openTransactions have begun on a broker that ends before them. Another broker continues at its
// address, with a copy of its data.
type openTransactions struct {
	topic, group string
	older        *stepper    // a producer with the older protocol
	newer        *kgo.Client // a producer with the newer protocol
}

const moved = "moved" // begins the transactional ids

// beginTransactions opens transactions of two producers that will continue, and of one that will not.
// Another transaction is committed at the last moment, when some of its markers may be missing.
func beginTransactions(t *testing.T, addr string) *openTransactions {
	t.Helper()
	o := &openTransactions{topic: fresh(t, addr, "open", 1), group: "transactional"}
	at := slices.IndexFunc(programs, func(p program) bool { return p.name == "confluent-kafka-go" })
	if at < 0 {
		t.Skip("-only leaves out confluent-kafka-go")
	}
	o.older = programs[at].steps(t, addr, moved+"-older", 5*time.Minute)
	o.older.must("init", "begin", "send "+o.topic+" 0 older-before")
	producer := func(id string, timeout time.Duration) *kgo.Client {
		c := connect(t, addr, kgo.TransactionalID(moved+id), kgo.TransactionTimeout(timeout), kgo.DefaultProduceTopic(o.topic))
		if err := errors.Join(c.BeginTransaction(), c.ProduceSync(t.Context(), kgo.StringRecord(id[1:]+"-before")).FirstErr()); err != nil {
			t.Fatal(err)
		}
		return c
	}
	o.newer = producer("-newer", 5*time.Minute)
	o.commitOffset(t, 1)
	producer("-late", time.Second)
	if err := producer("-decided", 5*time.Minute).EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	return o
}

// commitOffset commits an offset in the open transaction of the newer producer.
func (o *openTransactions) commitOffset(t *testing.T, offset int64) {
	t.Helper()
	topics, err := kadm.NewClient(o.newer).ListTopics(t.Context(), o.topic)
	if err != nil {
		t.Fatal(err)
	}
	r := kmsg.NewPtrTxnOffsetCommitRequest()
	r.TransactionalID = moved + "-newer"
	r.Group = o.group
	r.Generation = -1
	if r.ProducerID, r.ProducerEpoch, err = o.newer.ProducerID(t.Context()); err != nil {
		t.Fatal(err)
	}
	p := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	p.Offset, p.LeaderEpoch = offset, -1
	r.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: o.topic, TopicID: topics[o.topic].ID, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{p}}}
	resp, err := r.RequestWith(t.Context(), o.newer)
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// finish ends the transactions on the other broker. Readers of committed records stop at the first
// open transaction until it ends, and the group has no offset until then.
func (o *openTransactions) finish(t *testing.T, addr string) {
	t.Helper()
	admin := kadm.NewClient(connect(t, addr))
	stable := func() int64 {
		list, err := admin.ListCommittedOffsets(t.Context(), o.topic)
		if err != nil || list.Error() != nil {
			t.Fatal(err, list.Error())
		}
		end, _ := list.Lookup(o.topic, 0)
		return end.Offset
	}
	stays := func(when string, offset int64) {
		t.Helper()
		if got := stable(); got != offset {
			t.Errorf("%s, committed reads end at offset %d, want %d", when, got, offset)
		}
	}
	pending := func() error {
		r := kmsg.NewPtrOffsetFetchRequest()
		r.Group, r.RequireStable = o.group, true
		topic := kmsg.NewOffsetFetchRequestTopic()
		topic.Topic, topic.Partitions = o.topic, []int32{0}
		r.Topics = append(r.Topics, topic)
		resp, err := r.RequestWith(t.Context(), connect(t, addr, kgo.MaxVersions(kversion.V2_8_0())))
		if err != nil {
			t.Fatal(err)
		}
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	}
	awaitTxn(t, addr, moved+"-late", "CompleteAbort")
	awaitTxn(t, addr, moved+"-decided", "CompleteCommit")
	stays("while two transactions are open", 0)
	if err := pending(); !errors.Is(err, kerr.UnstableOffsetCommit) {
		t.Errorf("the offset of an open transaction: %v", err)
	}
	o.older.must("send "+o.topic+" 0 older-after", "commit")
	awaitTxn(t, addr, moved+"-older", "CompleteCommit")
	stays("while the second transaction is open", 1)
	if err := errors.Join(o.newer.ProduceSync(t.Context(), kgo.StringRecord("newer-after")).FirstErr(), o.newer.EndTransaction(t.Context(), kgo.TryCommit)); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, r := range committedRecords(t, addr, o.topic) {
		got = append(got, string(r.Value))
	}
	if want := []string{"older-before", "newer-before", "decided-before", "older-after", "newer-after"}; !slices.Equal(got, want) {
		t.Errorf("committed are %q, want %q", got, want)
	}
	committed, err := admin.FetchOffsets(t.Context(), o.group)
	if at, ok := committed.Lookup(o.topic, 0); err != nil || !ok || at.At != 1 {
		t.Errorf("the group continues at %+v, %v, want offset 1", at, err)
	}
}
