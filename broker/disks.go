package broker

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/vfs"
)

// deletionPause follows each 4 MiB that a deletion frees. That makes about 400 MB in a second.
const deletionPause = 10 * time.Millisecond

// reserveBytes is the space that each log directory holds for a start and for deletions on a disk
// that another program has filled.
const reserveBytes = 2 << 20

// disks are the log directories of a node. When one fails, only the partitions in it are offline.
// The node ends when the directory of the metadata log fails, or all directories for partitions.
type disks struct {
	dir *engine.Dir   // directory of the metadata log
	all []*engine.Dir // dir first
	// dirs are the directories for partitions. They include dir, unless metadata.log.dir names a
	// directory of its own.
	dirs     engine.Dirs
	cache    *engine.Cache // of all directories; nil if it is switched off
	notFound []string      // paths that could not be opened
}

// openDisks opens the log directories. If there are several and one cannot be read, the node runs
// without it, as Kafka does.
func (n *Node) openDisks() (err error) {
	paths, metadata := []string{n.options.DataDir}, ""
	if n.options.DataDir == "" {
		paths, metadata = n.config.DataDirs(), n.config.String("metadata.log.dir")
	}
	defer func() {
		if err != nil {
			_ = n.disks.close(false) // the first error is reported
		}
	}()
	n.cache = newCache(n.config, n.options.MemoryLimit, n.limits.openLogs.Most)
	opened := map[string]*engine.Dir{}
	var missing error
	for _, path := range append(slices.Clone(paths), metadata) {
		if path == "" || opened[path] != nil {
			continue
		}
		if same := n.sameDir(path); same != nil {
			n.log.Warn("two paths lead to the same log directory, which is used once", "path", path, "same", same.Path())
			opened[path] = same
			continue
		}
		d, err := n.openDir(path)
		var unreadable *fs.PathError
		// A directory that another process uses is a mistake, not a failed disk.
		if len(paths) > 1 && path != metadata && errors.As(err, &unreadable) && !errors.Is(err, vfs.ErrLocked) {
			n.log.Error("a log directory cannot be opened: its partitions are offline until a restart", "path", path, "err", err)
			n.notFound, missing = append(n.notFound, path), err
			continue
		}
		if err != nil {
			return n.explainLost(err, append(slices.Clone(paths), metadata))
		}
		opened[path] = d
		n.all = append(n.all, d)
		if slices.Contains(paths, path) {
			n.dirs = append(n.dirs, d)
		}
	}
	if len(n.dirs) == 0 {
		return missing
	}
	if err := n.findMetadata(opened[metadata], missing); err != nil {
		return err
	}
	for _, d := range n.all[1:] {
		if d.ClusterID() == n.dir.ClusterID() {
			continue
		}
		if len(d.Partitions()) > 0 {
			return fmt.Errorf("log directory %s belongs to cluster.id=%s, %s to cluster.id=%s", d.Path(), d.ClusterID(), n.dir.Path(), n.dir.ClusterID())
		}
		if n.config.Voters() != nil && !n.dir.HoldsMetadata() {
			continue // its ID may show to which cluster the node belongs; the registration changes it
		}
		if err := d.Join(n.dir.ClusterID()); err != nil {
			return err
		}
	}
	return n.dirs.Check()
}

// sameDir returns the open directory to which a path leads, possibly through a link. It returns nil
// if there is none.
func (n *Node) sameDir(path string) *engine.Dir {
	fsys := n.options.FS
	if fsys == nil {
		fsys = vfs.OS
	}
	info, err := fsys.Stat(path)
	if err != nil {
		return nil
	}
	for _, d := range n.all {
		if other, err := fsys.Stat(d.Path()); err == nil && os.SameFile(info, other) {
			return d
		}
	}
	return nil
}

func (n *Node) openDir(path string) (d *engine.Dir, err error) {
	n.workers.Files.AllowOneMore() // each directory has one job that deletes, and that job sleeps
	d, err = engine.OpenDir(engine.DirOptions{
		Wall:         n.wall,
		FS:           n.options.FS,
		Path:         path,
		Go:           n.workers.Files.Go,
		Rest:         n.workers.Rest.Go,
		Each:         work.Each,
		Pause:        func() { time.Sleep(deletionPause) },
		Log:          n.log,
		NodeID:       n.id,
		BootID:       n.options.BootID,
		AllProducers: n.memoryBudgets().producers,
		OpenLimit:    &n.limits.openLogs,
		ReserveBytes: reserveBytes,
		Cache:        n.cache,
		OnOffline:    func(err error) { n.offline(path, err) },
	})
	if err == nil && d.TailLost() {
		n.log.Warn("the page cache of the last run is gone: topics that are not in fsync mode may have lost the last records that were acknowledged", "dir", path)
	}
	return d, err
}

