package fuzz

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/fuzz/blind"
)

func FuzzConsumerProtocol(f *testing.F) {
	for version := range int16(4) {
		sub := kmsg.ConsumerMemberMetadata{Version: version, Topics: []string{"u", "t"}, UserData: []byte("x"), Rack: kmsg.StringPtr("a"),
			OwnedPartitions: []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: "t", Partitions: []int32{1}}}}
		assigned := kmsg.ConsumerMemberAssignment{Version: version, Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "t", Partitions: []int32{2, 1}}, {Topic: "x"}}}
		f.Add(sub.AppendTo(nil), assigned.AppendTo(nil))
	}
	blind.Fuzz(f, ConsumerProtocol)
}
