package meta

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/wire"
)

// cordonSetting is the dynamic setting of a broker that takes no new replicas (KIP-1066). The only
// supported value is "*", which stands for all its log directories.
const cordonSetting = "cordoned.log.dirs"

// Cordoned reports whether the broker takes no new replicas. It keeps the replicas that it has.
func (im *Image) Cordoned(id int32) bool {
	own, _ := im.BrokerConfig(id)
	return strings.TrimSpace(own[cordonSetting]) == "*"
}

// checkUncordoned refuses new replicas on cordoned brokers. The message is Kafka's.
func checkUncordoned(im *Image, added []int32) TopicResult {
	if i := slices.IndexFunc(added, im.Cordoned); i >= 0 {
		return refuse(wire.InvalidReplicaAssignment, "The manual partition assignment includes broker %d, but all its log directories are cordoned.", added[i])
	}
	return TopicResult{}
}

// onlyCordons reports whether the change touches nothing but the cordon. Any broker may pass such a
// change on, so that a broker can be cordoned while it is down.
func (c *ResourceChange) onlyCordons() bool {
	return !c.Replace && len(c.Changes) == 1 && c.Changes[0].Name == cordonSetting
}

// drained reports whether the broker is cordoned, and has neither a replica nor a vote.
func (im *Image) drained(id int32) bool {
	n := im.Node(id)
	drained := im.Cordoned(id) && n != nil && !n.Votes
	im.EachTopic(func(t *Topic) bool {
		for i := 0; drained && i < len(t.Partitions); i++ {
			drained = !contains(t.Partitions[i].Replicas, id)
		}
		return drained
	})
	return drained
}

// CheckNotRemoved returns an error if the node that registered with this epoch has been
// unregistered since. An image from before the registration cannot tell, and gives no error.
func CheckNotRemoved(im *Image, id int32, epoch int64) error {
	if im.Broker(id) == nil && im.Controller(id) == nil && epoch > 0 && epoch <= im.Index() {
		return refused(wire.BrokerIDNotRegistered, "Broker %d has been removed from the cluster", id)
	}
	return nil
}
