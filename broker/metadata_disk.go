package broker

import (
	"slices"

	"github.com/millrace/millrace/engine"
)

// replaceMetadata chooses the directory for a new metadata log after the disk with the old one was
// replaced, and returns its index. The directory joins the cluster of the remaining partitions, whose
// other nodes then supply the log.
func (n *Node) replaceMetadata(wanted *engine.Dir) (at int, err error) {
	used := func(d *engine.Dir) bool { return len(d.Partitions()) > 0 }
	if at = slices.Index(n.all, wanted); at < 0 {
		at = max(0, slices.IndexFunc(n.all, func(d *engine.Dir) bool { return !used(d) }))
	}
	d, cluster := n.all[at], n.all[slices.IndexFunc(n.all, used)].ClusterID()
	n.log.Warn("the log directories hold partitions, but no metadata log; the node fetches it from its cluster", "dir", d.Path(), "cluster", cluster)
	if used(d) {
		return at, nil
	}
	return at, d.Join(cluster)
}
