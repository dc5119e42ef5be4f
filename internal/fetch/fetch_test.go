package fetch

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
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
