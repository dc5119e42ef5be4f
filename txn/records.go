package txn

import (
	"errors"
	"fmt"

	"github.com/millrace/millrace/internal/storage/topicrecords"
)

// The records have Kafka's format, so that tools can read __transaction_state. Package schema has
// their layouts.
const (
	keyVersion      = 0
	maxValueVersion = topicrecords.MaxTransactionLogValueVersion

	// valueOverhead is an upper limit for the size of key and value without the transactional id
	// and the partitions.
	valueOverhead = 100
)

// Record is one record for the partition of __transaction_state. A nil Value is a tombstone.
type Record struct{ Key, Value []byte }

// value is the part of a transactional id that is stored in its record.
type value struct {
	producerID    int64
	previousID    int64 // the producer id before the last change of state, or -1
	nextID        int64 // the producer id after the transaction, if the epochs are used up; else -1
	producerEpoch int16
	timeoutMs     int32
	state         State
	partitions    partitions
	updatedAt     int64
	startedAt     int64 // start time of the current or last transaction; -1: there is none
	version       int16 // transaction.version of the requests that made this transaction
}

func appendKey(dst []byte, id string) []byte {
	k := topicrecords.TransactionLogKey{TransactionalID: id}
	return k.Append(keyVersion, topicrecords.AppendInt16(dst, keyVersion))
}

func appendValue(dst []byte, v *value, version int16) []byte {
	stored := topicrecords.TransactionLogValue{
		ProducerID: v.producerID, ProducerEpoch: v.producerEpoch, TimeoutMs: v.timeoutMs, State: int8(v.state),
		UpdatedAt: v.updatedAt, StartedAt: v.startedAt, ClientVersion: v.version,
		PreviousProducerID: v.previousID, NextProducerID: v.nextID, NextProducerEpoch: -1,
	}
	if v.partitions != nil {
		topics := make([]topicrecords.TransactionLogValueTopic, 0, 8) // a few topics fit on the stack
		for _, t := range v.partitions {
			topics = append(topics, topicrecords.TransactionLogValueTopic(t))
		}
		stored.Topics = topics
	}
	return stored.Append(version, topicrecords.AppendInt16(dst, version))
}

// decodeKey reads a transactional id. ok is false for keys of other versions.
func decodeKey(b []byte) (id string, ok bool, err error) {
	var k topicrecords.TransactionLogKey
	version, fields, err := topicrecords.CutInt16(b)
	if err == nil {
		_, err = k.Decode(version, fields)
	}
	switch {
	case errors.Is(err, topicrecords.ErrVersion):
		return "", false, nil
	case err != nil:
		return "", false, fmt.Errorf("txn: a record's key: %w", err)
	}
	return k.TransactionalID, true, nil
}

func decodeValue(b []byte) (value, error) {
	var stored topicrecords.TransactionLogValue
	version, fields, err := topicrecords.CutInt16(b)
	if err == nil {
		_, err = stored.Decode(version, fields)
	}
	switch {
	case errors.Is(err, topicrecords.ErrVersion):
		return value{}, fmt.Errorf("txn: a record has version %d; this build knows 0 to %d", version, maxValueVersion)
	case err != nil:
		return value{}, fmt.Errorf("txn: a record: %w", err)
	}
	v := value{
		producerID: stored.ProducerID, producerEpoch: stored.ProducerEpoch, timeoutMs: stored.TimeoutMs, state: State(stored.State),
		updatedAt: stored.UpdatedAt, startedAt: stored.StartedAt, version: stored.ClientVersion,
		previousID: stored.PreviousProducerID, nextID: stored.NextProducerID,
	}
	if stored.Topics != nil {
		topics := make([]TopicPartitions, len(stored.Topics))
		for i, t := range stored.Topics {
			topics[i] = TopicPartitions(t)
		}
		v.partitions = merge(topics)
	}
	return v, nil
}
