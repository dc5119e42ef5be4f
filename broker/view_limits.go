package broker

import (
	"slices"

	"github.com/millrace/millrace/internal/capacity"
	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
)

// Limits returns the use of the limits that fill up over time.
func (v View) Limits() []ReportLimit {
	n, im := v.n, v.n.image()
	budgets := n.memoryBudgets()
	coordinated := func(limit *capacity.Limit, size int, topic string, byPartition map[int32]int64) capacity.Use {
		u := limit.Use(0, int64(size))
		u.Failover = map[int32]int64{}
		for partition, amount := range byPartition {
			u.Used += amount
			if id := successor(im, topic, partition); id != meta.NoLeader && id != n.id && amount > 0 {
				u.Failover[id] += amount
			}
		}
		return u
	}
	var producers int64 // each log directory has its own limit
	for _, dir := range n.disks.All {
		remembered, _, _ := dir.ProducerCounts()
		producers = max(producers, remembered)
	}
	registry := n.schemas.coordinator.Stats()
	return []capacity.Use{
		coordinated(capacity.Groups, n.protocols.members.Max, meta.OffsetsTopic, n.groups.StateBytes()),
		coordinated(capacity.Offsets, n.protocols.offsets.Max, meta.OffsetsTopic, n.groups.OffsetBytes()),
		coordinated(capacity.TransactionalIDs, budgets.transactions, meta.TransactionsTopic, n.transactions.StateBytes()),
		capacity.Producers.Use(producers, budgets.producers),
		coordinated(capacity.ShareStates, n.shares.memory.Max, meta.ShareStateTopic, n.shares.coordinator.StateBytes()),
		coordinated(capacity.Schemas, registry.MaxBytes, schemas.Topic, map[int32]int64{0: int64(registry.Bytes)}),
		capacity.OpenPartitions.Use(n.openLogs.Open(), n.openLogs.Most),
		capacity.Mappings.Use(vfs.Mappings()),
	}
}

// successor returns the broker that would lead a partition if its leader failed, or NoLeader. It
// also returns NoLeader while a replica is on a fenced broker. Otherwise the estimate during a
// rolling restart would assume that two brokers are down.
func successor(im *meta.Image, topic string, partition int32) int32 {
	t := im.TopicByName(topic)
	if t == nil || t.Partition(partition) == nil {
		return meta.NoLeader
	}
	p := t.Partition(partition)
	isFenced := func(id int32) bool { return im.Broker(id) != nil && im.Broker(id).Fenced }
	at := slices.IndexFunc(p.Replicas, func(id int32) bool { return id != p.Leader && slices.Contains(p.ISR, id) })
	if at < 0 || slices.ContainsFunc(p.Replicas, isFenced) {
		return meta.NoLeader
	}
	return p.Replicas[at]
}
