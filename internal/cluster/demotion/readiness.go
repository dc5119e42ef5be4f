package demotion

import (
	"slices"

	"github.com/millrace/millrace/meta"
)

// MayBeUnready reports whether a broker that lags may fail its readiness probe. Fewer than half of the
// brokers may, or one of two, so that an overload cannot empty a load balancer. Demoted brokers come
// first, and then the others that are missing from an ISR, each in the order of their ids.
func MayBeUnready(im *meta.Image, id int32) bool {
	outOfSync := map[int32]bool{}
	im.EachTopic(func(t *meta.Topic) bool {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			for _, replica := range p.Replicas {
				adding := p.Reassignment != nil && slices.Contains(p.Reassignment.Adding, replica)
				if p.Leader != meta.NoLeader && !adding && !slices.Contains(p.ISR, replica) {
					outOfSync[replica] = true
				}
			}
		}
		return true
	})
	var demoted, others []int32
	im.EachBroker(func(b *meta.Broker) bool {
		switch {
		case !outOfSync[b.ID] || (b.Fenced && b.ID != id):
		case im.Demotion(b.ID).Step > 0:
			demoted = append(demoted, b.ID)
		default:
			others = append(others, b.ID)
		}
		return true
	})
	slices.Sort(demoted)
	slices.Sort(others)
	rank := slices.Index(append(demoted, others...), id)
	return rank >= 0 && rank < max(1, (im.BrokerCount()-1)/2)
}
