package groupinfo_test

import (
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
	connect := func(options ...kgo.Opt) *client.Cluster {
		raw, err := kgo.NewClient(append(options, kgo.SeedBrokers(addresses...))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(raw.Close)
		return &client.Cluster{Client: kadm.NewClient(raw), Raw: raw, Timeout: wait.Limit}
	}
	admin := connect()
	if _, err := admin.CreateTopics(t.Context(), 1, 1, nil, "deleted", "kept"); err != nil {
		t.Fatal(err)
	}
	var offsets kadm.Offsets
	offsets.AddOffset("deleted", 0, 0, -1)
	offsets.AddOffset("kept", 0, 0, -1)
	wait.ForNoError(t, "the commit", func() error { return admin.CommitAllOffsets(t.Context(), "g", offsets) })
	cl := connect(kgo.WithHooks(afterOffsetFetch(sync.OnceFunc(func() {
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
