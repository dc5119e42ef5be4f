package broker

import (
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/internal/cluster/txnlink"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
)

// transactionLevel is the level of the cluster that has transactions. Nodes of earlier releases know
// neither the requests between coordinators and partition leaders nor the records.
const transactionLevel = 2

// newTransactions creates the transaction coordinator. It starts no goroutine before its first use.
func (n *Node) newTransactions() *coord.Transactions {
	c := n.config
	return coord.NewTransactions(coord.TransactionOptions{
		Options: coord.Options{
			Table:     n.table,
			Now:       n.now,
			Wall:      n.wall,
			Log:       n.log.With("topic", meta.TransactionsTopic),
			LoadBytes: c.Int("transaction.state.log.load.buffer.size"),
		},
		Txn: txn.Options{
			MaxTimeoutMs:   int32(c.Int("transaction.max.timeout.ms")),
			IDExpirationMs: c.Int64("transactional.id.expiration.ms"),
			Version:        func() int16 { return n.image().Feature(meta.TransactionVersionFeature) },
			Memory:         &txn.Memory{Max: n.memoryBudgets().transactions},
			NewProducerID:  n.producerIDs.takeOrRequest,
		},
		AbortMs:  c.Int64("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
		ExpireMs: c.Int64("transaction.remove.expired.transaction.cleanup.interval.ms"),
		Write:    n.txnLink.WriteMarkers,
	})
}

// newTxnLink connects the partitions and the coordinator of this node with those of the cluster.
func (n *Node) newTxnLink() *txnlink.Link {
	return txnlink.New(txnlink.Options{
		NodeID: n.id,
		Image:  n.image,
		Decide: func(q *txnlink.Question, done func([]wire.Code)) {
			q.Decide(n.transactions, n.limits.txnPatience, done)
		},
		Append:        n.markers.write,
		SendQuestions: n.member.Links.AskCoordinator,
		SendMarkers:   n.member.Links.SendMarkers,
		Unverified:    n.limits.unverified.Load,
		RetryFor:      n.limits.txnRetryFor,
	})
}
