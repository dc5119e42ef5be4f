package groupinfo

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
)

func TestLagOfPartitions(t *testing.T) {
	committed := kadm.OffsetResponses{}
	for _, o := range []kadm.Offset{{Topic: "t", Partition: 0, At: 10}, {Topic: "t", Partition: 1, At: 2}, {Topic: "t", Partition: 2, At: 30}, {Topic: "t", Partition: 9, At: 1}, {Topic: "gone", Partition: 0, At: 1}, {Topic: "t", Partition: 3, At: -1}} {
		committed.Add(kadm.OffsetResponse{Offset: o})
	}
	all := client.Partitions[client.Bounds]{"t": {0: {Start: 0, End: 15, Err: nil}, 1: {Start: 5, End: 15, Err: nil}, 2: {Start: 0, End: 15, Err: nil}, 3: {Start: 0, End: 15, Err: nil}, 4: {Start: 0, End: 15, Err: nil}}}
	members := []Member{{ID: "m", ClientID: "c", Host: "/h", Assignment: []client.TopicPartitions{{Topic: "t", Partitions: []int32{4}}}}}
	var got []string
	for _, p := range partitionLags(members, committed, all) {
		got = append(got, strings.Join([]string{p.Topic, text.OrDash(p.Committed), text.OrDash(p.Lag), p.Member, p.Note}, "|"))
	}
	want := []string{
		"gone|1|-||the topic does not exist any more",
		"t|10|5||",
		"t|2|13||deleted without being read: 3 offsets",
		"t|30|0||the committed offset is after the end",
		"t|-|-||",
		"t|-|-|c at h|",
		"t|1|-||the partition does not exist any more",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
