package losses

import (
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/meta"
)

// Unconfirmed returns up to limit replicas of this broker that wait for a second witness.
func (f *Finder) Unconfirmed(limit int) []observe.Replica {
	im := f.o.Image()
	return f.replicasWhere(im, limit, func(p *meta.Partition) bool { return im.AwaitsSecondWitness(p, f.o.NodeID) }, nil)
}

// ShortLogs returns up to limit replicas of this broker that have lost records, and have no leader.
func (f *Finder) ShortLogs(limit int) []observe.Replica {
	return f.replicasWhere(f.o.Image(), limit, func(p *meta.Partition) bool { return p.Leader == meta.NoLeader }, func(log *engine.Log) bool {
		_, lost := log.LostEnd()
		return lost || log.LoweredFrom() > 0 || log.Damaged()
	})
}

// replicasWhere returns up to limit replicas whose partitions and logs match. logMatches may be
// nil.
func (f *Finder) replicasWhere(im *meta.Image, limit int, matches func(*meta.Partition) bool, logMatches func(*engine.Log) bool) (list []observe.Replica) {
	im.EachTopic(func(t *meta.Topic) bool {
		for i := range t.Partitions {
			if len(list) == limit || !matches(&t.Partitions[i]) {
				continue
			}
			if p := f.o.Table.Lookup(t.Name, int32(i)); logMatches == nil || (p != nil && logMatches(p.Log())) {
				list = append(list, observe.Replica{Topic: t.Name, Partition: int32(i)})
			}
		}
		return true
	})
	return list
}

// Elections returns up to limit of the waits whose partitions are still without a leader, and of
// the replicas of this broker that follow their leader only after its wait for a second witness.
func (f *Finder) Elections(waits []meta.ElectionWait, limit int) (list []observe.Election) {
	im := f.o.Image()
	for _, w := range waits {
		t := im.TopicByID(w.TopicID)
		if t == nil || len(list) == limit {
			continue
		}
		if p := t.Partition(w.Partition); p != nil && p.Leader == meta.NoLeader && im.AwaitsLogEnd(p, f.o.NodeID) {
			list = append(list, observe.Election{Topic: t.Name, Partition: w.Partition, Reason: string(w.Reason), Awaited: w.Awaited, IsLimited: w.IsLimited})
		}
	}
	isPending := func(p *meta.Partition) bool {
		return p.Leader != meta.NoLeader && p.Comparison != nil && slices.Contains(p.Comparison.Pending, f.o.NodeID)
	}
	for _, r := range f.replicasWhere(im, limit-len(list), isPending, func(log *engine.Log) bool { return !log.Failed() }) {
		list = append(list, observe.Election{Topic: r.Topic, Partition: r.Partition, Reason: string(meta.OthersMayReturn), IsLimited: true})
	}
	return list
}
