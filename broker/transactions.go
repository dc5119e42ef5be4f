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
func (h *brokerHalf) newTransactions() *coord.Transactions {
	c := h.config
	return coord.NewTransactions(coord.TransactionOptions{
		Options: coord.Options{
			Table:     h.table,
			Now:       h.now,
			Wall:      h.wall,
			MayExpire: h.wallClock.MayExpire,
			OnEvent:   h.events.Add,
			Log:       h.log.With("topic", meta.TransactionsTopic),
			LoadBytes: c.Int("transaction.state.log.load.buffer.size"),
		},
		Txn: txn.Options{
			MaxTimeoutMs:   int32(c.Int("transaction.max.timeout.ms")),
			IDExpirationMs: c.Int64("transactional.id.expiration.ms"),
			Version:        func() int16 { return h.image().Feature(meta.TransactionVersionFeature) },
			Memory:         &txn.Memory{Max: h.memoryBudgets().transactions},
			NewProducerID:  h.producerIDs.takeOrRequest,
		},
		AbortMs:  c.Int64("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
		ExpireMs: c.Int64("transaction.remove.expired.transaction.cleanup.interval.ms"),
		Write:    h.txnLink.WriteMarkers,
	})
}

// newTxnLink connects the partitions and the coordinator of this node with those of the cluster.
func (h *brokerHalf) newTxnLink() *txnlink.Link {
	return txnlink.New(txnlink.Options{
		NodeID: h.id,
		Image:  h.image,
		Decide: func(q *txnlink.Question, done func([]wire.Code)) {
			q.Decide(h.transactions, h.limits.txnPatience, done)
		},
		Append:     h.markers.write,
		Call:       h.member.Links.Call,
		Unverified: h.limits.unverified.Load,
		RetryFor:   txnlink.RetryFor(h.config),
	})
}
