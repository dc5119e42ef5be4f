package logdirs

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/cluster/quorumfile"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/wire"
)

const identityName = "meta.properties"

// mendIdentities writes a damaged or missing meta.properties again, before a directory is opened under
// a wrong id. The table of logs has the id of its directory. The file is written only if the metadata
// log says that this id belongs to this node, so a directory of another node or cluster stays refused.
func (s *Set) mendIdentities(paths []string) error {
	fsys, node := s.o.Dir.FS, s.o.Dir.NodeID
	paths = slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return path == "" })
	if !s.o.InCluster || len(paths) == 0 {
		return nil
	}
	var all []engine.Identity
	for _, path := range paths {
		all = append(all, engine.ReadIdentity(fsys, path))
	}
	differs := func(id engine.Identity, cluster string) bool {
		return !id.Recorded.IsZero() && (id.Err != nil || id.NodeID != node || id.Directory != id.Recorded || id.ClusterID != cluster)
	}
	if !slices.ContainsFunc(all, func(id engine.Identity) bool { return differs(id, all[0].ClusterID) }) {
		return nil // The registration corrects the id of the cluster in a single directory.
	}
	im := meta.Empty()
	for _, path := range paths {
		if withJournal, err := engine.WithJournal(fsys, path); err == nil && im.ClusterID() == "" {
			im = quorum.Look(withJournal, path)
		}
	}
	for i, id := range all {
		_, unreadable := errors.AsType[*fs.PathError](id.Err)
		switch {
		case !differs(id, im.ClusterID()) || !owns(im, node, id.Recorded) || (unreadable && !errors.Is(id.Err, fs.ErrNotExist)):
		case id.Newer:
			return fmt.Errorf("log directory %s: %w. If no newer release has used it, the file is damaged: run `rm %s`, and the next start writes it again",
				paths[i], id.Err, filepath.Join(paths[i], identityName))
		default:
			if err := s.writeIdentity(paths[i], id.Recorded, im.ClusterID()); err != nil {
				return fmt.Errorf("log directory %s: %w", paths[i], err)
			}
		}
	}
	return nil
}

// owns reports whether a log directory belongs to a node.
func owns(im *meta.Image, node int32, directory wire.UUID) bool {
	n, b := im.Node(node), im.Broker(node)
	return (n != nil && n.Directory == directory) || (b != nil && slices.Contains(b.Directories, directory))
}

func (s *Set) writeIdentity(path string, directory wire.UUID, cluster string) error {
	fsys := s.o.Dir.FS
	lock, err := fsys.Lock(filepath.Join(path, ".lock"))
	if err != nil {
		return err
	}
	defer lock.Close()
	s.o.Dir.Log.Warn(identityName+" is damaged or missing; the node puts it aside, and writes it again from its metadata log", "dir", path)
	if err := quorumfile.PutAside(fsys, path, identityName); err != nil {
		return err
	}
	version := 1
	if engine.HasJournal(fsys, path) {
		version = 2
	}
	content := fmt.Appendf(nil, "version=%d\nnode.id=%d\ndirectory.id=%s\ncluster.id=%s\n", version, s.o.Dir.NodeID, directory, cluster)
	return quorumfile.Write(fsys, path, identityName, content)
}
