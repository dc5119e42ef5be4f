package client

import (
	"context"
	"maps"
	"slices"
)

// Selection has the selected partitions of each topic. A nil list selects all partitions, and a nil
// map all topics.
type Selection map[string][]int32

// Has reports whether a partition is selected.
func (c Selection) Has(topic string, partition int32) bool {
	if c == nil {
		return true
	}
	numbers, ok := c[topic]
	return ok && (numbers == nil || slices.Contains(numbers, partition))
}

// Names returns the topics in alphabetical order.
func (c Selection) Names() []string {
	return slices.Sorted(maps.Keys(c))
}

// AddSelected adds the partitions of a selection. It returns an error if one of them does not exist.
func AddSelected(ctx context.Context, cl *Cluster, chosen Selection, all Partitions[Bounds], meant Partitions[bool]) error {
	for topic, numbers := range chosen {
		if all[topic] == nil {
			return cl.NoSuchTopic(ctx, topic)
		}
		for _, partition := range numbers {
			if _, ok := all[topic][partition]; !ok {
				return NoSuchPartition(topic, partition, len(all[topic]))
			}
		}
		for partition := range all[topic] {
			if chosen.Has(topic, partition) {
				meant.Set(topic, partition, true)
			}
		}
	}
	return nil
}
