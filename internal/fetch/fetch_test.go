package fetch

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/legacytest"
	"github.com/millrace/millrace/wire/record"
)

func TestPartitionsAreFoundByNameAndByID(t *testing.T) {
	many := NewMany(1)
	for _, at := range []Position{{"a", [16]byte{1}, 1, 0}, {"b", [16]byte{2}, 0, 0}, {"a", [16]byte{1}, 0, 0}} {
		many.Add(at, 1)
	}
	if n := len(many.Request.Topics); n != 2 {
		t.Errorf("the request has %d topics, want 2", n)
	}
	both := []kmsg.FetchResponseTopicPartition{{Partition: 0}, {Partition: 1}}
	for _, topics := range [][]kmsg.FetchResponseTopic{
		{{Topic: "a", Partitions: both}, {Topic: "b", Partitions: both}, {Topic: "c", Partitions: both}},
		{{TopicID: [16]byte{1}, Partitions: both}, {TopicID: [16]byte{2}, Partitions: both}, {TopicID: [16]byte{3}, Partitions: both}},
	} {
		var got []int
		for i := range many.Partitions(&kmsg.FetchResponse{Topics: topics}) {
			got = append(got, i)
		}
		if want := []int{2, 0, 1, -1, -1, -1}; !slices.Equal(got, want) {
			t.Errorf("the partitions have the numbers %v, want %v", got, want)
		}
	}
}

func TestKeepOrderRepeatsATopic(t *testing.T) {
	many := NewMany(1)
	many.KeepOrder = true
	for i, topic := range []string{"a", "b", "a", "a"} {
		many.Add(Position{Topic: topic, Partition: int32(i)}, 1)
	}
	var response kmsg.FetchResponse
	for _, topic := range many.Request.Topics {
		for _, p := range topic.Partitions {
			response.Topics = append(response.Topics, kmsg.FetchResponseTopic{Topic: topic.Topic, Partitions: []kmsg.FetchResponseTopicPartition{{Partition: p.Partition}}})
		}
	}
	var got []int
	for i := range many.Partitions(&response) {
		got = append(got, i)
	}
	if !slices.Equal(got, []int{0, 1, 2, 3}) || len(many.Request.Topics) != 3 {
		t.Errorf("the partitions have the order %v in %d topics", got, len(many.Request.Topics))
	}
}

// A damaged entry must not count as an incomplete one, which a mirror would fetch again for ever.
func TestDamageInAnOldFormatIsAnError(t *testing.T) {
	whole := legacytest.Append(nil, legacytest.Set{Magic: 1}, legacytest.Record{Value: []byte("a")}, legacytest.Record{Offset: 1, Value: []byte("b")})
	read := 0
	count := func(record.Batch) error { read++; return nil }
	if err := EachBatch(whole[:len(whole)-1], 0, count); err != nil || read != 1 {
		t.Errorf("a response that ends inside the second entry gives %d batches and %v", read, err)
	}
	whole[len(whole)-1] ^= 1
	if err := EachBatch(whole, 0, count); err == nil || !strings.Contains(err.Error(), "damaged batch after offset 1") {
		t.Errorf("a wrong checksum gives %v", err)
	}
}
