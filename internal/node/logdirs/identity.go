package logdirs

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
)

// explainLost adds the remedy to the error of a log directory without meta.properties: the lines of
// the missing file, as far as the metadata log of this node has them.
func (s *Set) explainLost(err error, paths []string) error {
	var lost *engine.LostIdentityError
	if !errors.As(err, &lost) {
		if strings.Contains(err.Error(), identityName+": ") && !errors.As(err, new(*fs.PathError)) {
			return fmt.Errorf("%w. If no newer release has written the file, it is damaged: move it away, and the next start prints its lines", err)
		}
		return err
	}
	fsys := s.o.Dir.FS
	cluster, node := "", s.o.Dir.NodeID
	for _, path := range paths {
		if im := quorum.Look(fsys, path); im.ClusterID() != "" {
			cluster, node = im.ClusterID(), ownerOf(im, lost, s.o.Dir.NodeID)
			break
		}
	}
	lines := []string{"version=1", fmt.Sprintf("node.id=%d", node)}
	if !lost.Directory.IsZero() {
		lines = append(lines, "directory.id="+lost.Directory.String())
	}
	where := ""
	if cluster != "" {
		lines = append(lines, "cluster.id="+cluster)
	} else {
		lines = append(lines, "cluster.id=ID")
		where = "\nID is the cluster.id in the meta.properties of another log directory or node; `millrace cluster info` shows it, too"
	}
	return fmt.Errorf("%w. Nothing is lost: create %s with these lines, and start again\n  %s%s",
		err, filepath.Join(lost.Path, "meta.properties"), strings.Join(lines, "\n  "), where)
}

// ownerOf returns the ID of the broker to which the log directory belonged.
func ownerOf(im *meta.Image, lost *engine.LostIdentityError, configured int32) (owner int32) {
	owner = configured
	im.EachBroker(func(b *meta.Broker) bool {
		if im.BrokerCount() == 1 || slices.Contains(b.Directories, lost.Directory) {
			owner = b.ID
		}
		return true
	})
	im.EachNode(func(m *meta.Node) bool {
		if m.Directory == lost.Directory && !lost.Directory.IsZero() {
			owner = m.ID
		}
		return true
	})
	return owner
}
