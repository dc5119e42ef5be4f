package replica

import (
	"testing"

	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// These tests have in common that no further append comes, which would wake everything.

func topicSetting(name, value string) meta.Record {
	return meta.ConfigRecord{Resource: meta.Resource{Type: meta.TopicResource, Name: "t"}, Name: name, Value: value}
}

// The last acknowledgement arrives while the leader finds that the next batch does not fit beside
// the records on their way.
func TestAcknowledgementDuringARead(t *testing.T) {
	x := newPair(t, leaderReplicas, "*")
	x.apply(meta.ConfigRecord{Resource: meta.Resource{Type: meta.BrokerResource}, Name: leaderRate, Value: "100000000"},
		meta.PartitionChangeRecord{TopicID: pairTopic, Leader: meta.LeaderUnchanged, ISR: []int32{1}})
	x.append(100 << 10)
	x.append(100 << 10)
	x.tables[1].Refill(1000)
	x.connect()
	x.work()
	x.toLeader()
	p, slice, _ := x.sender.Next(nil, true)
	body, err := bytesOf(slice)
	if err != nil {
		t.Fatal(err)
	}
	x.toFollower(x.split(p, body))
	slice.Release()
	x.sender.o.Interleave = func() { x.toLeader() }
	x.toFollower(x.fromLeader())
	if end := x.pass(1000, 10); end != 2 {
		t.Errorf("the follower ends at %d, want 2", end)
	}
}

// Refused records leave the window of the stream, so other partitions can continue.
func TestRefusalWakesAFullStream(t *testing.T) {
	effort.Costly(t)
	x := newPair(t)
	x.apply(meta.PartitionRecord{TopicID: pairTopic, Number: 1, Partition: meta.Partition{Replicas: []int32{1, 2}, ISR: []int32{1, 2}, Leader: 1}})
	x.apply(topicSetting("max.message.bytes", "20000000"))
	x.connect()
	x.settle()
	x.append(streamWindow)
	sent := x.fromLeader()
	x.appendTo(x.tables[1].Lookup("t", 1), 10)
	if frames, _ := data(x.fromLeader()); frames != 0 {
		t.Fatal("the window is not full")
	}
	woken := false
	x.sender.first.wake = func() { woken = true }
	nack := peer.Header{Kind: peer.Nack, Code: wire.KafkaStorageError, Handle: sent[0].h.Handle}
	if err := x.sender.Receive(&nack, nil, 1000); err != nil || !woken {
		t.Errorf("woken: %v; %v", woken, err)
	}
}

// A subscription that ends before its answer takes no part of the window.
func TestSubscriptionThatEndsBeforeItsAnswer(t *testing.T) {
	x := newPair(t)
	x.connect()
	x.settle()
	sub := x.partition(1).mu.leading.followers[0].sub
	x.sender.drop(sub)
	x.sender.respond(&peer.Header{Kind: peer.Subscribed, Handle: sub.handle}, sub)
	done := x.append(10)
	x.settle()
	x.receiver.Tick()
	x.settle()
	if !*done || x.sender.first.inFlight != 0 {
		t.Errorf("acknowledged: %v; %d bytes count as on their way", *done, x.sender.first.inFlight)
	}
}

// A follower whose log has flushed itself reports that when the topic becomes durable. Otherwise it
// would lag for ever.
func TestFollowerReportsItsFlushWhenTheTopicBecomesDurable(t *testing.T) {
	x := newPair(t, "millrace.durability", "os")
	x.connect()
	x.append(10)
	x.settle()
	if _, err := x.partition(2).Log().Flush(); err != nil {
		t.Fatal(err)
	}
	x.apply(topicSetting("millrace.durability", "fsync"))
	x.settle()
	x.tables[1].Tick(1000)
	x.tables[1].Tick(100_000)
	if len(x.changes) > 0 {
		t.Errorf("the leader asks for the ISR %v", x.changes[0].ISR)
	}
}

// A flush that has failed without taking the log offline is repeated.
func TestFailedFlushIsRepeated(t *testing.T) {
	x := newPair(t)
	x.connect()
	x.append(10)
	x.settle()
	p := x.partition(2)
	p.mu.flush.flushes = 1
	done := x.append(10)
	x.settle()
	p.endFlush(wire.KafkaStorageError)
	x.tables[2].Tick(1000)
	x.settle()
	if !*done {
		t.Error("not acknowledged")
	}
}
