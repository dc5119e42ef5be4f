package group

import (
	"maps"
	"slices"
)

// A classic group that changes its kind gets a tombstone, because Kafka refuses to load it
// otherwise. The releases 0.1.0 and 0.2.0 know only classic groups, and remove the offsets of
// the group with that tombstone. So the offsets are written again behind it, and a node can go back
// to these releases.
//
// A partition with an offset in an open transaction waits for the end of the transaction. A later
// record of its valid offset would win against the offset of the transaction.

// endClassic emits the records with which a classic group makes room for another kind.
func (g *group) endClassic() {
	g.membership.emitTombstones()
	g.classicEnd = g.shard.position
	g.repeatOffsets()
}

// repeatOffsets emits the offsets again whose records lie before the tombstone of the classic
// group.
func (g *group) repeatOffsets() {
	if g.classicEnd == 0 {
		return
	}
	for _, topic := range slices.Sorted(maps.Keys(g.offsets)) {
		for _, partition := range slices.Sorted(maps.Keys(g.offsets[topic])) {
			g.repeatOffset(topic, partition)
		}
	}
}

// repeatOffset is repeatOffsets for one partition.
func (g *group) repeatOffset(topic string, partition int32) {
	if g.mustRepeat(topic, partition) {
		g.shard.emitOffset(g, nil, topic, partition, g.offsets[topic][partition], nil)
	}
}

func (g *group) mustRepeat(topic string, partition int32) bool {
	c := g.offsets[topic][partition]
	return c != nil && c.position < g.classicEnd && len(g.unstable[topic][partition]) == 0
}
