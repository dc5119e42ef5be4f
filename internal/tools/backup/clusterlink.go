package backup

import "github.com/millrace/millrace/meta"

// A restore is a failover of all topics that cluster links were copying, and it leaves the links
// out. It aborts the open transactions of the copies with markers of its own, so they could not
// follow their source again. The topics keep OwnFrom, which tells copied batches from others.

// restoredCopy returns the state of a linked topic in the restored cluster.
func restoredCopy(was meta.TopicCopy) meta.TopicCopy {
	c := meta.TopicCopy{OwnFrom: was.OwnFrom, State: was.State}
	if was.ReadOnly() {
		c.State = meta.FailedOver
	}
	return c
}

// linksOf returns the names of the links of a cluster.
func linksOf(im *meta.Image) (names []string) {
	im.EachClusterLink(func(l *meta.ClusterLink) bool {
		names = append(names, l.Name)
		return true
	})
	return names
}
