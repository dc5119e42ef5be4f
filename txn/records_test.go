package txn

import (
	"bytes"
	"encoding/hex"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Records that a Kafka 4.4.0 broker wrote: read and written again, they are the same bytes.
func TestRecordsOfKafka(t *testing.T) {
	for _, c := range []struct{ value, want string }{
		// transaction.version 0
		{"0000 00000000000007eb 0001 0000ea60 00 ffffffff 000001a2a0b180d9 ffffffffffffffff",
			"id: Empty 2027/1 timeout=60000 at=1797992317145"},
		// transaction.version 2, with a client of version 1: all states of a transaction
		{"0001 000000000000041d 0000 0000ea60 00 00 000001a2a0afef4e ffffffffffffffff 01 0008 000000000000041d",
			"id: Empty 1053/0 timeout=60000 at=1797992214350"},
		{"0001 000000000000041d 0000 0000ea60 01 02 0274 02 00000000 00 000001a2a0afefc3 000001a2a0afefc3 01 0008 000000000000041d",
			"id: Ongoing 1053/0 timeout=60000 at=1797992214467 started=1797992214467 t-0"},
		{"0001 000000000000041d 0000 0000ea60 02 02 0274 02 00000000 00 000001a2a0afefcb 000001a2a0afefc3 01 0008 000000000000041d",
			"id: PrepareCommit 1053/0 timeout=60000 at=1797992214475 started=1797992214467 t-0"},
		{"0001 000000000000041d 0000 0000ea60 04 01 000001a2a0afefcc 000001a2a0afefc3 01 0008 000000000000041d",
			"id: CompleteCommit 1053/0 timeout=60000 at=1797992214476 started=1797992214467"},
		// a client of version 2, at the last epoch
		{"0001 00000000000dbf8d 7ffe 000dbba0 01 02 0274 02 00000000 00 000001a2a0b103ed 000001a2a0b103ed 02 0008 00000000000dbf8d 0202 0002",
			"id: Ongoing 901005/32766 timeout=900000 at=1797992285165 started=1797992285165 version=2 t-0"},
		{"0001 00000000000dbf8d 7fff 000dbba0 02 02 0274 02 00000000 00 000001a2a0b10766 000001a2a0b103ed 03 0008 00000000000dbf8d 0108 00000000000007d1 0202 0002",
			"id: PrepareCommit 901005/32767 timeout=900000 at=1797992286054 started=1797992285165 next=2001 version=2 t-0"},
		{"0001 00000000000007d1 0000 000dbba0 04 01 000001a2a0b107e4 000001a2a0b103ed 02 0008 00000000000dbf8d 0202 0002",
			"id: CompleteCommit 2001/0 timeout=900000 at=1797992286180 started=1797992285165 previous=901005 version=2"},
	} {
		key, _ := hex.DecodeString("000000026964")
		value, err := hex.DecodeString(strings.ReplaceAll(c.value, " ", ""))
		if err != nil {
			t.Fatal(err)
		}
		if got := (Record{key, value}).String(); got != c.want {
			t.Errorf("read as %s\nwant    %s", got, c.want)
		}
		v, err := decodeValue(value)
		if again := appendValue(nil, &v, int16(value[1])); err != nil || !bytes.Equal(again, value) {
			t.Errorf("%s is written as\n%x, want\n%x (%v)", c.want, again, value, err)
		}
		if again := appendKey(nil, "id"); !bytes.Equal(again, key) {
			t.Errorf("the key is written as %x", again)
		}
	}
}

// The records of a transaction's whole life are those that Kafka writes for the same requests.
func TestRecordsOfATransactionAreThoseOfKafka(t *testing.T) {
	now, next := int64(0), int64(2001)
	s := New(Options{NewProducerID: func() (int64, bool) { next++; return next - 1, true }})
	empty := value{producerID: 901005, previousID: -1, nextID: -1, producerEpoch: 32766, timeoutMs: 900000, startedAt: -1, version: 2}
	if err := s.Replay(appendKey(nil, "p.full5.b"), appendValue(nil, &empty, 1)); err != nil {
		t.Fatal(err)
	}
	s.Loaded(now)
	now = 1797992285165
	s.AddPartitions(now, &PartitionsRequest{Version: 5, TransactionalID: "p.full5.b", ProducerID: 901005, ProducerEpoch: 32766, Topics: []TopicPartitions{{"t", []int32{0}}}})
	now = 1797992286054
	s.End(now, &EndRequest{Version: 5, TransactionalID: "p.full5.b", ProducerID: 901005, ProducerEpoch: 32766, Commit: true})
	now = 1797992286180
	for _, m := range s.TakeMarkers() {
		s.MarkerWritten(now, m, 0, 0)
	}
	now = 1797992286593
	s.End(now, &EndRequest{Version: 5, TransactionalID: "p.full5.b", ProducerID: 2001, ProducerEpoch: 0})
	want := []string{
		"000100000000000dbf8d7ffe000dbba001020274020000000000000001a2a0b103ed000001a2a0b103ed02000800000000000dbf8d02020002",
		"000100000000000dbf8d7fff000dbba002020274020000000000000001a2a0b10766000001a2a0b103ed03000800000000000dbf8d010800000000000007d102020002",
		"000100000000000007d10000000dbba00401000001a2a0b107e4000001a2a0b103ed02000800000000000dbf8d02020002",
		"000100000000000007d10001000dbba00301000001a2a0b10981000001a2a0b1098102000800000000000007d102020002",
	}
	records := s.TakeRecords()
	if len(records) != 5 { // Kafka has written the fifth a few ms later
		t.Fatalf("%d records: %v", len(records), records)
	}
	for i, r := range records[:4] {
		if hex.EncodeToString(r.Key) != "00000009702e66756c6c352e62" || hex.EncodeToString(r.Value) != want[i] {
			t.Errorf("%s is\n%x %x, want\n%s", r, r.Key, r.Value, want[i])
		}
	}
}

func randomValue(r *rand.Rand) value {
	v := value{producerID: r.Int64N(1 << 40), previousID: r.Int64N(3) - 1, nextID: r.Int64N(3) - 1, producerEpoch: int16(r.IntN(1 << 15)), timeoutMs: r.Int32(),
		state: State(r.IntN(6)), updatedAt: r.Int64N(1 << 42), startedAt: r.Int64N(1<<42) - 1, version: int16(r.IntN(3))}
	if v.state != Empty {
		var topics []TopicPartitions
		for range r.IntN(4) {
			topics = append(topics, TopicPartitions{[]string{"a", "b", strings.Repeat("x", 200)}[r.IntN(3)], []int32{r.Int32N(9), r.Int32N(9)}})
		}
		v.partitions = v.partitions.with(topics)
	}
	return v
}

// Records of both versions that another codec wrote are read, and it reads what is written here.
func TestRecordsAgainstKmsg(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		v := randomValue(r)
		for version := int16(0); version <= maxValueVersion; version++ {
			theirs := kmsg.TxnMetadataValue{Version: version, ProducerID: v.producerID, ProducerEpoch: v.producerEpoch, TimeoutMillis: v.timeoutMs,
				State: kmsg.TransactionState(v.state), LastUpdateTimestamp: v.updatedAt, StartTimestamp: v.startedAt,
				PreviousProducerID: v.previousID, NextProducerID: v.nextID, ClientTransactionVersion: v.version, NextProducerEpoch: -1}
			for _, topic := range slices.Backward(v.partitions) {
				partitions := slices.Clone(topic.Partitions)
				slices.Reverse(partitions)
				theirs.Topics = append(theirs.Topics, kmsg.TxnMetadataValueTopic{Topic: topic.Topic, Partitions: partitions})
			}
			want := v
			if version == 0 {
				want.previousID = -1
				want.nextID = -1
				want.version = 0
			}
			encoded := theirs.AppendTo(nil)
			got, err := decodeValue(encoded)
			if len(got.partitions) == 0 {
				got.partitions = want.partitions // null or empty
			}
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("version %d: %+v, %v; want %+v", version, got, err, want)
			}
			ours := appendValue(nil, &v, version)
			var read kmsg.TxnMetadataValue
			if err := read.ReadFrom(ours); err != nil || !bytes.Equal(read.AppendTo(nil), ours) {
				t.Fatalf("%x is read as %+v, %v", ours, read, err)
			}
			if limit := v.partitions.recordSize() + valueOverhead; len(ours) > limit {
				t.Fatalf("a record of %d bytes was expected to have at most %d", len(ours), limit)
			}
		}
	}
}

