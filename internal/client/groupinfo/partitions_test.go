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
	groups := []groupinfo.Description{{Summary: groupinfo.Summary{Name: "g", Type: groupinfo.Classic}}}
	partitions := groupinfo.PartitionsOf(t.Context(), cl, groups)["g"]
	if groups[0].Err != nil || len(partitions) != 1 || !partitions.Lookup("kept", 0) {
		t.Errorf("the partitions are %v: %v", partitions, groups[0].Err)
	}
}

// The client's limit stands in for that of the broker, which is 64 MiB.
func TestGroupsWhoseOffsetsDoNotFitIntoOneResponse(t *testing.T) {
	addresses := kafkatest.Start(t).Addrs()
	admin := connect(t, addresses)
	if _, err := admin.CreateTopic(t.Context(), 10, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	offsets := kadm.Offsets{}
	for partition := range int32(10) {
		offsets.Add(kadm.Offset{Topic: "t", Partition: partition, LeaderEpoch: -1, Metadata: strings.Repeat("m", 4000)})
	}
	groups := make([]groupinfo.Description, 30)
	for i := range groups {
		groups[i].Name = fmt.Sprint("g", i)
		wait.ForNoError(t, "the commit", func() error { return admin.CommitAllOffsets(t.Context(), groups[i].Name, offsets) })
	}
	cl := connect(t, addresses, kgo.FetchMaxBytes(100_000), kgo.FetchMaxPartitionBytes(100_000), kgo.BrokerMaxReadBytes(100_000))
	partitions := groupinfo.PartitionsOf(t.Context(), cl, groups)
	for _, g := range groups {
		if g.Err != nil || len(partitions[g.Name]["t"]) != 10 {
			t.Errorf("%s has the partitions %v: %v", g.Name, partitions[g.Name], g.Err)
		}
	}
}
