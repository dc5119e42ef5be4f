package losses

import (
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/meta"
)

// Unconfirmed returns up to limit replicas of this broker that wait for a second witness.
func (f *Finder) Unconfirmed(limit int) (list []observe.Replica) {
	im := f.o.Image()
	im.EachTopic(func(t *meta.Topic) bool {
		for i := range t.Partitions {
			if len(list) < limit && im.AwaitsSecondWitness(&t.Partitions[i], f.o.NodeID) {
				list = append(list, observe.Replica{Topic: t.Name, Partition: int32(i)})
			}
		}
		return true
	})
	return list
}
