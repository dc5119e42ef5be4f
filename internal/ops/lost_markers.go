package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/txninfo"
	"github.com/millrace/millrace/internal/node/lossapi"
	"github.com/millrace/millrace/internal/ops/problem"
)

// A broker aborts the transactions whose markers may be in a gap of its log. The lost end of a log
// leaves no gap, so a transaction that has lost its marker there looks like any open one. Only its
// coordinator can tell the difference, and so the command asks it.

// listHanging adds the hanging transactions to the losses of their partitions. It ignores errors,
// because the loss itself may cause them, and AbortHanging searches again.
func (l *Losses) listHanging(ctx context.Context, cl *client.Cluster) {
	set := l.partitionsWithout(func(p *lossapi.Partition) bool { return p.Offline })
	if len(set) == 0 {
		return
	}
	topics, _ := cl.ListTopicsWithInternal(ctx, set.Topics()...)
	found, _ := findHanging(ctx, cl, set, topics)
	for _, t := range found {
		for _, start := range t.Starts {
			at := slices.IndexFunc(l.Partitions, func(p lossapi.Partition) bool { return p.Topic == start.Topic && p.Partition == start.Partition })
			if one := (lossapi.Transaction{ProducerID: start.ID, FirstOffset: start.First}); at >= 0 && !slices.Contains(l.Partitions[at].Transactions, one) {
				l.Partitions[at].Transactions = append(l.Partitions[at].Transactions, one)
			}
		}
	}
}

// AbortHanging aborts the hanging transactions in the partitions whose losses Accept has given up.
func (l *Losses) AbortHanging(ctx context.Context, cl *client.Cluster) error {
	const remedy = "run millrace txn abort --hanging --topic TOPIC:PARTITION for these partitions, or read_committed consumers may be stuck"
	set := l.partitionsWithout(func(p *lossapi.Partition) bool { return p.Error != "" })
	if len(set) == 0 {
		return nil
	}
	topics, err := cl.WithLeaders(ctx, set.Topics()...)
	if err == nil {
		l.Aborted, err = findHanging(ctx, cl, set, topics)
	}
	if problem.IsDenial(err) && cl.Note != nil { // accepting a loss needs no permission for topics
		cl.Note("this user may not search the accepted partitions for hanging transactions: " + remedy)
		err = nil
	}
	for i := range l.Aborted {
		t := &l.Aborted[i]
		if failed := txninfo.AbortHanging(ctx, cl, t); failed != nil {
			t.Error = client.KafkaError(failed, "")
			err = cmp.Or(err, fmt.Errorf("%s was not aborted: %s", t.Title(), t.Error))
		}
	}
	if err != nil {
		return problem.New(problem.Failed, "transactions_may_hang", "the loss is accepted, but a transaction may hang: "+problem.Explain(err).Message, remedy)
	}
	return nil
}

// partitionsWithout returns the partitions of which no loss matches. A partition has one loss for
// each replica.
func (l *Losses) partitionsWithout(matches func(*lossapi.Partition) bool) kadm.TopicsSet {
	set := kadm.TopicsSet{}
	for _, p := range l.Partitions {
		set.Add(p.Topic, p.Partition)
	}
	for i := range l.Partitions {
		if p := &l.Partitions[i]; matches(p) {
			set.Delete(p.Topic, p.Partition)
		}
	}
	return set
}

// findHanging searches those partitions of a set that have a leader. It returns an error for the
// others, together with the transactions that it has found.
func findHanging(ctx context.Context, cl *client.Cluster, set kadm.TopicsSet, topics kadm.TopicDetails) (found []txninfo.Transaction, gap error) {
	led := kadm.TopicsSet{}
	set.Each(func(topic string, number int32) {
		if p, known := topics[topic].Partitions[number]; known && p.Leader >= 0 {
			led.Add(topic, number)
		} else {
			name := client.PartitionName{Topic: topic, Partition: number}
			gap = fmt.Errorf("%s: %w", name, cmp.Or(topics[topic].Err, errors.New("the partition has no leader")))
		}
	})
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	found, err := txninfo.FindHangingIn(ctx, cl, led)
	if len(found) > 0 {
		// A broker with outdated metadata may call a transaction hanging that has ended.
		if outdated := cl.OutdatedGap(ctx); outdated != nil {
			return nil, outdated
		}
	}
	return found, cmp.Or(err, gap)
}
