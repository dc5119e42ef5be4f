package kraft

import (
	"bytes"
	"testing"

	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/internal/storage/schema"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Any bytes are read or refused without a panic, also by an image that has a topic. If a record is
// written again, its bytes survive another round unchanged.
func FuzzKraftRecord(f *testing.F) {
	p := meta.Partition{Replicas: []int32{1, 2}, ISR: []int32{1}, Leader: 1, Dirs: []wire.UUID{{9}, {8}}}
	topic := []meta.Record{meta.TopicRecord{Name: "orders", ID: id}, meta.PartitionRecord{TopicID: id, Partition: p}}
	image, err := meta.Empty().Apply(topic, 0)
	if err != nil {
		f.Fatal(err)
	}
	for _, r := range append(topic, meta.ProducerIDsRecord{Next: 5}, meta.FeatureLevelRecord{Name: "group.version", Level: 1},
		meta.ConfigRecord{Resource: meta.Resource{Type: meta.TopicResource, Name: "orders"}, Name: "a", Value: "b"}) {
		b, err := encode(r)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Add(withHeader(removeTopicRecord, 0, &schema.RemoveTopicRecord{TopicID: id}))
	f.Add(withHeader(partitionChangeRecord, 2, &schema.PartitionChangeRecord{TopicID: id, Leader: 2, ISR: []int32{2}, ELR: []int32{1}}))
	blind.Fuzz(f, func(t testing.TB, b []byte) {
		r, _, err := decode(b)
		if r == nil || err != nil {
			return
		}
		_, _ = image.Apply([]meta.Record{r}, 1)
		written, err := encode(r)
		if err != nil {
			return // this package only reads this kind
		}
		if r, _, err = decode(written); err != nil {
			t.Fatalf("%x is written as %x, which is refused: %v", b, written, err)
		}
		if again, _ := encode(r); !bytes.Equal(again, written) {
			t.Fatalf("%x is written as %x, and then as %x", b, written, again)
		}
	})
}
