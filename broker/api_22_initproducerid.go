package broker

import (
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
)

// InitProducerId, versions 0-5: an ID with which a producer's batches are unique, for idempotence
// and transactions.
//
//   - The controller grants blocks of 1,000 IDs, and never the same one twice. A block is durable
//     before its first ID is used. The unused IDs of a block are lost when the broker stops. Most
//     requests need no new block. IDs grow with the clock, while those of Kafka begin at 0.
//   - The coordinator of a transactional ID decides on its producer ID and epoch. It aborts the open
//     transaction of an earlier producer.
//   - From version 3 on, the request may have an ID and an epoch, which belong to transactions. An
//     idempotent producer that sends them gets a new ID, as in Kafka.

func (n *Node) handleInitProducerID(c *call, req *wire.InitProducerIDRequest) {
	id := req.TransactionalID
	switch {
	case !id.Valid && !c.mayProduce():
		respondInitProducerID(c, txn.ProducerResponse{Code: wire.ClusterAuthorizationFailed, ProducerID: -1, ProducerEpoch: -1})
	case id.Valid && !c.allowed(meta.OpWrite, meta.ACLTransactionalID, id.Value):
		respondInitProducerID(c, txn.ProducerResponse{Code: wire.TransactionalIDAuthorizationFailed, ProducerID: -1, ProducerEpoch: -1})
	case (req.ProducerID < 0) != (req.ProducerEpoch < 0), id.Valid && (id.Value == "" || n.image().Level() < transactionLevel):
		respondInitProducerID(c, txn.ProducerResponse{Code: wire.InvalidRequest, ProducerID: -1, ProducerEpoch: -1})
	case id.Valid:
		n.initTransactional(c, req)
	default:
		n.broker.producerIDs.takeWaiting(func(id int64, code wire.Code) { respondInitProducerID(c, idempotentProducer(id, code)) })
	}
}

// idempotentProducer returns the response for a producer without transactions.
func idempotentProducer(id int64, code wire.Code) txn.ProducerResponse {
	if code != wire.None {
		return txn.ProducerResponse{Code: code, ProducerID: -1, ProducerEpoch: -1}
	}
	return txn.ProducerResponse{ProducerID: id}
}

// initTransactional asks the coordinator of a transactional ID. If this broker has run out of
// producer IDs, it asks again when the next block has come.
func (n *Node) initTransactional(c *call, req *wire.InitProducerIDRequest) {
	r := &txn.InitRequest{Version: c.header.Version, TransactionalID: req.TransactionalID.Value, TimeoutMs: req.TransactionTimeoutMs,
		ProducerID: req.ProducerID, ProducerEpoch: req.ProducerEpoch}
	var got txn.ProducerResponse
	decide := func(s *txn.Shard, now int64) wire.Code {
		got = s.InitProducerID(now, r)
		return got.Code
	}
	n.broker.transactions.SubmitAfterPendingFrom(c.sender, r.TransactionalID, len(c.body), n.broker.limits.txnRetryFor, decide, func(code wire.Code) {
		switch {
		case code != got.Code: // the request was not decided
			respondInitProducerID(c, txn.ProducerResponse{Code: code, ProducerID: -1, ProducerEpoch: -1})
		case code == wire.CoordinatorLoadInProgress:
			n.broker.producerIDs.await(func(code wire.Code) {
				if code != wire.None {
					respondInitProducerID(c, got)
					return
				}
				n.initTransactional(c, req)
			})
		default:
			respondInitProducerID(c, got)
		}
	})
}

func respondInitProducerID(c *call, r txn.ProducerResponse) {
	resp := new(wire.InitProducerIDResponse)
	resp.Default()
	resp.ErrorCode = r.Code
	resp.ProducerID = r.ProducerID
	resp.ProducerEpoch = r.ProducerEpoch
	c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
}