// findMetadata puts the directory of the metadata log first, independent of the order in log.dirs.
// If a start overlooked the metadata log, it would create a new cluster, to which the existing
// partitions do not belong.
func (n *Node) findMetadata(wanted *engine.Dir, missing error) error {
	at := -1
	for i, d := range n.all {
		switch {
		case !d.HoldsMetadata():
		case at >= 0:
			return fmt.Errorf("the metadata log lies in %s and in %s: the directories of two nodes are mixed up", n.all[at].Path(), d.Path())
		default:
			at = i
		}
	}
	switch {
	case at >= 0 && wanted != nil && wanted != n.all[at]:
		return fmt.Errorf("metadata.log.dir is %s, but the metadata log lies in %s: set it to that directory, or move the folder __cluster_metadata-0 and the file millrace-quorum",
			wanted.Path(), n.all[at].Path())
	case at >= 0:
	case missing != nil:
		return fmt.Errorf("the metadata log lies in none of the log directories that can be opened: %w", missing)
	case len(n.all) > 1 && len(n.dirs.Partitions()) > 0 && n.config.Voters() != nil:
		var err error
		if at, err = n.replaceMetadata(wanted); err != nil {
			return err
		}
	case len(n.all) > 1 && len(n.dirs.Partitions()) > 0:
		return fmt.Errorf("the log directories hold partitions, but none holds the metadata log (folder __cluster_metadata-0): is a disk not mounted?")
	default:
		at = max(0, slices.Index(n.all, wanted))
	}
	n.dir = n.all[at]
	n.all = slices.Insert(slices.Delete(n.all, at, at+1), 0, n.dir)
	return nil
}

// offline is called once when a log directory has had an I/O error. Nothing is acknowledged from it
// until a restart. The caller may hold any lock.
func (n *Node) offline(path string, err error) {
	n.log.Error("a log directory is offline until restart", "dir", path, "err", err)
	if !n.entered.Load() {
		return // the end of the start checks all directories again
	}
	err = fmt.Errorf("the log directory %s is offline: %w", path, err)
	if path == n.dir.Path() || n.dirs.Err() != nil {
		n.options.Fatal(err)
		return
	}
	n.registration.DirectoryFailed()
}

// stallAfter is the time in ms after which a disk counts as stalled, if a sync waits and none ends.
const stallAfter = 10_000

// stall distinguishes a disk that has stopped from a slow one.
type stall struct {
	ended uint64 // number of finished syncs at the last look
	since int64  // ms: the last time at which a sync ended or none was waiting
	told  bool
}

// look reports whether the disk is stalled.
func (s *stall) look(ended uint64, waiting bool, now int64) bool {
	if !waiting || ended != s.ended || s.since == 0 {
		s.ended, s.since = ended, now
	}
	return now-s.since >= stallAfter
}

// lookForStalls stops the heartbeats of this node as long as a disk does not answer, so that other
// brokers take over its leaderships. A node that runs alone can only log the problem.
func (n *Node) lookForStalls(stalls []stall) {
	any := false
	for i, d := range n.all {
		ended, waiting := d.Syncs()
		stalled := stalls[i].look(ended, waiting, n.now())
		if stalled != stalls[i].told {
			stalls[i].told = stalled
			if stalled {
				n.log.Error("a disk does not respond: a sync has been waiting for ten seconds, and none has ended", "dir", d.Path())
			} else {
				n.log.Info("the disk responds again", "dir", d.Path())
			}
		}
		any = any || stalled
	}
	n.registration.PauseHeartbeats(any)
}

// tailLost reports whether any directory may have lost data that was not synced before this start.
func (ds *disks) tailLost() bool { return slices.ContainsFunc(ds.all, (*engine.Dir).TailLost) }

// close closes all directories, that of the metadata log last.
func (ds *disks) close(clean bool) error {
	var errs []error
	for _, d := range slices.Backward(ds.all) {
		errs = append(errs, d.Close(clean))
	}
	ds.cache.Close()
	return errors.Join(errs...)
}
