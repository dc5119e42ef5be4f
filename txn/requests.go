package txn

import "github.com/millrace/millrace/wire"

// Requests are views, and the shard copies the strings that it keeps. Version is the version of the
// Kafka API with which the client asked. It selects the protocol and the error codes that the
// client knows.

// InitRequest asks for the producer id and epoch of a transactional id (InitProducerId). The
// handler responds to requests without a transactional id itself.
type InitRequest struct {
	Version         int16
	TransactionalID string
	TimeoutMs       int32
	// A producer that continues after an error names its id and epoch. Otherwise both are -1.
	ProducerID    int64
	ProducerEpoch int16
	// The fields of two-phase commits (KIP-939), which Kafka 4.4 does not enable.
	TwoPhaseCommit, KeepPrepared bool
}

// ProducerResponse has the producer id and epoch for the next transaction. Both are -1 if Code is
// not None, and in responses to EndTxn before version 5.
type ProducerResponse struct {
	Code          wire.Code
	ProducerID    int64
	ProducerEpoch int16
}

func refused(code wire.Code) ProducerResponse { return ProducerResponse{code, -1, -1} }

// PartitionsRequest adds partitions to a transaction (AddPartitionsToTxn), or asks whether they are
// in it. AddOffsetsToTxn is a request for the partition of __consumer_offsets that has the group.
type PartitionsRequest struct {
	Version         int16 // version of AddPartitionsToTxn; AddOffsetsToTxn has the same rules up to 3
	TransactionalID string
	ProducerID      int64
	ProducerEpoch   int16
	Topics          []TopicPartitions // the handler has checked that they exist
}

// TopicPartitions are partitions of one topic.
type TopicPartitions struct {
	Topic      string
	Partitions []int32
}

// EndRequest commits or aborts a transaction (EndTxn).
type EndRequest struct {
	Version         int16
	TransactionalID string
	ProducerID      int64
	ProducerEpoch   int16
	Commit          bool
}

// Description is a transactional id as in DescribeTransactions.
type Description struct {
	Code            wire.Code
	TransactionalID string
	State           State
	TimeoutMs       int32
	StartedAt       int64 // -1: there was no transaction since InitProducerId
	ProducerID      int64
	ProducerEpoch   int16
	Topics          []TopicPartitions // sorted; do not change them
}

// Listing is one transactional id in ListTransactions.
type Listing struct {
	TransactionalID string
	ProducerID      int64
	State           State
}
