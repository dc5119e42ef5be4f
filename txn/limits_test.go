package txn

import (
	"fmt"
	"strings"
	"testing"
	"unsafe"

	"github.com/millrace/millrace/wire"
)

func counter() func() (int64, bool) {
	next := int64(-1)
	return func() (int64, bool) { next++; return next, true }
}

// The strings and numbers of a request are views of its frame. The shard keeps copies, so a later
// use of the frame changes nothing.
func TestRequestsAreCopied(t *testing.T) {
	s := New(Options{NewProducerID: counter()})
	frame := []byte("id topic")
	id, topic := unsafe.String(&frame[0], 2), unsafe.String(&frame[3], 5)
	partitions := []int32{7, 8}
	s.InitProducerID(0, &InitRequest{TransactionalID: id, TimeoutMs: 1000, ProducerID: -1, ProducerEpoch: -1})
	s.AddPartitions(0, &PartitionsRequest{TransactionalID: id, Topics: []TopicPartitions{{topic, partitions}}})
	copy(frame, "XXXXXXXX")
	partitions[0] = 9
	want := "id: Ongoing 0/0 timeout=1000 at=0 started=0 topic-7 topic-8\n"
	if got := s.String(); got != want {
		t.Errorf("the transaction is now %s", got)
	}
	if code := s.Describe("id").Code; code != wire.None {
		t.Errorf("the transactional id is now unknown: %s", code)
	}
}

// The key of a record has 2 bytes for the length of the transactional id.
func TestTransactionalIDsFitTheirRecord(t *testing.T) {
	s := New(Options{NewProducerID: counter()})
	for length, want := range map[int]wire.Code{maxID: wire.None, maxID + 1: wire.InvalidRequest} {
		id := strings.Repeat("i", length)
		if a := s.InitProducerID(0, &InitRequest{TransactionalID: id, TimeoutMs: 1000, ProducerID: -1, ProducerEpoch: -1}); a.Code != want {
			t.Errorf("an id of %d bytes gets %s, want %s", length, a.Code, want)
		}
	}
	for _, r := range s.TakeRecords() {
		if id, ok, err := decodeKey(r.Key); !ok || err != nil || len(id) != maxID {
			t.Errorf("the record has an id of %d bytes: %v", len(id), err)
		}
	}
}

func TestLongPatternsAreRefused(t *testing.T) {
	for length, want := range map[int]wire.Code{maxPattern: wire.None, maxPattern + 1: wire.InvalidRegularExpression} {
		if _, _, code := NewFilter(nil, nil, -1, strings.Repeat(".", length)); code != want {
			t.Errorf("a pattern of %d bytes gets %s, want %s", length, code, want)
		}
	}
}

// A request with very many topics is refused at once, and costs no more than its own size.
func TestManyPartitions(t *testing.T) {
	s := New(Options{NewProducerID: counter()})
	s.InitProducerID(0, &InitRequest{TransactionalID: "id", TimeoutMs: 1000, ProducerID: -1, ProducerEpoch: -1})
	add := func(topics, partitions int) wire.Code {
		r := &PartitionsRequest{TransactionalID: "id"}
		for i := range topics {
			topic := TopicPartitions{Topic: fmt.Sprint("topic", topics-i)}
			for p := range partitions {
				topic.Partitions = append(topic.Partitions, int32(partitions-p))
			}
			r.Topics = append(r.Topics, topic)
		}
		return s.AddPartitions(0, r)
	}
	if code := add(100_000, 1); code != wire.UnknownServerError {
		t.Errorf("100,000 topics: %s", code)
	}
	if code := add(1, 300_000); code != wire.UnknownServerError {
		t.Errorf("300,000 partitions: %s", code)
	}
	if code := add(200, 1000); code != wire.None {
		t.Errorf("200 topics with 1,000 partitions: %s", code)
	}
	if a := s.End(0, &EndRequest{Version: 5, TransactionalID: "id", Commit: true}); a.Code != wire.None {
		t.Errorf("the commit: %s", a.Code)
	}
	for _, r := range s.TakeRecords() {
		if n := len(r.Key) + len(r.Value); n > 1048460 {
			t.Errorf("a record of %d bytes", n)
		}
	}
	if ms := s.TakeMarkers(); len(ms) != 1 || len(ms[0].Partitions) != 200_000 {
		t.Errorf("%d markers", len(ms))
	}
}

// Only active shards count for the limit. A copy counts when it becomes active.
func TestMemoryOfCopies(t *testing.T) {
	memory := &Memory{Max: 1000}
	options := Options{Memory: memory, NewProducerID: counter()}
	active, follower := New(options), New(options)
	active.Loaded(0)
	active.InitProducerID(0, &InitRequest{TransactionalID: "id", TimeoutMs: 1000, ProducerID: -1, ProducerEpoch: -1})
	for _, r := range active.TakeRecords() {
		if err := follower.Replay(r.Key, r.Value); err != nil {
			t.Fatal(err)
		}
	}
	bytes := idBytes("id")
	if memory.Used() != bytes || memory.Copies() != bytes {
		t.Errorf("%d bytes are used, %d in copies, want %d each", memory.Used(), memory.Copies(), bytes)
	}
	active.Release()
	follower.Loaded(0)
	if memory.Used() != bytes || memory.Copies() != 0 {
		t.Errorf("after the change of the coordinator %d bytes are used, %d in copies, want %d and 0", memory.Used(), memory.Copies(), bytes)
	}
	follower.Release()
	if memory.Used() != 0 {
		t.Errorf("%d bytes are used without a shard", memory.Used())
	}
}
