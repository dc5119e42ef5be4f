package member

import (
	"testing"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

func TestAStoppingBrokerAlsoWaitsForPartitionsWithoutAMark(t *testing.T) {
	im, topic := meta.Empty(), wire.UUID{1}
	expectAfter := func(want bool, rs ...meta.Record) {
		t.Helper()
		var err error
		if im, err = im.Apply(rs, im.Index()+int64(len(rs))); err != nil {
			t.Fatal(err)
		}
		if got := handsOver(im, 1); got != want {
			t.Fatalf("after %v the broker waits: %t", rs, got)
		}
	}
	both := []int32{1, 2}
	expectAfter(false, meta.Bootstrap("test")...)
	expectAfter(false,
		meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: 1}},
		meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: 2}},
		meta.TopicRecord{Name: "t", ID: topic},
		meta.PartitionRecord{TopicID: topic, Partition: meta.Partition{Replicas: both, ISR: both, Leader: 1}})
	expectAfter(true, meta.BrokerShutdownRecord{ID: 1, Epoch: im.Broker(1).Epoch})
	expectAfter(false, meta.PartitionChangeRecord{TopicID: topic, Leader: 2})
}
