package txninfo

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
)

// A cluster may have hundreds of thousands of transactional ids. The admin client would put them into
// maps, and look up and cache the coordinator of each, so the lists use plain requests.

// listing is a transactional id with the broker that has listed it.
type listing struct {
	id, state   string
	coordinator int32
}

// listIDs returns all transactional ids, sorted by name. With a partial error it returns those of the
// brokers that responded.
func listIDs(ctx context.Context, cl *client.Cluster) (listed []listing, err error) {
	failed := &kadm.ShardErrors{Name: "ListTransactions"}
	shards := cl.Raw.RequestSharded(ctx, kmsg.NewPtrListTransactionsRequest())
	for _, shard := range shards {
		response, _ := shard.Resp.(*kmsg.ListTransactionsResponse)
		if shard.Err == nil {
			shard.Err = kerr.ErrorForCode(response.ErrorCode)
		}
		if shard.Err != nil {
			failed.Errs = append(failed.Errs, kadm.ShardError{Req: shard.Req, Err: shard.Err, Broker: shard.Meta})
			failed.AllFailed, err = len(failed.Errs) == len(shards), failed
			continue
		}
		listed = slices.Grow(listed, len(response.TransactionStates))
		for _, t := range response.TransactionStates {
			listed = append(listed, listing{t.TransactionalID, t.TransactionState, shard.Meta.NodeID})
		}
	}
	slices.SortFunc(listed, func(a, b listing) int { return strings.Compare(a.id, b.id) })
	// While a coordinator moves, two brokers may list an id.
	return slices.CompactFunc(listed, func(a, b listing) bool { return a.id == b.id }), err
}

// describeListed is Describe for listed ids. It asks the brokers that have listed them, and leaves to
// Describe each id for which that fails, such as one whose coordinator has moved since.
func describeListed(ctx context.Context, cl *client.Cluster, listed []listing) ([]Transaction, error) {
	all := make([]Transaction, len(listed))
	ids, places := map[int32][]string{}, map[int32][]int{}
	for i, l := range listed {
		ids[l.coordinator], places[l.coordinator] = append(ids[l.coordinator], l.id), append(places[l.coordinator], i)
	}
	for broker, rest := range places {
		_ = cl.InBatches(ctx, ids[broker], func(batch []string) error { // Describe reports the errors
			into := rest[:len(batch)]
			rest = rest[len(batch):]
			ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
			defer cancel()
			response, err := (&kmsg.DescribeTransactionsRequest{TransactionalIDs: batch}).RequestWith(ctx, cl.Raw.Broker(int(broker)))
			if err != nil || len(response.TransactionStates) != len(batch) {
				return err
			}
			now := time.Now()
			for i, d := range response.TransactionStates {
				if d.ErrorCode != 0 || d.TransactionalID != batch[i] {
					continue
				}
				var topics kadm.TopicsSet
				for _, t := range d.Topics {
					topics.Add(t.Topic, t.Partitions...)
				}
				all[into[i]] = newTransaction(now, kadm.DescribedTransaction{Coordinator: broker, TxnID: batch[i], State: d.State, Topics: topics,
					TimeoutMillis: d.TimeoutMillis, StartTimestamp: d.StartTimestamp, ProducerID: d.ProducerID, ProducerEpoch: d.ProducerEpoch})
			}
			return nil
		})
	}
	var failed []string
	for i := range all {
		if all[i].State == "" {
			failed = append(failed, listed[i].id)
		}
	}
	again, err := Describe(ctx, cl, failed)
	if err != nil && len(failed) == len(all) {
		return nil, err
	}
	for i := range all {
		switch {
		case all[i].State != "":
		case err != nil:
			all[i] = Transaction{ID: listed[i].id, Err: err}
		default:
			all[i], again = again[0], again[1:]
		}
	}
	return all, nil
}
