package member

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/cluster/quorumfile"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
)

// readRefetchMark continues the refetch of an earlier start.
func (n *local) readRefetchMark() error {
	content, err := quorumfile.Read(n.o.FS, n.o.Metadata.Path(), quorumfile.Refetch)
	if content != nil {
		n.refetchSource = new(quorum.Introduction)
		_ = json.Unmarshal(content, n.refetchSource) // The configured addresses replace a damaged content.
	}
	return err
}

// beginRefetch durably marks this node as one that fetches its metadata log from the cluster of source.
func (n *local) beginRefetch(source *quorum.Introduction) error {
	content, _ := json.Marshal(source) // This type can always be encoded.
	n.refetchSource = source
	return quorumfile.Write(n.o.FS, n.o.Metadata.Path(), quorumfile.Refetch, content)
}

// endRefetch removes the mark, when the next start will begin with a current image.
func (n *local) endRefetch() error {
	if n.refetchSource == nil {
		return nil
	}
	return quorumfile.Remove(n.o.FS, n.o.Metadata.Path(), quorumfile.Refetch)
}

// onDamage waits until another node of the cluster has the metadata log. Until then the damaged files
// stay, because they may be the best copy. It is quorum.Options.OnDamage.
func (m *Member) onDamage(damage error) error {
	dir := m.o.Metadata.Path()
	m.o.Log.Error("the metadata of this node is damaged; the node fetches it from the other nodes, and keeps its partitions", "dir", dir, "err", damage)
	addresses := slices.Clone(m.named)
	quorum.Look(m.o.FS, dir).EachNode(func(n *meta.Node) bool { // The first node of a cluster may name only itself.
		if address := addressOf(n).Address(); n.ID != m.id && !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
		return true
	})
	over := time.After(m.o.Config.Duration("initial.broker.registration.timeout.ms"))
	for i := 0; ; i++ {
		who := m.locator.probe(addresses[i%len(addresses)])
		switch {
		case who == nil || who.Node == m.id || who.Nodes == nil || who.ClusterID != m.o.Metadata.ClusterID():
		case who.Level > meta.NewestLevel:
			return fmt.Errorf("%w. The cluster has level %d, and this release reads up to level %d: start the newer release",
				damage, who.Level, meta.NewestLevel)
		case !slices.ContainsFunc(who.Nodes, func(n meta.Node) bool { return n.Votes && n.ID != m.id }):
			return fmt.Errorf("%w. This node is the only voter, and node %d has a copy of the metadata: run `%s %s --from COPY` with a copy of its directory",
				damage, who.Node, quorumfile.Command, dir)
		default:
			return m.beginRefetch(who)
		}
		if _, err := await(m.start, time.After(askServersEvery), over); err == errTimeout {
			return m.withSetupError(fmt.Errorf("%w. No other node of the cluster has offered its metadata within initial.broker.registration.timeout.ms. "+
				"Start the other nodes, and name them in controller.quorum.bootstrap.servers or controller.quorum.voters; %s", damage, meta.RecoverMajority))
		} else if err != nil {
			return err
		}
	}
}

// hadLogOf reports whether this node, which has no metadata log, was a member of that cluster.
func (n *local) hadLogOf(found *quorum.Introduction) bool {
	was := found.Member(n.id)
	return found.ClusterID == n.o.Metadata.ClusterID() && was != nil && (was.Directory == n.o.Metadata.ID() || n.holdsPartitions())
}
