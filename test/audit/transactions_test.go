//go:build linux

package audit

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

var transactionCases = []auditCase{
	{"InitProducerID", func(r *round) func() { return r.sends(each(r.txnIDs, initProducer)...) }},
	{"AddPartitionsToTxn", func(r *round) func() { return r.sends(r.newTransaction().addPartitions(r.wide)) }},
	{"AddOffsetsToTxn", func(r *round) func() {
		return r.sends(each(r.newTransactions(size(200)), func(x transaction) kmsg.Request { return x.addOffsets() })...)
	}},
	{"TxnOffsetCommit", func(r *round) func() {
		x := r.newTransaction()
		r.ask(x.addOffsets())
		request := &kmsg.TxnOffsetCommitRequest{TransactionalID: x.id, Group: x.id, ProducerID: x.producerID, ProducerEpoch: x.producerEpoch, Generation: -1}
		return r.sends(withTopics(request, r.small[:size(2000)], kmsg.TxnOffsetCommitRequestTopicPartition{LeaderEpoch: -1}))
	}},
	{"EndTxn", func(r *round) func() {
		x := r.newTransaction()
		r.ask(x.addPartitions(r.wide))
		return r.sends(&kmsg.EndTxnRequest{TransactionalID: x.id, ProducerID: x.producerID, ProducerEpoch: x.producerEpoch, Commit: true})
	}},
	{"WriteTxnMarkers", func(r *round) func() {
		markers := each(r.newTransactions(10), func(x transaction) kmsg.WriteTxnMarkersRequestMarker {
			return *withTopics(&kmsg.WriteTxnMarkersRequestMarker{ProducerID: x.producerID, ProducerEpoch: x.producerEpoch}, r.wide, nil)
		})
		return r.sends(&kmsg.WriteTxnMarkersRequest{Markers: markers})
	}},
	{"DescribeTransactions", func(r *round) func() { return r.sends(&kmsg.DescribeTransactionsRequest{TransactionalIDs: r.txnIDs}) }},
	{"ListTransactions", func(r *round) func() {
		return r.sends(&kmsg.ListTransactionsRequest{DurationFilterMillis: -1, TransactionalIDPattern: kmsg.StringPtr(`app\..*[0-9]`)})
	}},
}

// initProducer has the longest timeout that the node allows, so that no transaction is aborted
// during a later case.
func initProducer(id string) kmsg.Request {
	return &kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: 900_000, ProducerID: -1, ProducerEpoch: -1}
}

type transaction struct {
	id            string
	producerID    int64
	producerEpoch int16
}

func (r *round) newTransactions(count int) []transaction {
	ids := numbered(r.name, count)
	responses := r.askUntilAccepted(each(ids, initProducer)...)
	return times(count, func(i int) transaction {
		response := responses[i].(*kmsg.InitProducerIDResponse)
		return transaction{ids[i], response.ProducerID, response.ProducerEpoch}
	})
}

func (r *round) newTransaction() transaction { return r.newTransactions(1)[0] }

func (x transaction) addPartitions(topics []topic) kmsg.Request {
	return withTopics(&kmsg.AddPartitionsToTxnRequest{TransactionalID: x.id, ProducerID: x.producerID, ProducerEpoch: x.producerEpoch}, topics, nil)
}

// addOffsets adds the group that has the name of the transaction.
func (x transaction) addOffsets() kmsg.Request {
	return &kmsg.AddOffsetsToTxnRequest{TransactionalID: x.id, ProducerID: x.producerID, ProducerEpoch: x.producerEpoch, Group: x.id}
}
