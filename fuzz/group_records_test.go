package fuzz

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/wire"
)

// groupSeeds returns records of every type and version.
func groupSeeds() (rs []group.Record) {
	text := func(s string) *string { return &s }
	add := func(key, value interface{ AppendTo([]byte) []byte }) {
		rs = append(rs, group.Record{Key: key.AppendTo(nil), Value: value.AppendTo(nil)})
	}
	for version := int16(0); version <= 4; version++ {
		add(&kmsg.OffsetCommitKey{Version: min(version, 1), Group: "g", Topic: "t", Partition: 3},
			&kmsg.OffsetCommitValue{Version: version, Offset: 7, LeaderEpoch: 2, Metadata: "md", CommitTimestamp: 1000, ExpireTimestamp: 2000, TopicID: [16]byte{1}})
		add(&kmsg.GroupMetadataKey{Version: 2, Group: "g"},
			&kmsg.GroupMetadataValue{Version: version, ProtocolType: "consumer", Generation: 5, Protocol: text("range"), Leader: text("m"), CurrentStateTimestamp: 1000,
				Members: []kmsg.GroupMetadataValueMember{
					{MemberID: "m", InstanceID: text("i"), ClientID: "c", ClientHost: "/h", RebalanceTimeoutMillis: 1000, SessionTimeoutMillis: 2000,
						Subscription: []byte{0, 0, 0, 0, 0, 1, 0, 1, 't', 0xff, 0xff, 0xff, 0xff}, Assignment: []byte("a")},
					{MemberID: "n"}}})
		add(&kmsg.GroupMetadataKey{Version: 2, Group: "g"}, &kmsg.GroupMetadataValue{Version: version, ProtocolType: "connect"})
	}
	s := group.New(group.Options{Image: groupTopics})
	s.ConsumerHeartbeat(0, &group.Client{ID: "c"}, &wire.ConsumerGroupHeartbeatRequest{GroupID: "g", MemberID: "m", InstanceID: wire.Str("i"),
		SubscribedTopicNames: []string{"t"}, SubscribedTopicRegex: wire.Str("u")}, new(wire.ConsumerGroupHeartbeatResponse))
	rs = append(rs, s.TakeRecords()...)
	return append(rs, group.Record{Key: []byte{0, 3, 0, 1, 'g'}, Value: []byte{0, 0}})
}

func FuzzGroupRecord(f *testing.F) {
	for _, r := range groupSeeds() {
		f.Add(r.Key, r.Value)
	}
	blind.Fuzz(f, GroupRecord)
}
