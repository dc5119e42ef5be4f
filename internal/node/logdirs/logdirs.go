// Package logdirs opens the log directories of a node, and finds that of the metadata log among them.
package logdirs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
)

// Options names the log directories of a node.
type Options struct {
	Paths        []string // directories for partitions
	MetadataPath string   // metadata.log.dir; may be empty
	InCluster    bool     // other nodes may have the metadata log
	// Dir has the options of each directory, except for Path and OnOffline. FS and Log must be set.
	Dir     engine.DirOptions
	Opening func() // called before each directory is opened
	// Offline is called once for a directory with an I/O error. The caller may hold any lock.
	Offline func(path string, err error)
}

// A Set has the log directories of a node. Its exported fields do not change after Open.
type Set struct {
	Metadata *engine.Dir   // directory of the metadata log
	All      []*engine.Dir // all directories, with Metadata first
	// Data are the directories for partitions. They include Metadata, unless metadata.log.dir names a
	// directory of its own.
	Data     engine.Dirs
	Cache    *engine.Cache // shared cache of all directories; nil if it is switched off
	NotFound []string      // paths that could not be opened

	o Options
}

// Open opens the log directories. If there are several and one cannot be read, the node runs without
// it, as Kafka does.
func Open(o Options) (*Set, error) {
	s := &Set{o: o, Cache: o.Dir.Cache}
	if err := s.open(o.Paths, o.MetadataPath); err != nil {
		_ = s.Close(false) // the first error is reported
		return nil, err
	}
	return s, nil
}

func (s *Set) open(paths []string, metadata string) error {
	if err := s.mendIdentities(append(slices.Clone(paths), metadata)); err != nil {
		return err
	}
	opened := map[string]*engine.Dir{}
	var missing error
	for _, path := range append(slices.Clone(paths), metadata) {
		if path == "" || opened[path] != nil {
			continue
		}
		if same := s.sameDir(path); same != nil {
			s.o.Dir.Log.Warn("two paths lead to the same log directory, which is used once", "path", path, "same", same.Path())
			opened[path] = same
			continue
		}
		d, err := s.openDir(path)
		var unreadable *fs.PathError
		// A directory that another process uses is a mistake, not a failed disk.
		if len(paths) > 1 && path != metadata && errors.As(err, &unreadable) && !errors.Is(err, vfs.ErrLocked) {
			s.o.Dir.Log.Error("a log directory cannot be opened: its partitions are offline until a restart", "path", path, "err", err)
			s.NotFound, missing = append(s.NotFound, path), err
			continue
		}
		if err != nil {
			return s.explainLost(err, append(slices.Clone(paths), metadata))
		}
		opened[path] = d
		s.All = append(s.All, d)
		if slices.Contains(paths, path) {
			s.Data = append(s.Data, d)
		}
	}
	if len(s.Data) == 0 {
		return missing
	}
	if err := s.findMetadata(opened[metadata], missing); err != nil {
		return err
	}
	for _, d := range s.All[1:] {
		if d.ClusterID() == s.Metadata.ClusterID() {
			continue
		}
		if len(d.Partitions()) > 0 {
			return fmt.Errorf("log directory %s belongs to cluster.id=%s, %s to cluster.id=%s",
				d.Path(), d.ClusterID(), s.Metadata.Path(), s.Metadata.ClusterID())
		}
		if s.o.InCluster && !s.Metadata.HoldsMetadata() {
			continue // its ID may show to which cluster the node belongs; the registration changes it
		}
		if err := d.Join(s.Metadata.ClusterID()); err != nil {
			return err
		}
	}
	if err := s.Data.Check(); err != nil {
		return err
	}
	return s.Data.ReplayMoved()
}

// sameDir returns the open directory to which a path leads, possibly through a link. It returns nil
// if there is none.
func (s *Set) sameDir(path string) *engine.Dir {
	fsys := s.o.Dir.FS
	info, err := fsys.Stat(path)
	if err != nil {
		return nil
	}
	for _, d := range s.All {
		if other, err := fsys.Stat(d.Path()); err == nil && os.SameFile(info, other) {
			return d
		}
	}
	return nil
}

