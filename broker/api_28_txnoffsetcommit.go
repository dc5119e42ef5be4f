package broker

import (
	"errors"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/internal/cluster/txnlink"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// TxnOffsetCommit, versions 0-6: a transactional producer stores the offsets of its consumer. They
// become valid when the transaction is committed (KIP-447).
//
//   - Topics and partitions are treated as in OffsetCommit. From version 6 on, topics are named by
//     ID.
//   - The partition of __consumer_offsets must belong to the transaction. Before its first offsets
//     the transaction coordinator is asked. From version 5 on it adds the partition, so that the
//     producer needs no AddOffsetsToTxn.
//   - Versions before 2 get COORDINATOR_NOT_AVAILABLE while the group is loaded, because their
//     clients do not know the other code.

type txnCommitTask struct {
	commitTask
	n        *Node
	txn      wire.TxnOffsetCommitRequest
	producer group.Producer
}

func (n *Node) handleTxnOffsetCommit(c *call) {
	t := &txnCommitTask{n: n}
	t.c = c
	t.Decide = t.decide
	t.Respond = t.respond
	t.Sender.Client = c.sender
	version := c.header.Version
	if err := t.txn.Decode(version, c.body); err != nil {
		c.fail(err)
		return
	}
	count := 0
	for i := range t.txn.Topics {
		count += 1 + len(t.txn.Topics[i].Partitions)
	}
	if count > maxPartitions {
		c.fail(errTooManyPartitions)
		return
	}
	t.Bytes, t.Quick = len(c.body), len(c.body) <= coord.QuickBytes
	t.convert()
	exists := t.sort(n, version >= 6)
	switch {
	case !c.allowed(meta.OpWrite, meta.ACLTransactionalID, t.txn.TransactionalID):
		for i := range t.codes {
			t.codes[i] = wire.TransactionalIDAuthorizationFailed
		}
		t.respond(wire.None)
	case !exists:
		t.respond(wire.None) // no partition of the request exists
	case t.txn.GroupID == "":
		t.respond(wire.InvalidGroupID)
	default:
		t.verify()
	}
}

// convert copies the request into the form of an OffsetCommit.
func (t *txnCommitTask) convert() {
	from, r := &t.txn, &t.req
	r.GroupID, r.Topics = from.GroupID, make([]wire.OffsetCommitRequestTopic, len(from.Topics))
	for i := range from.Topics {
		ft, rt := &from.Topics[i], &r.Topics[i]
		rt.Name = ft.Name
		rt.TopicID = ft.TopicID
		rt.Partitions = make([]wire.OffsetCommitRequestPartition, len(ft.Partitions))
		for j := range ft.Partitions {
			fp := &ft.Partitions[j]
			rt.Partitions[j] = wire.OffsetCommitRequestPartition{Index: fp.PartitionIndex, CommittedOffset: fp.CommittedOffset,
				CommittedLeaderEpoch: fp.CommittedLeaderEpoch, CommittedMetadata: fp.CommittedMetadata}
		}
	}
	t.producer = group.Producer{ID: from.ProducerID, Epoch: from.ProducerEpoch}
	t.commit = group.CommitRequest{Group: from.GroupID, Member: from.MemberID, Instance: from.GroupInstanceID, Generation: from.GenerationIDOrMemberEpoch,
		RetentionMs: -1, KnowsGroupIDs: t.c.header.Version >= 6, Producer: &t.producer}
}

// verify makes sure that the partition of the group belongs to the transaction, and submits the
// offsets.
func (t *txnCommitTask) verify() {
	n, version := t.n, t.c.header.Version
	topic := n.broker.table.Topic(meta.OffsetsTopic)
	if topic == nil {
		t.respond(wire.NotCoordinator)
		return
	}
	index := coord.Partition(t.txn.GroupID, topic.Partitions())
	p, err := partitionOf(topic, index)
	if err != nil {
		t.respond(wire.NotCoordinator)
		return
	}
	guard, needed, err := p.BeginVerification(t.producer.ID, t.producer.Epoch, record.NoSequence, version >= 5, n.now())
	switch {
	case err == nil:
	case isWait(err):
		p.WhenReady(t.verify)
		return
	case errors.Is(err, wire.InvalidProducerEpoch):
		t.respond(wire.InvalidProducerEpoch)
		return
	case errors.Is(err, wire.NotLeaderOrFollower):
		t.respond(wire.NotCoordinator)
		return
	default:
		t.respond(wire.CoordinatorNotAvailable)
		return
	}
	t.producer.Guard = uint64(guard)
	rules := txnlink.VerifiesOld
	switch {
	case version >= 5:
		rules = txnlink.Adds
	case version == 4:
		rules = txnlink.Verifies
	}
	if !needed || (rules != txnlink.Adds && !n.config.Bool("transaction.partition.verification.enable")) {
		n.broker.groups.CommitTransactional(index, &t.Task, &t.producer)
		return
	}
	n.broker.txnLink.Verify(&txnlink.Question{TransactionalID: t.txn.TransactionalID, ProducerID: t.producer.ID, ProducerEpoch: t.producer.Epoch, Rules: rules,
		Topics: []txn.TopicPartitions{{Topic: meta.OffsetsTopic, Partitions: []int32{index}}},
		Done: func(codes []wire.Code) {
			if codes[0] != wire.None {
				t.respond(codes[0])
				return
			}
			n.broker.groups.CommitTransactional(index, &t.Task, &t.producer)
		}})
}

func (t *txnCommitTask) respond(code wire.Code) { t.c.respondBySize(t.Bytes, func() { t.send(code) }) }

func (t *txnCommitTask) send(code wire.Code) {
	c := t.c
	version := c.header.Version
	if code == wire.NotEnoughReplicas || (code == wire.CoordinatorLoadInProgress && version < 2) {
		code = wire.CoordinatorNotAvailable // the first one means that no transaction coordinator has responded
	}
	t.fill(code)
	resp := new(wire.TxnOffsetCommitResponse)
	resp.Default()
	for i := range t.resp.Topics {
		from, at := &t.resp.Topics[i], resp.AddTopic()
		at.Name, at.TopicID = from.Name, from.TopicID
		for j := range from.Partitions {
			p := at.AddPartition()
			p.PartitionIndex, p.ErrorCode = from.Partitions[j].Index, from.Partitions[j].ErrorCode
		}
	}
	c.respond(func(dst []byte) []byte { return resp.Append(version, dst) })
}
