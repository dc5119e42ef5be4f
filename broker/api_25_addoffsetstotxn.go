package broker

import (
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
)

// AddOffsetsToTxn, versions 0-4: adds the offsets of a group to the transaction of a producer. For
// the transaction they are the partition of __consumer_offsets to which the group belongs. The group
// need not exist.

func (n *Node) handleAddOffsetsToTxn(c *call, req *wire.AddOffsetsToTxnRequest) {
	if code := c.mayAddOffsets(req); code != wire.None {
		respondAddOffsets(c, code)
		return
	}
	if n.image().TopicByName(meta.OffsetsTopic) != nil {
		n.addOffsetsToTxn(c, req)
		return
	}
	n.broker.member.Client.CreateOffsetsTopic(func(error) { n.addOffsetsToTxn(c, req) })
}

// mayAddOffsets returns an error code if the client lacks a right.
func (c *call) mayAddOffsets(req *wire.AddOffsetsToTxnRequest) wire.Code {
	switch {
	case !c.allowed(meta.OpWrite, meta.ACLTransactionalID, req.TransactionalID):
		return wire.TransactionalIDAuthorizationFailed
	case !c.allowed(meta.OpRead, meta.ACLGroup, req.GroupID):
		return wire.GroupAuthorizationFailed
	}
	return wire.None
}

func respondAddOffsets(c *call, code wire.Code) {
	resp := new(wire.AddOffsetsToTxnResponse)
	resp.Default()
	resp.ErrorCode = code
	c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
}

func (n *Node) addOffsetsToTxn(c *call, req *wire.AddOffsetsToTxnRequest) {
	respond := func(code wire.Code) { respondAddOffsets(c, code) }
	topic := n.image().TopicByName(meta.OffsetsTopic)
	if topic == nil {
		respond(wire.CoordinatorNotAvailable)
		return
	}
	partition := coord.Partition(req.GroupID, int32(len(topic.Partitions)))
	r := &txn.PartitionsRequest{
		Version: min(c.header.Version, 3), TransactionalID: req.TransactionalID, ProducerID: req.ProducerID, ProducerEpoch: req.ProducerEpoch,
		Topics: []txn.TopicPartitions{{Topic: meta.OffsetsTopic, Partitions: []int32{partition}}},
	}
	add := func(s *txn.Shard, now int64) wire.Code { return s.AddPartitions(now, r) }
	n.broker.transactions.SubmitAfterPending(r.TransactionalID, len(req.TransactionalID), n.broker.limits.txnPatience, add, respond)
}
