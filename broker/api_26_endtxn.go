package broker

import (
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
)

// EndTxn, versions 0-5: commits or aborts the transaction of a producer.
//
//   - The response is sent when the decision is durable. The partitions get their markers afterwards.
//   - From version 5 on, each transaction has its own epoch (KIP-890). The response has the producer
//     ID and epoch for the next one.
//   - A backup may delay the request (export.go).

func (n *Node) handleEndTxn(c *call) {
	req := new(wire.EndTxnRequest)
	if err := req.Decode(c.header.Version, c.body); err != nil {
		c.fail(err)
		return
	}
	r := &txn.EndRequest{
		Version: c.header.Version, TransactionalID: req.TransactionalID, ProducerID: req.ProducerID, ProducerEpoch: req.ProducerEpoch, Commit: req.Committed,
	}
	var got txn.ProducerResponse
	respond := func(code wire.Code) {
		if code != wire.None {
			got = txn.ProducerResponse{Code: code, ProducerID: -1, ProducerEpoch: -1}
		}
		resp := new(wire.EndTxnResponse)
		resp.Default()
		resp.ErrorCode = got.Code
		resp.ProducerID = got.ProducerID
		resp.ProducerEpoch = got.ProducerEpoch
		c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
	}
	if !c.allowed(meta.OpWrite, meta.ACLTransactionalID, r.TransactionalID) {
		respond(wire.TransactionalIDAuthorizationFailed)
		return
	}
	size := len(c.body)
	n.broker.transactions.Ends.Pass(func() {
		n.broker.transactions.Submit(r.TransactionalID, coord.TxnTask(size, func(s *txn.Shard, now int64) { got = s.End(now, r) }, respond))
	})
}
