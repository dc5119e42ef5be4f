package broker

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/wire"
)

// A consumer asks for offsets before it fetches. These answers name the damage, too.
func TestAConsumerOfAnEmptiedFolderLearnsOfTheDamage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := startNodeIn(t, dir)
	createTopic(t, n, "t", 1)
	fill(dial(t, n), "t", 0, "a")
	stopNode(t, n)
	folder := filepath.Join(dir, "t-0")
	if err := os.RemoveAll(folder); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(folder, 0o755); err != nil {
		t.Fatal(err)
	}
	c := dial(t, startNodeIn(t, dir))

	offsets := &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -2}}}}}
	wantCode(t, ask[*kmsg.ListOffsetsResponse](c, offsets).Topics[0].Partitions[0].ErrorCode, wire.CorruptMessage)
	epoch := &kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
		{Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1}}}}}
	wantCode(t, ask[*kmsg.OffsetForLeaderEpochResponse](c, epoch).Topics[0].Partitions[0].ErrorCode, wire.CorruptMessage)
	producers := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{0}}}}
	wantCode(t, ask[*kmsg.DescribeProducersResponse](c, producers).Topics[0].Partitions[0].ErrorCode, wire.CorruptMessage)
}
