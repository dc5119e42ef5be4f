package member

import (
	"slices"
	"sync"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// catchUp protects the partitions of a node of a cluster until it has all decisions. The images on the
// way may be older than the partitions: after a kill, with an older copy of the metadata log, or with
// none. Such an image may have an earlier topic of the same name, or lack a replica that has returned.
type catchUp struct {
	mu       sync.Mutex // It orders the calls of Options.OnImage.
	done     bool
	onDisk   map[string]wire.UUID // These are the ids of the topics with a directory at the start.
	passed   *meta.Image          // This is the image before withheld.
	withheld *meta.Image
}

// passImage calls Options.OnImage. From the first image that could remove a partition directory on, it
// waits for noteCaughtUp.
func (n *local) passImage(old, new *meta.Image) {
	c := &n.catchUp
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.withheld != nil:
		c.withheld = new
	case !c.done && !n.alone && (n.refetchSource != nil || n.endangersPartitions(old, new)):
		c.passed, c.withheld = old, new
	default:
		n.o.OnImage(old, new)
	}
}

// endangersPartitions reports whether a change of the image removes or replaces a partition directory.
func (n *local) endangersPartitions(old, new *meta.Image) (endangers bool) {
	c := &n.catchUp
	if c.onDisk == nil {
		c.onDisk = map[string]wire.UUID{}
		for _, d := range n.o.Dirs.Partitions() {
			if id, known := c.onDisk[d.Topic]; known && id != d.ID {
				d.ID = wire.UUID{} // No topic has this id, so each of that name counts as another one.
			}
			c.onDisk[d.Topic] = d.ID
		}
	}
	meta.EachTopicChange(old, new, func(was, is *meta.Topic) {
		if is != nil {
			id, here := c.onDisk[is.Name]
			endangers = endangers || (here && id != is.ID)
		}
		if was == nil {
			return
		}
		for i := range was.Partitions {
			if p := &was.Partitions[i]; slices.Contains(p.Replicas, n.id) && !keepsReplica(is, int32(i), n.id, p.Directory(n.id)) {
				endangers = true
			}
		}
	})
	return endangers
}

// keepsReplica reports whether a topic, which may be nil, has a replica in a log directory of a node.
func keepsReplica(t *meta.Topic, partition, node int32, directory wire.UUID) bool {
	if t == nil {
		return false
	}
	p := t.Partition(partition)
	return p != nil && slices.Contains(p.Replicas, node) && p.Directory(node) == directory
}

// noteCaughtUp passes the newest image on. It is called when this node has all decisions so far.
func (n *local) noteCaughtUp() {
	c := &n.catchUp
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.withheld != nil {
		n.o.OnImage(c.passed, c.withheld)
	}
	c.done, c.onDisk = true, nil
	c.passed, c.withheld = nil, nil
}