// A record that is cut anywhere is an error, and replaying it changes nothing.
func TestCutRecords(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	s := New(Options{})
	first := randomValue(r)
	if err := s.Replay(appendKey(nil, "id"), appendValue(nil, &first, 1)); err != nil {
		t.Fatal(err)
	}
	before := s.String()
	refused := func(key, value []byte) {
		t.Helper()
		if err := s.Replay(key, value); err == nil || !strings.HasPrefix(err.Error(), "txn: ") {
			t.Fatalf("%x %x: %v", key, value, err)
		}
		if s.String() != before {
			t.Fatalf("%x %x changed\n%sto\n%s", key, value, before, s)
		}
	}
	key := appendKey(nil, "id")
	for range 50 {
		v := randomValue(r)
		for version := range int16(2) {
			value := appendValue(nil, &v, version)
			for n := range value {
				refused(key, value[:n:n])
			}
			for n := range key {
				refused(key[:n], value)
			}
		}
	}
}

// Lengths that the bytes do not have cost nothing.
func TestHostileLengths(t *testing.T) {
	fixed := append([]byte{0, 0}, make([]byte, 15)...)
	flexible := append([]byte{0, 1}, make([]byte, 15)...)
	for _, b := range [][]byte{
		append(slices.Clone(fixed), 0x7f, 0xff, 0xff, 0xff),
		append(slices.Clone(fixed), 0, 0, 0, 1, 0, 1, 't', 0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0),
		append(slices.Clone(flexible), 0xff, 0xff, 0xff, 0xff, 0x0f),
		append(slices.Clone(flexible), 2, 2, 't', 0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0, 0, 0),
		append(slices.Clone(flexible), 2, 0xff, 0xff, 0xff, 0xff, 0x0f),
		append(append(slices.Clone(flexible), make([]byte, 17)...), 0xff, 0xff, 0xff, 0xff, 0x0f),
		append(append(slices.Clone(flexible), make([]byte, 17)...), 1, 0, 0xff, 0xff, 0xff, 0xff, 0x0f),
	} {
		if allocated := testing.AllocsPerRun(10, func() {
			if _, err := decodeValue(b); err == nil {
				t.Fatalf("%x is a transaction", b)
			}
		}); allocated > 10 {
			t.Errorf("%x: %v allocations", b, allocated)
		}
	}
}
