package fuzz

import (
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// groupTopics returns a cluster whose topics t and u have the ids 1 and 2, and three partitions.
var groupTopics = sync.OnceValue(func() *meta.Image {
	var rs []meta.Record
	for i, name := range []string{"t", "u"} {
		id := wire.UUID{byte(i + 1)}
		rs = append(rs, meta.TopicRecord{Name: name, ID: id})
		for p := range int32(3) {
			rs = append(rs, meta.PartitionRecord{TopicID: id, Number: p, Partition: meta.Partition{Replicas: []int32{0}, ISR: []int32{0}}})
		}
	}
	im, err := meta.Empty().Apply(rs, 0)
	if err != nil {
		panic(err)
	}
	return im
})

// consumerHeartbeat sends any ConsumerGroupHeartbeat that the broker would pass on.
func (w *groupWorld) consumerHeartbeat() {
	r := &wire.ConsumerGroupHeartbeatRequest{GroupID: w.group(), MemberID: w.member(), InstanceID: w.instance(), MemberEpoch: int32(w.byte()%10) - 2,
		RebalanceTimeoutMs:   int32(w.byte()*100) - 1,
		SubscribedTopicNames: [][]string{{"t"}, nil, {}, {"u", "t", "u"}, {"x"}}[w.byte()%5],
		SubscribedTopicRegex: []wire.NullString{{}, {}, wire.Str(""), wire.Str("."), wire.Str(string(w.text(w.byte() % 4)))}[w.byte()%5],
		ServerAssignor:       []wire.NullString{{}, wire.Str("range"), wire.Str("uniform")}[w.byte()%3]}
	if owned := w.byte() % 5; owned < 4 {
		r.TopicPartitions = []wire.ConsumerGroupHeartbeatRequestTopicPartitions{}
		for range owned {
			r.TopicPartitions = append(r.TopicPartitions,
				wire.ConsumerGroupHeartbeatRequestTopicPartitions{TopicID: wire.UUID{byte(w.byte() % 3)}, Partitions: []int32{int32(w.byte()%5) - 1}})
		}
	}
	if group.CheckConsumerHeartbeat(r, 0, nil).Code != wire.None {
		return
	}
	var resp wire.ConsumerGroupHeartbeatResponse
	w.s.ConsumerHeartbeat(w.now, &group.Client{ID: "c"}, r, &resp)
	if resp.ErrorCode == wire.None && r.MemberEpoch == 0 {
		w.members = append(w.members, resp.MemberID.Value)
	}
}

// compareConsumers compares a consumer group with its copy on the follower.
func (w *groupWorld) compareConsumers(id string) {
	var a, b wire.ConsumerGroupDescribeResponseGroup
	w.s.DescribeConsumerGroup(id, &a)
	w.follower.DescribeConsumerGroup(id, &b)
	if fmt.Sprint(a) != fmt.Sprint(b) {
		w.t.Fatalf("a follower has\n%snot\n%s", w.follower, w.s)
	}
}

// ConsumerProtocol upgrades a classic group whose member has any subscription and assignment. If
// the coordinator accepts them, kmsg must find the same topics and partitions.
func ConsumerProtocol(t T, subscription, assignment []byte) {
	defer budget(t, len(subscription)+len(assignment), 4<<20)()
	s := group.New(group.Options{Image: groupTopics, InitialRebalanceDelayMs: -1, NewID: func() string { return "1" }})
	s.Loaded(0)
	s.Join(0, &group.JoinRequest{
		Group: "g", SessionTimeoutMs: 10_000, ProtocolType: "consumer", Protocols: []group.Protocol{{Name: "range", Metadata: subscription}},
	},
		func(*group.JoinResponse) {})
	s.Advance(0)
	s.Sync(0, &group.SyncRequest{Group: "g", Member: "-1", Generation: 1, Assignments: []group.Assignment{{Member: "-1", Data: assignment}}},
		func(*group.SyncResponse) {})
	var resp wire.ConsumerGroupHeartbeatResponse
	stable := s.Describe("g").State == group.Stable
	s.ConsumerHeartbeat(0, &group.Client{}, &wire.ConsumerGroupHeartbeatRequest{GroupID: "g", MemberID: "new"}, &resp)
	if resp.ErrorCode != wire.None ||
		!stable {
		return
	}
	var d wire.ConsumerGroupDescribeResponseGroup
	s.DescribeConsumerGroup("g", &d)
	var sub kmsg.ConsumerMemberMetadata
	err := sub.ReadFrom(subscription)
	slices.Sort(sub.Topics)
	if err != nil || !slices.Equal(slices.Compact(sub.Topics), d.Members[0].SubscribedTopicNames) {
		t.Fatalf("%x has the topics %q here, and %q elsewhere (%v)", subscription, d.Members[0].SubscribedTopicNames, sub.Topics, err)
	}
	var assigned kmsg.ConsumerMemberAssignment
	if err := assigned.ReadFrom(assignment); err != nil && len(assignment) > 0 {
		t.Fatalf("%x is an assignment here, and not elsewhere: %v", assignment, err)
	}
	here, elsewhere := map[string]bool{}, map[string]bool{}
	for _, topic := range d.Members[0].Assignment.TopicPartitions {
		for _, p := range topic.Partitions {
			here[fmt.Sprint(topic.TopicName, "-", p)] = true
		}
	}
	for _, topic := range assigned.Topics {
		for _, p := range topic.Partitions {
			if groupTopics().TopicByName(topic.Topic) != nil {
				elsewhere[fmt.Sprint(topic.Topic, "-", p)] = true
			}
		}
	}
	if fmt.Sprint(here) != fmt.Sprint(elsewhere) {
		t.Fatalf("%x is %v here, and %v elsewhere", assignment, here, elsewhere)
	}
	s.ConsumerHeartbeat(0, &group.Client{}, &wire.ConsumerGroupHeartbeatRequest{GroupID: "g", MemberID: "new", MemberEpoch: -1}, &resp)
}
