package broker

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
)

// DescribeTransactions, version 0: the states of transactional IDs that this broker coordinates.

var errTooManyIDs = fmt.Errorf("the request names more than %d transactional ids", maxGroupsNamed)

func (n *Node) handleDescribeTransactions(c *call, req *wire.DescribeTransactionsRequest) {
	if len(req.TransactionalIDs) > maxGroupsNamed {
		c.fail(errTooManyIDs)
		return
	}
	ids := req.TransactionalIDs
	got := make([]txn.Description, len(ids))
	finish := func() {
		resp := new(wire.DescribeTransactionsResponse)
		resp.Default()
		size := 0
		for i := range got {
			got[i].Topics = slices.DeleteFunc(slices.Clone(got[i].Topics),
				func(t txn.TopicPartitions) bool { return !c.allowedSilently(meta.OpDescribe, meta.ACLTopic, t.Topic) })
			if size += describeTransaction(resp.AddState(), &got[i]); size > maxGroupResponse {
				c.fail(errResponseTooLarge)
				return
			}
		}
		c.respondLong(resp, size)
	}
	places := map[int32][]int{}
	topic := n.image().TopicByName(meta.TransactionsTopic)
	for i, id := range ids {
		switch {
		case !c.allowed(meta.OpDescribe, meta.ACLTransactionalID, id):
			got[i] = txn.Description{Code: wire.TransactionalIDAuthorizationFailed, TransactionalID: id}
		case id == "":
			got[i] = txn.Description{Code: wire.InvalidRequest}
		case topic == nil:
			got[i] = txn.Description{Code: wire.NotCoordinator, TransactionalID: id}
		default:
			p := coord.Partition(id, int32(len(topic.Partitions)))
			places[p] = append(places[p], i)
		}
	}
	var left atomic.Int32
	left.Store(int32(len(places)) + 1)
	one := func() {
		if left.Add(-1) == 0 {
			c.resume(c.adminLane(), finish)
		}
	}
	for p, places := range places {
		rest := places
		n.broker.transactions.SubmitTo(p, coord.NewSteppedTask(len(c.body), func(s *txn.Shard, _ int64) bool {
			got[rest[0]] = s.Describe(ids[rest[0]])
			rest = rest[1:]
			return len(rest) > 0
		}, func(code wire.Code) {
			if code != wire.None {
				for _, i := range places {
					got[i] = txn.Description{Code: code, TransactionalID: ids[i]}
				}
			}
			one()
		}))
	}
	one()
}

// describeTransaction fills in a part of the response, and returns its approximate size in bytes.
func describeTransaction(to *wire.DescribeTransactionsResponseState, d *txn.Description) (size int) {
	size = 48 + len(d.TransactionalID)
	to.ErrorCode, to.TransactionalID = d.Code, d.TransactionalID
	if d.Code != wire.None {
		return size
	}
	to.TransactionState = d.State.String()
	to.TransactionTimeoutMs = d.TimeoutMs
	to.TransactionStartTimeMs = d.StartedAt
	to.ProducerID, to.ProducerEpoch = d.ProducerID, d.ProducerEpoch
	for _, topic := range d.Topics {
		t := to.AddTopic()
		t.Topic, t.Partitions = topic.Topic, topic.Partitions
		size += 8 + len(topic.Topic) + 4*len(topic.Partitions)
	}
	return size
}