func (s *Set) openDir(path string) (*engine.Dir, error) {
	s.o.Opening()
	o := s.o.Dir
	o.Path, o.OnOffline = path, func(err error) { s.o.Offline(path, err) }
	o.Siblings = s.o.Paths
	d, err := engine.OpenDir(o)
	if err == nil && d.TailLost() {
		o.Log.Warn("the last run did not stop cleanly, and its page cache may be lost: "+
			"topics that are not in fsync mode may lack the last records that were acknowledged", "dir", path)
	}
	return d, err
}

// findMetadata puts the directory of the metadata log first, independent of the order in log.dirs.
// If a start overlooked the metadata log, it would create a new cluster, to which the existing
// partitions do not belong.
func (s *Set) findMetadata(wanted *engine.Dir, missing error) error {
	at := -1
	for i, d := range s.All {
		switch {
		case !d.HoldsMetadata():
		case at >= 0:
			return fmt.Errorf("the metadata log lies in %s and in %s: the directories of two nodes are mixed up", s.All[at].Path(), d.Path())
		default:
			at = i
		}
	}
	switch {
	case at >= 0 && wanted != nil && wanted != s.All[at]:
		return fmt.Errorf("metadata.log.dir is %s, but the metadata log lies in %s: set it to that directory, "+
			"or move the directory __cluster_metadata-0 and the file millrace-quorum",
			wanted.Path(), s.All[at].Path())
	case at >= 0:
	case missing != nil:
		return fmt.Errorf("the metadata log lies in none of the log directories that can be opened: %w", missing)
	case len(s.All) > 1 && len(s.Data.Partitions()) > 0 && s.o.InCluster:
		var err error
		if at, err = s.replaceMetadata(wanted); err != nil {
			return err
		}
	case len(s.All) > 1 && len(s.Data.Partitions()) > 0:
		return fmt.Errorf("the log directories hold partitions, but none holds the metadata log (directory __cluster_metadata-0): is a disk not mounted?")
	default:
		at = max(0, slices.Index(s.All, wanted))
	}
	s.Metadata = s.All[at]
	s.All = slices.Insert(slices.Delete(s.All, at, at+1), 0, s.Metadata)
	return nil
}

// replaceMetadata chooses the directory for a new metadata log after the disk with the old one was
// replaced, and returns its index. The directory joins the cluster of the remaining partitions, whose
// other nodes then supply the log.
func (s *Set) replaceMetadata(wanted *engine.Dir) (at int, err error) {
	used := func(d *engine.Dir) bool { return len(d.Partitions()) > 0 }
	if at = slices.Index(s.All, wanted); at < 0 {
		at = max(0, slices.IndexFunc(s.All, func(d *engine.Dir) bool { return !used(d) }))
	}
	d, cluster := s.All[at], s.All[slices.IndexFunc(s.All, used)].ClusterID()
	s.o.Dir.Log.Warn("the log directories hold partitions, but no metadata log; the node fetches it from its cluster", "dir", d.Path(), "cluster", cluster)
	if used(d) {
		return at, nil
	}
	return at, d.Join(cluster)
}

// TailLost reports whether any directory may have lost data that was not synced before this start.
func (s *Set) TailLost() bool { return slices.ContainsFunc(s.All, (*engine.Dir).TailLost) }

// NeedTicks reports whether a directory has work that cannot wait until a time in ms.
func (s *Set) NeedTicks(until int64) bool {
	return slices.ContainsFunc(s.All, func(d *engine.Dir) bool {
		_, syncing := d.Syncs() // the disk may have stalled
		return syncing || d.NeedsTicks(until)
	})
}

// BeginStop leaves long deletions, recoveries and checks to the next start.
func (s *Set) BeginStop() {
	for _, d := range s.All {
		d.BeginStop()
	}
}

// Close closes all directories, that of the metadata log last.
func (s *Set) Close(clean bool) error {
	var errs []error
	for _, d := range slices.Backward(s.All) {
		errs = append(errs, d.Close(clean))
	}
	s.Cache.Close()
	return errors.Join(errs...)
}
