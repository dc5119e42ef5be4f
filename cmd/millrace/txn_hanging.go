package main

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
)

// maxTransactionTime is the default of transaction.max.timeout.ms.
const maxTransactionTime = 15 * time.Minute

// openProducer is a transaction that is open in a partition.
type openProducer struct {
	partitionName
	id, first int64
}

// hangingTransactions returns the transactions that are open in partitions and that no coordinator
// will end (KIP-664), one row for each producer. With a partial error it returns those of the
// brokers that answered.
func (cl *cluster) hangingTransactions(ctx context.Context) ([]txnRow, error) {
	topics, err := cl.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, err
	}
	set := topics.TopicsSet()
	if len(set) == 0 {
		return nil, nil // the client would ask for all partitions
	}
	now := time.Now()
	suspects, missing := cl.openProducers(ctx, set, func(kadm.DescribedProducer) bool { return true })
	if len(suspects) == 0 || missing != nil && !partial(missing) {
		return nil, missing
	}
	if err := cl.dropCoordinated(ctx, suspects); err != nil {
		return nil, err
	}
	undecided, err := cl.confirmRecent(ctx, suspects, now)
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
	still, err := cl.openProducers(ctx, again, func(kadm.DescribedProducer) bool { return true })
	if err != nil && !partial(err) {
		return nil, err
	}
	hidden := 0
	rows := map[int64]*txnRow{}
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
		t := rows[p.id]
		if t == nil {
			t = &txnRow{State: hanging, ProducerID: p.id, ProducerEpoch: d.ProducerEpoch}
			rows[p.id], places[p.id] = t, &kadm.TopicsSet{}
		}
		t.starts = append(t.starts, p)
		if places[p.id].Add(p.Topic, p.Partition); t.Since == nil || d.LastTimestamp > t.Since.UnixMilli() {
			t.since(now, d.LastTimestamp)
		}
	}
	if hidden > 0 {
		tell("note: this user may not describe every transactional id, so %s without a visible coordinator will count as hanging only after transaction.max.timeout.ms",
			counted(hidden, "open transaction"))
	}
	var all []txnRow
	for id, t := range rows {
		t.Partitions = partitionsByTopic(*places[id])
		all = append(all, *t)
	}
	slices.SortFunc(all, func(a, b txnRow) int { return cmp.Compare(a.ProducerID, b.ProducerID) })
	return all, missing
}

// coordinatorMoveTime is the time between two questions about a recent transaction. While a
// coordinator moves to another broker, neither broker may list its transactions.
const coordinatorMoveTime = time.Second

// confirmRecent takes a second look at the suspects whose last record is younger than
// transaction.max.timeout.ms, because their producers may be alive. It drops those that a
// coordinator knows. It returns those whose coordinator may be hidden from this user.
func (cl *cluster) confirmRecent(ctx context.Context, suspects map[openProducer]kadm.DescribedProducer, now time.Time) (undecided map[openProducer]bool, err error) {
	if len(suspects) == 0 {
		return nil, nil
	}
	limit := cl.maxTransactionTime(ctx)
	recent := map[openProducer]bool{}
	for p, d := range suspects {
		if now.UnixMilli()-d.LastTimestamp <= limit.Milliseconds() {
			recent[p] = true
		}
	}
	if len(recent) == 0 || !cl.seesAllTransactions(ctx) {
		return recent, nil
	}
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(coordinatorMoveTime):
	}
	return nil, cl.dropCoordinated(ctx, suspects)
}

// seesAllTransactions reports whether the lists of transactions are complete for this user. A broker
// silently leaves out the transactional ids that the user may not describe.
func (cl *cluster) seesAllTransactions(ctx context.Context) bool {
	topics, err := cl.ListTopicsWithInternal(ctx, transactionsTopic)
	if err == nil && errors.Is(topics[transactionsTopic].Err, kerr.UnknownTopicOrPartition) {
		return true // there is no coordinator
	}
	filter := kmsg.NewPtrDescribeACLsRequest()
	filter.ResourceType, filter.ResourcePatternType = kmsg.ACLResourceTypeTransactionalId, kmsg.ACLResourcePatternTypeAny
	filter.Operation, filter.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	acls, err := filter.RequestWith(ctx, cl.raw)
	if err != nil || acls.ErrorCode != 0 {
		return err == nil && acls.ErrorCode == kerr.SecurityDisabled.Code
	}
	// All ids to which the same ACLs apply get the same decision. So the names in the ACLs, and a
	// longer one for each prefix, stand for all ids.
	const other = "millrace-any-other-id"
	ids := []string{other}
	for _, r := range acls.Resources {
		if ids = append(ids, r.ResourceName); r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed {
			ids = append(ids, r.ResourceName+other)
		}
	}
	described, err := cl.describeTransactions(ctx, distinctNames(ids))
	return err == nil && !slices.ContainsFunc(described, func(t txnRow) bool { return t.err != nil && !errors.Is(t.err, kerr.TransactionalIDNotFound) })
}

