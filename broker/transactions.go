package broker

import (
	"time"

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
			NewProducerID:  n.nextProducerID,
		},
		AbortMs:  c.Int64("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
		ExpireMs: c.Int64("transaction.remove.expired.transaction.cleanup.interval.ms"),
		Write:    n.txnLink.WriteMarkers,
	})
}

// newTxnLink connects the partitions and the coordinator of this node with those of the cluster.
func (n *Node) newTxnLink() *txnlink.Link {
	return txnlink.New(txnlink.Options{
		NodeID:        n.id,
		Image:         n.image,
		Decide:        n.decideQuestion,
		Append:        n.writeMarkers,
		SendQuestions: n.member.Links.AskCoordinator,
		SendMarkers:   n.member.Links.SendMarkers,
		Unverified:    n.limits.unverified.Load,
		RetryFor:      n.limits.txnRetryFor,
	})
}

// loadTransactions loads the partitions of __transaction_state that have data, so that open
// transactions time out and decided ones end. It may have to read many folders, so it must not run
// on an event loop.
func (n *Node) loadTransactions() {
	n.findTransactions.Do(func() {
		for _, d := range n.disks.Data.Partitions() {
			if d.Topic == meta.TransactionsTopic {
				n.transactions.Load(d.Partition)
			}
		}
	})
}

// askTransactions lets the shard of a transactional id decide. answer gets None when the result is
// durable and may be sent.
func (n *Node) askTransactions(id string, bytes int, decide func(s *txn.Shard, now int64), answer func(code wire.Code)) {
	n.transactions.Submit(id, txnTask(bytes, decide, answer))
}

func txnTask(bytes int, decide func(s *txn.Shard, now int64), answer func(code wire.Code)) *coord.Task[txn.Shard] {
	t := &coord.Task[txn.Shard]{Bytes: bytes, Answer: answer, Quick: bytes <= quickCommit}
	t.Decide = func(s *txn.Shard, now int64) {
		decide(s, now)
		t.Ready()
	}
	return t
}

// submitAfterPendingTxn is askTransactions for a request that may arrive while the producer's last
// transaction is still ending. The request waits for that end for at most patience. Otherwise the
// client would have to repeat the request after each transaction.
func (n *Node) submitAfterPendingTxn(id string, bytes int, patience time.Duration, decide func(s *txn.Shard, now int64) wire.Code, answer func(code wire.Code)) {
	result := wire.None
	t := txnTask(bytes, nil, func(code wire.Code) {
		if code == wire.None {
			code = result
		}
		answer(code)
	})
	t.Decide = func(s *txn.Shard, now int64) {
		if result = decide(s, now); result != wire.ConcurrentTransactions {
			t.Ready()
			return
		}
		s.WhenComplete(now, id, now+patience.Milliseconds(), func(now int64) {
			result = decide(s, now)
			t.Ready()
		})
	}
	n.transactions.Submit(id, t)
}

// decideQuestion lets the coordinator on this node answer a question.
func (n *Node) decideQuestion(q *txnlink.Question, done func(codes []wire.Code)) {
	r := &txn.PartitionsRequest{Version: 5, TransactionalID: q.TransactionalID, ProducerID: q.ProducerID, ProducerEpoch: q.ProducerEpoch, Topics: q.Topics}
	if q.Rules == txnlink.Adds {
		n.submitAfterPendingTxn(q.TransactionalID, q.Bytes(), n.limits.txnPatience, func(s *txn.Shard, now int64) wire.Code { return s.AddPartitions(now, r) }, func(code wire.Code) {
			done(txnlink.SameCode(q.Topics, code))
		})
		return
	}
	var codes []wire.Code
	n.askTransactions(q.TransactionalID, q.Bytes(), func(s *txn.Shard, _ int64) { codes = s.Verify(r) }, func(code wire.Code) {
		if code != wire.None {
			codes = txnlink.SameCode(q.Topics, code)
		}
		done(codes)
	})
}
