package txninfo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/meta"
)

// maxTransactionTime is the default of transaction.max.timeout.ms.
const maxTransactionTime = 15 * time.Minute

// OpenProducer is a transaction that is open in a partition.
type OpenProducer struct {
	client.PartitionName
	ID, First int64 // the producer id, and the first offset of the transaction
}

// FindHanging returns the transactions that are open in partitions and that no coordinator
// will end (KIP-664), one row for each producer. With a partial error it returns those of the
// brokers that responded.
func FindHanging(ctx context.Context, cl *client.Cluster) ([]Transaction, error) {
	topics, err := cl.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, err
	}
	return FindHangingIn(ctx, cl, topics.TopicsSet())
}

// FindHangingIn is FindHanging for some partitions.
func FindHangingIn(ctx context.Context, cl *client.Cluster, set kadm.TopicsSet) ([]Transaction, error) {
	if len(set) == 0 {
		return nil, nil // the client would ask for all partitions
	}
	now := time.Now()
	suspects, missing := OpenProducers(ctx, cl, set)
	if errors.Is(missing, kerr.TopicAuthorizationFailed) {
		// The producers need the right to read. A partition without an open transaction needs no
		// look.
		if set = withOpenTransactions(ctx, cl, set); len(set) == 0 {
			return nil, nil
		}
		suspects, missing = OpenProducers(ctx, cl, set)
	}
	if len(suspects) == 0 || (missing != nil && !client.IsPartial(missing)) {
		return nil, missing
	}
	if err := dropCoordinated(ctx, cl, suspects); err != nil {
		return nil, err
	}
	undecided, err := confirmRecent(ctx, cl, suspects, now)
	if err != nil {
		return nil, err
	}
	// A transaction that ended after the first request is open no more.
	again := kadm.TopicsSet{}
	for p := range suspects {
		again.Add(p.Topic, p.Partition)
	}
	if len(again) == 0 {
		return nil, missing
	}
	still, err := OpenProducers(ctx, cl, again)
	if err != nil && !client.IsPartial(err) {
		return nil, err
	}
	missing = cmp.Or(missing, err)
	hidden := 0
	rows := map[int64]*Transaction{}
	places := map[int64]*kadm.TopicsSet{}
	for p := range suspects {
		d, open := still[p]
		if !open {
			continue
		}
		if undecided[p] {
			hidden++
			continue
		}
		t := rows[p.ID]
		if t == nil {
			t = &Transaction{State: StateHanging, ProducerID: p.ID, ProducerEpoch: d.ProducerEpoch}
			rows[p.ID], places[p.ID] = t, &kadm.TopicsSet{}
		}
		t.Starts = append(t.Starts, p)
		places[p.ID].Add(p.Topic, p.Partition)
		if t.Since == nil || d.LastTimestamp > t.Since.UnixMilli() {
			t.since(now, d.LastTimestamp)
		}
	}
	if hidden > 0 && cl.Note != nil {
		cl.Note("this user may not describe every transactional id, so " + text.Counted(hidden, "open transaction") +
			" without a visible coordinator will count as hanging only after transaction.max.timeout.ms")
	}
	var all []Transaction
	for id, t := range rows {
		t.Partitions = client.PartitionsByTopic(*places[id])
		all = append(all, *t)
	}
	slices.SortFunc(all, func(a, b Transaction) int { return cmp.Compare(a.ProducerID, b.ProducerID) })
	return all, missing
}

// withOpenTransactions returns the partitions whose last stable offset is unknown or before their
// end.
func withOpenTransactions(ctx context.Context, cl *client.Cluster, all kadm.TopicsSet) kadm.TopicsSet {
	ends, _ := cl.ListEndOffsets(ctx, all.Topics()...) // after an error some offsets are missing
	stable, _ := cl.ListCommittedOffsets(ctx, all.Topics()...)
	open := kadm.TopicsSet{}
	all.Each(func(topic string, partition int32) {
		end, hasEnd := ends.Lookup(topic, partition)
		last, hasLast := stable.Lookup(topic, partition)
		if !hasEnd || !hasLast || end.Err != nil || last.Err != nil || last.Offset < end.Offset {
			open.Add(topic, partition)
		}
	})
	return open
}

// coordinatorMoveTime is the time between two questions about a recent transaction. While a
// coordinator moves to another broker, neither broker may list its transactions.
const coordinatorMoveTime = time.Second

// confirmRecent takes a second look at the suspects whose last record is younger than
// transaction.max.timeout.ms, because their producers may be alive. It drops those that a
// coordinator knows. It returns those whose coordinator may be hidden from this user.
func confirmRecent(
	ctx context.Context, cl *client.Cluster, suspects map[OpenProducer]kadm.DescribedProducer, now time.Time,
) (undecided map[OpenProducer]bool, err error) {
	if len(suspects) == 0 {
		return nil, nil
	}
	limit := longestTransactionTime(ctx, cl)
	recent := map[OpenProducer]bool{}
	for p, d := range suspects {
		if now.UnixMilli()-d.LastTimestamp <= limit.Milliseconds() {
			recent[p] = true
		}
	}
	if len(recent) == 0 || !seesAllTransactions(ctx, cl) {
		return recent, nil
	}
	if clock.Sleep(ctx, coordinatorMoveTime) != nil {
		return nil, ctx.Err()
	}
	return nil, dropCoordinated(ctx, cl, suspects)
}

