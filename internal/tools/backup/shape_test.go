package backup

import (
	"testing"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// With the saved value, the internal topics of a single node would be under min ISR for ever.
func TestMinISROfARestoredCluster(t *testing.T) {
	const setting = "min.insync.replicas"
	var records []meta.Record
	for i, name := range []string{meta.TransactionsTopic, "orders"} {
		id := wire.UUID{1, byte(i)}
		records = append(records, meta.TopicRecord{Name: name, ID: id},
			meta.PartitionRecord{TopicID: id, Partition: meta.Partition{Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2, 3}, Leader: 1}},
			meta.ConfigRecord{Resource: meta.Resource{Type: meta.TopicResource, Name: name}, Name: setting, Value: "2"})
	}
	saved, err := meta.Empty().Apply(records, 0)
	must(t, err)
	for alone, want := range map[bool]string{true: "1 2", false: "2 2"} {
		im, err := newShape(&manifest{image: saved}, alone).image()
		must(t, err)
		if got := im.TopicByName(meta.TransactionsTopic).Config[setting] + " " + im.TopicByName("orders").Config[setting]; got != want {
			t.Errorf("single node %v: %s, want %s", alone, got, want)
		}
	}
}
