package groupinfo_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/kafkatest"
)

func connect(t *testing.T, addresses []string, options ...kgo.Opt) *client.Cluster {
	raw, err := kgo.NewClient(append(options, kgo.SeedBrokers(addresses...))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(raw.Close)
	return &client.Cluster{Client: kadm.NewClient(raw), Raw: raw, Timeout: wait.Limit}
}

// afterOffsetFetch runs before the client processes a response with committed offsets.
type afterOffsetFetch func()

func (run afterOffsetFetch) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.OffsetFetch.Int16() {
		run()
	}
}

// The response has only the id of each topic, whose name the client then looks up.
func TestATopicThatIsDeletedDuringTheQueryFailsNoGroup(t *testing.T) {
	addresses := kafkatest.Start(t).Addrs()
	admin := connect(t, addresses)
	if _, err := admin.CreateTopics(t.Context(), 1, 1, nil, "deleted", "kept"); err != nil {
		t.Fatal(err)
	}
	var offsets kadm.Offsets
	offsets.AddOffset("deleted", 0, 0, -1)
	offsets.AddOffset("kept", 0, 0, -1)
	wait.ForNoError(t, "the commit", func() error { return admin.CommitAllOffsets(t.Context(), "g", offsets) })
	cl := connect(t, addresses, kgo.WithHooks(afterOffsetFetch(sync.OnceFunc(func() {
		if _, err := admin.DeleteTopic(t.Context(), "deleted"); err != nil {
			t.Error(err)
		}
	}))))
	groups, all := groupinfo.DescribeWithPartitions(t.Context(), cl, []groupinfo.Summary{{Name: "g", Type: groupinfo.Classic}})
	partitions := all["g"]
	if groups[0].Err != nil || len(partitions) != 1 || !partitions.Lookup("kept", 0) {
		t.Errorf("the partitions are %v: %v", partitions, groups[0].Err)
	}
}

// join gives a group its only member.
func join(t *testing.T, cl *kgo.Client, group string, assignment []byte) {
	request := &kmsg.JoinGroupRequest{Group: group, InstanceID: new("i"), SessionTimeoutMillis: 300_000, RebalanceTimeoutMillis: 300_000,
		ProtocolType: "test", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "test"}}}
	joined, err := request.RequestWith(t.Context(), cl)
	if err != nil || joined.ErrorCode != 0 {
		t.Fatalf("%+v: %v", joined, err)
	}
	synced, err := (&kmsg.SyncGroupRequest{Group: group, Generation: joined.Generation, MemberID: joined.MemberID, InstanceID: new("i"),
		ProtocolType: new("test"), Protocol: new("test"),
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: assignment}}}).RequestWith(t.Context(), cl)
	if err != nil || synced.ErrorCode != 0 {
		t.Fatalf("%+v: %v", synced, err)
	}
}

// The client's limit stands in for that of the broker, which is 64 MiB.
func TestGroupsThatDoNotFitIntoOneResponse(t *testing.T) {
	for name, size := range map[string]struct{ metadata, assignment int }{"offsets": {4000, 1}, "members": {0, 30_000}} {
		t.Run(name, func(t *testing.T) {
			addresses := kafkatest.Start(t).Addrs()
			admin := connect(t, addresses)
			if _, err := admin.CreateTopic(t.Context(), 10, 1, nil, "t"); err != nil {
				t.Fatal(err)
			}
			offsets := kadm.Offsets{}
			for partition := range int32(10) {
				offsets.Add(kadm.Offset{Topic: "t", Partition: partition, LeaderEpoch: -1, Metadata: strings.Repeat("m", size.metadata)})
			}
			listed := make([]groupinfo.Summary, 12)
			for i := range listed {
				listed[i] = groupinfo.Summary{Name: fmt.Sprint("g", i), Type: groupinfo.Classic}
				wait.ForNoError(t, "the commit", func() error { return admin.CommitAllOffsets(t.Context(), listed[i].Name, offsets) })
				join(t, admin.Raw, listed[i].Name, make([]byte, size.assignment))
			}
			cl := connect(t, addresses, kgo.FetchMaxBytes(100_000), kgo.FetchMaxPartitionBytes(100_000), kgo.BrokerMaxReadBytes(100_000))
			groups, partitions := groupinfo.DescribeWithPartitions(t.Context(), cl, listed)
			for i, g := range listed {
				if d := groups[i]; d.Err != nil || len(d.Members) != 1 || len(partitions[g.Name]["t"]) != 10 {
					t.Errorf("%s has %d members and the partitions %v: %v", g.Name, len(d.Members), partitions[g.Name], d.Err)
				}
			}
		})
	}
}
