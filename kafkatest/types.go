// Package kafkatest runs a Kafka broker inside a Go test, or a cluster of several, and makes it
// fail on demand.
//
//	func TestOrders(t *testing.T) {
//		k := kafkatest.Start(t)
//		shop := NewShop(k.Addr()) // the code under test, with its own Kafka client
//		shop.Order("tea")
//		if r := k.WaitForRecords("orders", 1); r[0].Value != "tea" {
//			t.Errorf("got %q", r[0].Value)
//		}
//	}
//
// It is the real broker of Millrace, not a mock. It listens on a free port of 127.0.0.1 and keeps
// its files in memory. Start takes milliseconds, and the broker ends with the test. A test may
// start any number of clusters, and tests with a cluster can run in parallel.
//
// The methods end the test with a message when something goes wrong. As with t.Fatal, call them on
// the goroutine of the test. They are not subject to the faults that [Cluster.Fail] arranges.
//
// The package changes nothing in the process but this: importing it starts two goroutines of the
// network library, which sleep until the process ends. A test that looks for leaked goroutines with
// goleak therefore needs goleak.IgnoreCurrent.
package kafkatest

import (
	"time"

	"github.com/millrace/millrace/wire"
)

// Record is one record of a topic. Key and Value are bytes, as everywhere in Kafka. They are
// strings here because that is easier to write and to compare.
type Record struct {
	Key, Value string
	Tombstone  bool // the value is null, which deletes the key in a compacted topic
	Headers    []Header
	Partition  int
	Offset     int64     // set by Records
	Time       time.Time // set by Records; Produce uses the current time if it is zero
}

// Header is a header of a record.
type Header struct{ Key, Value string }

// API is a kind of request that clients send.
type API int16

// The requests that can fail. Clients send many of them by themselves.
const (
	Produce         = API(wire.KeyProduce)
	Fetch           = API(wire.KeyFetch) // consumers repeat it all the time
	ListOffsets     = API(wire.KeyListOffsets)
	Metadata        = API(wire.KeyMetadata) // asks for topics, leaders and addresses
	OffsetCommit    = API(wire.KeyOffsetCommit)
	OffsetFetch     = API(wire.KeyOffsetFetch)
	FindCoordinator = API(wire.KeyFindCoordinator)
	JoinGroup       = API(wire.KeyJoinGroup)
	Heartbeat       = API(wire.KeyHeartbeat)
	LeaveGroup      = API(wire.KeyLeaveGroup)
	SyncGroup       = API(wire.KeySyncGroup)
	CreateTopics    = API(wire.KeyCreateTopics)
	InitProducerID  = API(wire.KeyInitProducerID) // the first request of an idempotent producer

	AddPartitionsToTxn = API(wire.KeyAddPartitionsToTxn) // clients with transaction version 2 do not send it
	AddOffsetsToTxn    = API(wire.KeyAddOffsetsToTxn)    // clients with transaction version 2 do not send it
	TxnOffsetCommit    = API(wire.KeyTxnOffsetCommit)
	EndTxn             = API(wire.KeyEndTxn) // commits or aborts a transaction

	// The requests of the groups of Kafka 4. A fault gives the error for the whole request.
	ConsumerGroupHeartbeat = API(wire.KeyConsumerGroupHeartbeat) // only group.protocol=consumer; also joins and leaves
	ShareGroupHeartbeat    = API(wire.KeyShareGroupHeartbeat)
	ShareFetch             = API(wire.KeyShareFetch) // may also acknowledge records
	ShareAcknowledge       = API(wire.KeyShareAcknowledge)
	StreamsGroupHeartbeat  = API(wire.KeyStreamsGroupHeartbeat)
)
