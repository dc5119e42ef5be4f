package e2e

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
)

// After an acknowledgement with acks=1, another client sees the record, although the default mode
// shows it only after its flush.
func TestAClientSeesItsOwnWrite(t *testing.T) {
	t.Parallel()
	b := newBroker(t, "--port", "0", "--data-dir", t.TempDir()).StartAndAwait()
	create(t, b, "t", 1, nil)
	producer := b.Client(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite(), kgo.ProducerLinger(0))
	admin := kadm.NewClient(b.Client())
	for end := int64(1); end <= 40; end++ {
		brokertest.Produce(t, producer, &kgo.Record{Topic: "t"})
		if end%2 == 0 {
			ends, err := admin.ListEndOffsets(bounded(t), "t")
			if got := ends["t"][0]; err != nil || got.Offset != end {
				t.Fatalf("the latest offset is %+v, want %d: %v", got, end, err)
			}
			continue
		}
		var below kadm.Offsets
		below.AddOffset("t", 0, end, -1)
		deleted, err := admin.DeleteRecords(bounded(t), below)
		if got := deleted["t"][0]; err != nil || got.Err != nil || got.LowWatermark != end {
			t.Fatalf("the deletion below %d: %+v, %v", end, got, err)
		}
	}
	b.Stop()
}
