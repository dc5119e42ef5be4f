package broker

import (
	"encoding/binary"
	"time"

	"github.com/millrace/millrace/internal/cluster/coord"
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
		Write:    n.markerSender.write,
	})
}

// loadTransactions loads the partitions of __transaction_state that have data, so that open
// transactions time out and decided ones end. It may have to read many folders, so it must not run
// on an event loop.
func (n *Node) loadTransactions() {
	n.findTransactions.Do(func() {
		for _, d := range n.dirs.Partitions() {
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

func txnTask(bytes int, decide func(s *txn.Shard, now int64), answer func(code wire.Code)) *coord.Task {
	t := &coord.Task{Bytes: bytes, Answer: answer, Quick: bytes <= quickCommit}
	t.DecideTxn = func(s *txn.Shard, now int64) {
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
	t.DecideTxn = func(s *txn.Shard, now int64) {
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

// Requests to other nodes are those of Kafka's brokers. A link matches responses by their order, so
// the correlation ID is always 0.

// nodeRequest returns the header of a request to another node, in a flexible version.
func nodeRequest(key, version int16) []byte {
	b := binary.BigEndian.AppendUint16(nil, uint16(key))
	b = binary.BigEndian.AppendUint16(b, uint16(version))
	return append(b, 0, 0, 0, 0, 255, 255, 0) // correlation ID, no client ID, no tags
}

// nodeResponse returns the body of such a response, or nil if there is none.
func nodeResponse(response []byte) []byte {
	const header = 4 + 1 // correlation ID, no tags
	if len(response) <= header {
		return nil
	}
	return response[header:]
}