// seesAllTransactions reports whether the lists of transactions are complete for this user. A
// broker silently leaves out the transactional ids that the user may not describe.
func seesAllTransactions(ctx context.Context, cl *client.Cluster) bool {
	topics, err := cl.ListTopicsWithInternal(ctx, meta.TransactionsTopic)
	if err == nil && errors.Is(topics[meta.TransactionsTopic].Err, kerr.UnknownTopicOrPartition) {
		return true // there is no coordinator
	}
	ids, err := cl.NamesForACLs(ctx, kmsg.ACLResourceTypeTransactionalId)
	if err != nil {
		return errors.Is(err, kerr.SecurityDisabled)
	}
	described, err := Describe(ctx, cl, ids)
	return err == nil && !slices.ContainsFunc(described, func(t Transaction) bool { return t.Err != nil && !errors.Is(t.Err, kerr.TransactionalIDNotFound) })
}

// longestTransactionTime returns the largest transaction.max.timeout.ms of the brokers.
func longestTransactionTime(ctx context.Context, cl *client.Cluster) time.Duration {
	longest := time.Duration(0)
	ids, _ := cl.BrokerIDs(ctx) // after an error the list is empty
	for _, id := range ids {
		ms, _ := strconv.Atoi(cl.ValueOf(ctx, client.Resource{Kind: kmsg.ConfigResourceTypeBroker, Name: id}, "transaction.max.timeout.ms"))
		longest = max(longest, time.Duration(ms)*time.Millisecond)
	}
	return cmp.Or(longest, maxTransactionTime)
}

// OpenProducers returns the producers with an open transaction. The error is partial if only some
// partitions have not responded.
func OpenProducers(ctx context.Context, cl *client.Cluster, set kadm.TopicsSet) (map[OpenProducer]kadm.DescribedProducer, error) {
	response, err := cl.DescribeProducers(ctx, set)
	response.EachPartition(func(p kadm.DescribedProducersPartition) {
		if err == nil && p.Err != nil && !errors.Is(p.Err, kerr.UnknownTopicOrPartition) {
			err = partial(fmt.Errorf("the producers of %s: %w", client.PartitionName{Topic: p.Topic, Partition: p.Partition}, p.Err))
		}
	})
	open := map[OpenProducer]kadm.DescribedProducer{}
	response.EachProducer(func(p kadm.DescribedProducer) {
		if p.CurrentTxnStartOffset >= 0 {
			open[OpenProducer{client.PartitionName{Topic: p.Topic, Partition: p.Partition}, p.ProducerID, p.CurrentTxnStartOffset}] = p
		}
	})
	return open, err
}

// partial returns an error for which client.IsPartial holds.
func partial(err error) error { return &kadm.ShardErrors{Errs: []kadm.ShardError{{Err: err}}} }

// dropCoordinated removes the suspects that a coordinator knows, with their partition.
func dropCoordinated(ctx context.Context, cl *client.Cluster, suspects map[OpenProducer]kadm.DescribedProducer) error {
	var producers []int64
	for p := range suspects {
		producers = append(producers, p.ID)
	}
	slices.Sort(producers)
	// Without the response of a coordinator nobody can say that it does not know a transaction.
	topics, err := cl.WithLeaders(ctx, meta.TransactionsTopic)
	if err == nil {
		err = missingCoordinator(topics[meta.TransactionsTopic])
	}
	if err != nil {
		return err
	}
	listed, err := cl.ListTransactions(ctx, slices.Compact(producers), nil)
	if err != nil {
		return err
	}
	described, err := Describe(ctx, cl, listed.TransactionalIDs())
	if err != nil {
		return err
	}
	byProducer := map[int64][]Transaction{}
	for _, t := range described {
		// An id may have expired since the first request.
		if t.Err != nil && !errors.Is(t.Err, kerr.TransactionalIDNotFound) {
			return fmt.Errorf("transaction %q: %w", t.ID, t.Err)
		}
		byProducer[t.ProducerID] = append(byProducer[t.ProducerID], t)
	}
	maps.DeleteFunc(suspects, func(p OpenProducer, _ kadm.DescribedProducer) bool {
		return slices.ContainsFunc(byProducer[p.ID], func(t Transaction) bool { return t.has(p.PartitionName) })
	})
	return nil
}

// missingCoordinator returns an error if a partition of the topic of transactions has no leader,
// which would coordinate the transactions in it. They are in no list of a broker, and some of them
// may be committed already. An abort marker would tear them.
func missingCoordinator(topic kadm.TopicDetail) error {
	for _, p := range topic.Partitions.Sorted() {
		if p.Leader < 0 {
			return client.NewError(client.UndecidedTxns, "no_coordinator", "nobody knows which transactions hang: %s:%d: %v",
				meta.TransactionsTopic, p.Partition, client.NoLeader(p))
		}
	}
	return nil
}
