package broker

import (
	"sync/atomic"

	"github.com/millrace/millrace/internal/cluster/txnlink"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
)

// AddPartitionsToTxn, versions 0-5: adds partitions to the transaction of a producer.
//
//   - Clients use the versions up to 3. Brokers use the others, for many transactions at a time. They
//     may also ask whether partitions are in a transaction.
//   - If a partition of a transaction does not exist, none is added. The others get
//     OPERATION_NOT_ATTEMPTED.
//   - A client that names an internal topic gets TOPIC_AUTHORIZATION_FAILED, also without an
//     authorizer. Offsets join a transaction by AddOffsetsToTxn.

func (n *Node) handleAddPartitionsToTxn(c *call) {
	req, version := new(wire.AddPartitionsToTxnRequest), c.header.Version
	if err := req.Decode(version, c.body); err != nil {
		c.fail(err)
		return
	}
	if version >= 4 {
		n.addPartitionsOfMany(c, req)
		return
	}
	r := &txn.PartitionsRequest{Version: version, TransactionalID: req.TransactionalID, ProducerID: req.ProducerID, ProducerEpoch: req.ProducerEpoch}
	for i := range req.Topics {
		r.Topics = append(r.Topics, txn.TopicPartitions{Topic: req.Topics[i].Name, Partitions: req.Topics[i].Partitions})
	}
	if countPartitions(r.Topics) > maxPartitions {
		c.fail(errTooManyPartitions)
		return
	}
	done := func(codes []wire.Code) {
		resp := new(wire.AddPartitionsToTxnResponse)
		resp.Default()
		for _, topic := range r.Topics {
			t := resp.AddClientTopic()
			t.Name = topic.Topic
			for _, index := range topic.Partitions {
				p := t.AddClientPartition()
				p.PartitionIndex, p.ErrorCode = index, codes[0]
				codes = codes[1:]
			}
		}
		c.respond(func(dst []byte) []byte { return resp.Append(version, dst) })
	}
	if !c.allowed(meta.OpWrite, meta.ACLTransactionalID, r.TransactionalID) {
		done(txnlink.SameCode(r.Topics, wire.TransactionalIDAuthorizationFailed))
		return
	}
	mayWrite := func(topic string) bool {
		return !meta.Internal(topic) && (!c.hasAuthorizer() || c.allowed(meta.OpWrite, meta.ACLTopic, topic))
	}
	if codes := missingPartitions(n.image(), r.Topics, mayWrite); codes != nil {
		done(codes)
		return
	}
	add := func(s *txn.Shard, now int64) wire.Code { return s.AddPartitions(now, r) }
	n.broker.transactions.SubmitAfterPending(r.TransactionalID, len(c.body), n.broker.limits.txnPatience, add, func(code wire.Code) {
		done(txnlink.SameCode(r.Topics, code))
	})
}

// addPartitionsOfMany responds to a request of another broker.
func (n *Node) addPartitionsOfMany(c *call, req *wire.AddPartitionsToTxnRequest) {
	resp := new(wire.AddPartitionsToTxnResponse)
	resp.Default()
	if !c.allowedOnCluster(meta.OpClusterAction) {
		resp.ErrorCode = wire.ClusterAuthorizationFailed
		c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
		return
	}
	count := 0
	for i := range req.Transactions {
		for j := range req.Transactions[i].Topics {
			count += 1 + len(req.Transactions[i].Topics[j].Partitions)
		}
	}
	if count > maxPartitions {
		c.fail(errTooManyPartitions)
		return
	}
	resp.Transactions = make([]wire.AddPartitionsToTxnResponseTransaction, len(req.Transactions))
	var left atomic.Int64
	left.Store(int64(len(req.Transactions)) + 1)
	one := func() {
		if left.Add(-1) == 0 {
			c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
		}
	}
	for i := range req.Transactions {
		t, rt := &req.Transactions[i], &resp.Transactions[i]
		rt.TransactionalID = t.TransactionalID
		q := &txnlink.Question{TransactionalID: t.TransactionalID, ProducerID: t.ProducerID, ProducerEpoch: t.ProducerEpoch}
		if t.VerifyOnly {
			q.Rules = txnlink.Verifies
		}
		for j := range t.Topics {
			q.Topics = append(q.Topics, txn.TopicPartitions{Topic: t.Topics[j].Name, Partitions: t.Topics[j].Partitions})
		}
		done := func(codes []wire.Code) {
			for _, topic := range q.Topics {
				to := rt.AddTopic()
				to.Name = topic.Topic
				for _, index := range topic.Partitions {
					p := to.AddPartition()
					p.PartitionIndex, p.ErrorCode = index, codes[0]
					codes = codes[1:]
				}
			}
			one()
		}
		if codes := missingPartitions(n.image(), q.Topics, nil); codes != nil {
			done(codes)
			continue
		}
		q.Decide(n.broker.transactions, n.broker.limits.txnPatience, done)
	}
	one()
}

func countPartitions(topics []txn.TopicPartitions) int {
	n := 0
	for i := range topics {
		n += 1 + len(topics[i].Partitions)
	}
	return n
}

// missingPartitions returns nil if all partitions exist and the client may write to them, and
// otherwise a code for each. mayWrite is nil for requests of brokers.
func missingPartitions(im *meta.Image, topics []txn.TopicPartitions, mayWrite func(topic string) bool) []wire.Code {
	codes, missing := txnlink.SameCode(topics, wire.OperationNotAttempted), false
	i := 0
	for _, t := range topics {
		is, denied := im.TopicByName(t.Topic), mayWrite != nil && !mayWrite(t.Topic)
		for _, p := range t.Partitions {
			switch {
			case denied:
				codes[i], missing = wire.TopicAuthorizationFailed, true
			case is == nil || is.Partition(p) == nil:
				codes[i], missing = wire.UnknownTopicOrPartition, true
			}
			i++
		}
	}
	if !missing {
		return nil
	}
	return codes
}
