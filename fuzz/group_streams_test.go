package fuzz

import (
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/fuzz/blind"
)

func FuzzStreamsGroup(f *testing.F) {
	for seed := range uint64(20) {
		r, operations := rand.New(rand.NewPCG(seed, 1)), make([]byte, 400)
		for i := range operations {
			operations[i] = byte(r.Uint32())
		}
		f.Add(operations)
	}
	blind.Fuzz(f, StreamsGroup)
}

func FuzzStreamsTopology(f *testing.F) {
	r := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	r.Version = 1
	r.Group = "g"
	r.MemberID = "m"
	r.RebalanceTimeoutMillis = 1000
	r.ActiveTasks = []kmsg.TaskIDs{}
	r.StandbyTasks = []kmsg.TaskIDs{}
	r.WarmupTasks = []kmsg.TaskIDs{}
	r.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: "h", Port: 1}
	r.ClientTags, r.TaskOffsets = []kmsg.StreamsGroupHeartbeatRequestClientTag{{Key: "k", Value: "v"}}, []kmsg.TaskOffset{{SubtopologyID: "1", Offset: 7}}
	r.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
		{SubtopologyID: "0", SourceTopics: []string{"in"}, RepartitionSinkTopics: []string{"r", "s"}},
		{SubtopologyID: "1", SourceTopics: []string{"other"}, RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: "r"}, {Topic: "s", NumPartitions: 2}},
			StateChangelogTopics: []kmsg.TopicInfo{{Topic: "log", Configs: []kmsg.TopicInfoConfig{{Key: "k", Value: "v"}}}},
			CopartitionGroups:    []kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup{{SourceTopics: []int16{0}, RepartitionSourceTopics: []int16{0, 1}}}},
	}}
	f.Add(r.AppendTo(nil))
	blind.Fuzz(f, StreamsTopology)
}
