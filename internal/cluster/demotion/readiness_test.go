package demotion

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

func TestOnlyAMinorityMayBeUnready(t *testing.T) {
	for _, c := range []struct {
		name                        string
		brokers, isr, demoted, want []int32
	}{
		{"demoted", []int32{1, 2, 3}, []int32{1, 2}, []int32{3}, []int32{3}},
		{"the demotion has ended", []int32{1, 2, 3}, []int32{1, 2}, nil, []int32{3}},
		{"back in the ISR", []int32{1, 2, 3}, []int32{1, 2, 3}, []int32{3}, nil},
		{"two of three lag", []int32{1, 2, 3}, []int32{1}, []int32{3}, []int32{3}},
		{"two of three are demoted", []int32{1, 2, 3}, []int32{1}, []int32{2, 3}, []int32{2}},
		{"four of five lag", []int32{1, 2, 3, 4, 5}, []int32{1}, []int32{5}, []int32{2, 5}},
	} {
		records := meta.Bootstrap("c")
		for _, id := range c.brokers {
			records = append(records, meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: id}})
		}
		for _, id := range c.demoted {
			records = append(records, meta.Demotion{Node: id, Step: meta.DemotedFromISRs})
		}
		records = append(records, meta.TopicRecord{Name: "t", ID: wire.UUID{7}},
			meta.PartitionRecord{TopicID: wire.UUID{7}, Partition: meta.Partition{Replicas: c.brokers, ISR: c.isr, Leader: 1}})
		im, err := meta.Empty().Apply(records, 1)
		if err != nil {
			t.Fatal(err)
		}
		got := slices.DeleteFunc(slices.Clone(c.brokers), func(id int32) bool { return !MayBeUnready(im, id) })
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v may be unready, want %v", c.name, got, c.want)
		}
	}
}
