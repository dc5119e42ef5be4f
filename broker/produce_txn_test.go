package broker

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// transactionalBatch builds a batch of a transaction.
func transactionalBatch(t testing.TB, producer int64, epoch int16, sequence int32, values ...string) []byte {
	return batchWith(t, record.BuildOptions{Transactional: true, Idempotent: true, ProducerID: producer, ProducerEpoch: epoch, BaseSequence: sequence}, values)
}

func transactionalProduce(version int16, id string, topic string, topicID wire.UUID, batch []byte) *kmsg.ProduceRequest {
	req := produceRequest(version, -1, topic, topicID, 0, batch)
	req.TransactionID = kmsg.StringPtr(id)
	return req
}

// endTxn writes a marker through the API, and returns the code of its only partition.
func endTxn(t testing.TB, n *Node, topic string, producer int64, epoch int16, commit bool, version int8) wire.Code {
	t.Helper()
	done := make(chan *wire.WriteTxnMarkersResponse, 1)
	n.broker.markers.endTxns(&wire.WriteTxnMarkersRequest{Markers: []wire.WriteTxnMarkersRequestMarker{{
		ProducerID: producer, ProducerEpoch: epoch, TransactionResult: commit, TransactionVersion: version,
		Topics: []wire.WriteTxnMarkersRequestTopic{{Name: topic, PartitionIndexes: []int32{0}}},
	}}}, func(resp *wire.WriteTxnMarkersResponse) { done <- resp })
	select {
	case resp := <-done:
		return resp.Markers[0].Topics[0].Partitions[0].ErrorCode
	case <-time.After(patience):
		t.Fatal("no response to WriteTxnMarkers")
		return 0
	}
}

// Without verification a batch begins a transaction at once. A marker ends it.
func TestProduceInATransactionWithoutVerification(t *testing.T) {
	t.Parallel()
	n := startNode(t, "transaction.partition.verification.enable=false")
	id := createTopic(t, n, "t", 1)
	c := dial(t, n)
	committed := func() kmsg.FetchResponseTopicPartition {
		req := fetchRequest(12, "t", id, 0, 0)
		req.IsolationLevel = 1
		return c.fetch(req)
	}
	wantCode(t, c.produce(transactionalProduce(11, "tx", "t", id, transactionalBatch(t, 7, 0, 0, "a", "b"))).ErrorCode, wire.None)
	wantCode(t, c.produce(transactionalProduce(9, "tx", "t", id, transactionalBatch(t, 7, 0, 2, "c"))).ErrorCode, wire.None)
	wantValues(t, committed())
	if code := endTxn(t, n, "t", 7, 0, true, 0); code != wire.None {
		t.Fatal(code)
	}
	wantValues(t, committed(), "a", "b", "c", "\x00\x00\x00\x00\x00\x00") // the last one is the marker
	// The next transaction is aborted. A client leaves out its records.
	wantCode(t, c.produce(transactionalProduce(9, "tx", "t", id, transactionalBatch(t, 7, 0, 3, "d"))).ErrorCode, wire.None)
	if code := endTxn(t, n, "t", 7, 0, false, 0); code != wire.None {
		t.Fatal(code)
	}
	got := committed()
	if len(got.AbortedTransactions) != 1 || got.AbortedTransactions[0].ProducerID != 7 || got.AbortedTransactions[0].FirstOffset != 4 || got.LastStableOffset != 6 {
		t.Errorf("aborted %+v, last stable offset %d", got.AbortedTransactions, got.LastStableOffset)
	}
	// Newer clients rely on the coordinator, which does not know this transaction.
	if code := c.produce(transactionalProduce(12, "tx", "t", id, transactionalBatch(t, 7, 1, 0, "e"))).ErrorCode; code == int16(wire.None) {
		t.Error("a batch was accepted although the coordinator does not know its transaction")
	}
	if code := endTxn(t, n, "none", 7, 0, false, 0); code != wire.UnknownTopicOrPartition {
		t.Errorf("a marker for an unknown topic: %s", code)
	}
}

// A request has at most one transactional producer, and names its transactional id. Otherwise no
// batch of the request is appended.
func TestProduceRefusesMixedTransactions(t *testing.T) {
	t.Parallel()
	n := startNode(t, "transaction.partition.verification.enable=false")
	id := createTopic(t, n, "t", 2)
	c := dial(t, n)
	two := func(first, second []byte) *kmsg.ProduceRequest {
		req := transactionalProduce(9, "tx", "t", id, first)
		p := kmsg.NewProduceRequestTopicPartition()
		p.Partition, p.Records = 1, second
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
		return req
	}
	for _, x := range []struct {
		name string
		req  *kmsg.ProduceRequest
		want wire.Code
	}{
		{"two producers", two(transactionalBatch(t, 1, 0, 0, "a"), transactionalBatch(t, 2, 0, 0, "a")), wire.InvalidProducerIDMapping},
		{"two epochs", two(transactionalBatch(t, 1, 0, 0, "a"), transactionalBatch(t, 1, 1, 0, "a")), wire.InvalidProducerIDMapping},
		{"a plain batch beside it", two(batchOf(t, record.None, "a"), transactionalBatch(t, 1, 0, 0, "a")), wire.None},
		{"no transactional id", func() *kmsg.ProduceRequest {
			req := two(batchOf(t, record.None, "a"), transactionalBatch(t, 1, 0, 1, "a"))
			req.TransactionID = nil
			return req
		}(), wire.TransactionalIDAuthorizationFailed},
	} {
		resp := ask[*kmsg.ProduceResponse](c, x.req)
		for _, p := range resp.Topics[0].Partitions {
			if p.ErrorCode != int16(x.want) {
				t.Errorf("%s: partition %d: %s, want %s", x.name, p.Partition, wire.Code(p.ErrorCode), x.want)
			}
		}
	}
}
