package broker

import (
	"github.com/millrace/millrace/internal/cluster/txnlink"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// produceTxn is the part of a produce request that only transactions need.
type produceTxn struct {
	begun         bool // a batch is transactional
	producerID    int64
	producerEpoch int16
	refused       error // applies to every partition of the request
	asked         []int // the items in question
	question      txnlink.Question
}

// txnRulesOf returns the rules by which the coordinator responds to a version of Produce.
func txnRulesOf(version int16) txnlink.Rules {
	switch {
	case version >= 12:
		return txnlink.Adds
	case version == 11:
		return txnlink.Verifies
	}
	return txnlink.VerifiesOld
}

// deniedTxn returns an error if the request has a transactional batch and the client may not use the
// transactional id. As in Kafka the error applies to the whole request, whatever the client may do
// with the topics.
func (s *produce) deniedTxn() error {
	if !s.req.TransactionalID.Valid || !s.c.hasAuthorizer() {
		return nil
	}
	for i := range s.req.Topics {
		for j := range s.req.Topics[i].Partitions {
			b, err := record.Only(s.req.Topics[i].Partitions[j].Records)
			if err != nil || !b.Transactional() {
				continue
			}
			if !s.c.allowed(meta.OpWrite, meta.ACLTransactionalID, s.req.TransactionalID.Value) {
				return wire.TransactionalIDAuthorizationFailed
			}
			return nil
		}
	}
	return nil
}

// addTransactional notes a batch of a transaction. All of them must have the same producer.
func (s *produce) addTransactional(b record.Batch) {
	if !s.txn.begun {
		s.txn.begun = true
		s.txn.producerID = b.ProducerID()
		s.txn.producerEpoch = b.ProducerEpoch()
		if !s.req.TransactionalID.Valid {
			s.txn.refused = wire.TransactionalIDAuthorizationFailed
		}
	}
	if s.txn.refused == nil && (b.ProducerID() != s.txn.producerID || b.ProducerEpoch() != s.txn.producerEpoch) {
		s.txn.refused = wire.InvalidProducerIDMapping
	}
}

// refuse sets the error of an item before its log was asked. Kafka then reports no log start.
func (it *produceItem) refuse(err error) { it.err, it.config = err, nil }

// verify asks the transaction coordinator about all items that begin a transaction on their
// partition. Then it calls ready, on any goroutine. Items with an error are not appended.
func (s *produce) verify(ready func()) {
	rules := txnRulesOf(s.c.header.Version)
	for i := s.next; i < s.checked; i++ {
		it := &s.items[i]
		if it.err != nil || it.verified || !it.batch.Transactional() {
			continue
		}
		guard, needed, err := it.p.BeginVerification(s.txn.producerID, s.txn.producerEpoch, it.batch.BaseSequence(), rules == txnlink.Adds, s.now)
		if isWait(err) {
			it.p.WhenReady(func() { s.verify(ready) })
			return
		}
		it.guard, it.verified = guard, true
		if err != nil {
			it.refuse(err)
		}
		if needed {
			s.txn.asked = append(s.txn.asked, i)
		}
	}
	if len(s.txn.asked) == 0 {
		ready()
		return
	}
	q := &s.txn.question
	*q = txnlink.Question{TransactionalID: s.req.TransactionalID.Value, ProducerID: s.txn.producerID, ProducerEpoch: s.txn.producerEpoch, Rules: rules}
	for _, i := range s.txn.asked {
		it := &s.items[i]
		if n := len(q.Topics); n == 0 || q.Topics[n-1].Topic != it.topic.Name {
			q.Topics = append(q.Topics, txn.TopicPartitions{Topic: it.topic.Name})
		}
		t := &q.Topics[len(q.Topics)-1]
		t.Partitions = append(t.Partitions, it.p.Index)
	}
	q.Done = func(codes []wire.Code) {
		for i, code := range codes {
			if code != wire.None {
				s.items[s.txn.asked[i]].refuse(code)
			}
		}
		s.txn.asked = s.txn.asked[:0]
		ready()
	}
	s.n.txnLink.Verify(q)
}
