package e2e

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire"
)

// A node goes back to the releases that know only classic groups. They find the offsets of groups
// that have become consumer and streams groups, also if release 0.3.0 has changed them.
func TestOlderReleasesFindTheOffsetsOfGroupsThatChangedTheirProtocol(t *testing.T) {
	t.Parallel()
	b := newBroker(t, "--port", "0", "--data-dir", t.TempDir())
	b.Set("offsets.topic.num.partitions=1")
	run := func(program string, use func()) {
		b.Command[0] = program
		b.StartAndAwait()
		use()
		b.Stop()
	}
	var groups []string
	change := func(group string, join kmsg.Request) {
		client := b.Client(kgo.MaxVersions(nil))
		offsets := kadm.Offsets{}
		offsets.AddOffset("t", 0, 10, -1)
		if err := kadm.NewClient(client).CommitAllOffsets(bounded(t), group, offsets); err != nil {
			t.Fatal(err)
		}
		wait.ForNoError(t, "the new protocol of "+group, func() error {
			got, err := client.Broker(1).Request(bounded(t), join)
			code := int16(-1)
			switch r := got.(type) {
			case *kmsg.ConsumerGroupHeartbeatResponse:
				code = r.ErrorCode
			case *kmsg.StreamsGroupHeartbeatResponse:
				code = r.ErrorCode
			}
			return errorUnless(err == nil && wire.Code(code) == wire.None, "%+v, %v", got, err)
		})
		groups = append(groups, group)
	}
	changeBoth := func(suffix string) {
		consumer := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		consumer.Group = "consumer" + suffix
		consumer.MemberID = "m"
		consumer.RebalanceTimeoutMillis = 60_000
		consumer.SubscribedTopicNames, consumer.Topics = []string{"t"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		change(consumer.Group, consumer)
		streams := kmsg.NewPtrStreamsGroupHeartbeatRequest()
		streams.Group = "streams" + suffix
		streams.MemberID = "m"
		streams.RebalanceTimeoutMillis = 60_000
		streams.ProcessID = kmsg.StringPtr("p")
		streams.ActiveTasks = []kmsg.TaskIDs{}
		streams.StandbyTasks = []kmsg.TaskIDs{}
		streams.WarmupTasks = []kmsg.TaskIDs{}
		streams.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
			Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{SubtopologyID: "0", SourceTopics: []string{"t"}}}}
		change(streams.Group, streams)
	}
	findsOffsets := func() {
		admin := kadm.NewClient(b.Client())
		for _, group := range groups {
			offsets, err := admin.FetchOffsets(bounded(t), group)
			if at, _ := offsets.Lookup("t", 0); err != nil || at.At != 10 {
				t.Errorf("%s finds group %s at %d, want 10: %v", b.Command[0], group, at.At, err)
			}
		}
	}
	run(releaseBinary(t, "0.3.0"), func() {
		create(t, b, "t", 1, nil)
		changeBoth("-before")
	})
	run(millrace, func() { changeBoth("") })
	run(releaseBinary(t, "0.2.0"), findsOffsets)
	for _, release := range effort.Pick(nil, []string{"0.1.0"}) {
		run(releaseBinary(t, release), findsOffsets)
	}
	run(millrace, findsOffsets)
}
