package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// Release 0.9.0 takes a batch that expands beyond 64 MiB for corrupt.
func TestLargeBatchesWaitForTheUpgradeOfAllNodes(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	id := createTopic(t, n, "t", 1)
	var w record.Builder
	w.Reset(record.BuildOptions{Codec: record.Gzip})
	for range 72 {
		w.Add(time.Now().UnixMilli(), nil, make([]byte, 1_000_000))
	}
	batch, _, err := w.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	c := dial(t, n)
	for _, step := range []struct {
		name   string
		change meta.Record
		want   wire.Code
	}{
		{"a single node", meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: 11}, wire.None},
		{"a cluster of level 11", meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: 2, Fenced: true}}, wire.MessageTooLarge},
		{"a cluster of level 12", meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: 12}, wire.None},
	} {
		if err := n.decide(func(*meta.Image, int64) ([]meta.Record, error) { return []meta.Record{step.change}, nil }); err != nil {
			t.Fatal(err)
		}
		got := c.produce(produceRequest(9, -1, "t", id, 0, batch))
		if code := wire.Code(got.ErrorCode); code != step.want || (code != wire.None && !strings.Contains(*got.ErrorMessage, "0.10.0 or later")) {
			t.Errorf("%s: %v, want %v", step.name, code, step.want)
		}
	}
}
