package broker

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
)

// ListTransactions, versions 0-2: the transactional IDs that this broker coordinates. Version 1
// filters them by the age of their transaction, version 2 also by a pattern.
//
//   - All shards are asked. If one is loading, the response is COORDINATOR_LOAD_IN_PROGRESS, as in
//     Kafka.

func (n *Node) handleListTransactions(c *call, req *wire.ListTransactionsRequest) {
	if n.broker.transactions.FoundAll() {
		n.listTransactions(c, req)
		return
	}
	c.resume(adminIO, func() { // after a start, the shards have to be found first
		n.broker.transactions.LoadAll(n.disks.Data)
		n.listTransactions(c, req)
	})
}

func (n *Node) listTransactions(c *call, req *wire.ListTransactionsRequest) {
	resp := new(wire.ListTransactionsResponse)
	resp.Default()
	filter, unknown, code := txn.NewFilter(req.StateFilters, req.ProducerIDFilters, req.DurationFilter, req.TransactionalIDPattern.Value)
	resp.UnknownStateFilters, resp.ErrorCode = unknown, code
	partitions := n.broker.transactions.Running()
	if code != wire.None {
		partitions = nil
	}
	lists, codes := make([][]txn.Listing, len(partitions)), make([]wire.Code, len(partitions))
	finish := func() {
		total := 0
		for i, code := range codes {
			if code != wire.None && code != wire.NotCoordinator { // another broker lists those
				resp.ErrorCode = code
			}
			total += len(lists[i])
		}
		if resp.ErrorCode == wire.None {
			resp.TransactionStates = slices.Grow(resp.TransactionStates, total)
			mergeListings(lists, func(l *txn.Listing) {
				if c.allowedSilently(meta.OpDescribe, meta.ACLTransactionalID, l.TransactionalID) {
					s := resp.AddState()
					s.TransactionalID = l.TransactionalID
					s.ProducerID = l.ProducerID
					s.TransactionState = l.State.String()
				}
			})
		}
		c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
	}
	var left atomic.Int32
	left.Store(int32(len(partitions)) + 1)
	one := func() {
		if left.Add(-1) == 0 {
			c.resume(adminLarge, finish)
		}
	}
	for i, p := range partitions {
		step := func(s *txn.Shard, now int64, from string) string { return s.ListFrom(now, filter, from, &lists[i]) }
		n.broker.transactions.SubmitTo(p, coord.NewWalk(step, func(code wire.Code) {
			codes[i] = code
			if code != wire.None {
				lists[i] = nil
			}
			one()
		}))
	}
	one()
}

// mergeListings visits the sorted lists of the shards in the order of all ids, and changes lists.
// Unlike in a sort, the comparisons for each id depend only on the number of shards.
func mergeListings(lists [][]txn.Listing, visit func(*txn.Listing)) {
	byFirst := func(a, b []txn.Listing) int { return strings.Compare(a[0].TransactionalID, b[0].TransactionalID) }
	lists = slices.DeleteFunc(lists, func(list []txn.Listing) bool { return len(list) == 0 })
	slices.SortFunc(lists, byFirst)
	for len(lists) > 0 {
		visit(&lists[0][0])
		rest := lists[0][1:]
		if len(rest) == 0 {
			lists = lists[1:]
			continue
		}
		at, _ := slices.BinarySearchFunc(lists[1:], rest, byFirst)
		copy(lists, lists[1:at+1])
		lists[at] = rest
	}
}