// maxTransactionTime returns the largest transaction.max.timeout.ms of the brokers.
func (cl *cluster) maxTransactionTime(ctx context.Context) time.Duration {
	longest := time.Duration(0)
	if brokers, err := cl.ListBrokers(ctx); err == nil {
		for _, id := range brokers.NodeIDs() {
			settings, err := cl.settings(ctx, resource{kmsg.ConfigResourceTypeBroker, fmt.Sprint(id)})
			if err != nil {
				continue
			}
			for _, s := range settings {
				if s.Name == "transaction.max.timeout.ms" && s.Value != nil {
					ms, _ := strconv.Atoi(*s.Value)
					longest = max(longest, time.Duration(ms)*time.Millisecond)
				}
			}
		}
	}
	return cmp.Or(longest, maxTransactionTime)
}

// openProducers returns the producers with an open transaction for which the func returns true.
func (cl *cluster) openProducers(ctx context.Context, set kadm.TopicsSet, which func(kadm.DescribedProducer) bool) (map[openProducer]kadm.DescribedProducer, error) {
	answer, err := cl.DescribeProducers(ctx, set)
	open := map[openProducer]kadm.DescribedProducer{}
	answer.EachProducer(func(p kadm.DescribedProducer) {
		if p.CurrentTxnStartOffset >= 0 && which(p) {
			open[openProducer{partitionName{p.Topic, p.Partition}, p.ProducerID, p.CurrentTxnStartOffset}] = p
		}
	})
	return open, err
}

// dropCoordinated removes the suspects that a coordinator knows, with their partition.
func (cl *cluster) dropCoordinated(ctx context.Context, suspects map[openProducer]kadm.DescribedProducer) error {
	var producers []int64
	for p := range suspects {
		producers = append(producers, p.id)
	}
	slices.Sort(producers)
	// Without the answer of a coordinator nobody can say that it does not know a transaction.
	topics, err := cl.withLeaders(ctx, transactionsTopic)
	if err == nil {
		err = missingCoordinator(topics[transactionsTopic])
	}
	if err != nil {
		return err
	}
	listed, err := cl.ListTransactions(ctx, slices.Compact(producers), nil)
	if err != nil {
		return err
	}
	described, err := cl.describeTransactions(ctx, listed.TransactionalIDs())
	if err != nil {
		return err
	}
	byProducer := map[int64][]txnRow{}
	for _, t := range described {
		// An id may have expired since the first request.
		if t.err != nil && !errors.Is(t.err, kerr.TransactionalIDNotFound) {
			return fmt.Errorf("transaction %q: %w", t.ID, t.err)
		}
		byProducer[t.ProducerID] = append(byProducer[t.ProducerID], t)
	}
	maps.DeleteFunc(suspects, func(p openProducer, _ kadm.DescribedProducer) bool {
		return slices.ContainsFunc(byProducer[p.id], func(t txnRow) bool { return t.has(p.partitionName) })
	})
	return nil
}

// transactionsTopic has the state of all transactions. The leader of each partition coordinates those in
// it.
const transactionsTopic = "__transaction_state"

// missingCoordinator returns an error if a partition of that topic has no leader. Its transactions are in
// no list of a broker, and some of them may be committed already. An abort marker would tear them.
func missingCoordinator(topic kadm.TopicDetail) error {
	for _, p := range topic.Partitions.Sorted() {
		if p.Leader < 0 {
			return &failure{exitFailed, "no_coordinator", fmt.Sprintf("nobody knows which transactions hang: %s:%d: %v", transactionsTopic, p.Partition, noLeader(p)),
				"start its brokers; their coordinator then ends the transactions"}
		}
	}
	return nil
}

func (t *txnRow) has(p partitionName) bool {
	return slices.ContainsFunc(t.Partitions, func(one topicPartitions) bool {
		return one.Topic == p.Topic && slices.Contains(one.Partitions, p.Partition)
	})
}
