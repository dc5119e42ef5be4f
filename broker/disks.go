package broker

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/machine"
	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/node/logdirs"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/internal/storage/iosched"
)

// deletionPause follows each 4 MiB that a deletion frees at a moderate load. That makes at most
// 400 MB in a second.
const deletionPause = 10 * time.Millisecond

// reserveBytes is the space that each log directory holds for a start and for deletions on a disk
// that another program has filled.
const reserveBytes = 2 << 20

// openDisks opens the log directories.
func (n *common) openDisks() (err error) {
	o := logdirs.Options{Paths: []string{n.options.DataDir}, InCluster: n.config.Voters() != nil, Offline: n.offline}
	if n.options.DataDir == "" {
		o.Paths, o.MetadataPath = n.config.DataDirs(), n.config.String("metadata.log.dir")
	}
	o.Opening = n.workers.Files.AllowOneMore // each directory has one job that deletes, and that job sleeps
	o.Dir = engine.DirOptions{
		Wall:          n.wall,
		MayExpire:     n.wallClock.MayExpire,
		RetentionTime: n.wallClock.RetentionTime,
		Clock:         recorder.Now,
		FS:            n.options.FS,
		Go:            n.workers.Files.Go,
		Rest:          n.workers.Rest.Go,
		Background:    n.workers.Background.Go,
		Disks:         &iosched.Disks{Clock: recorder.Now, Kind: iosched.Kind(n.config.String("millrace.disk.kind"))},
		Each:          work.Each,
		Pause:         func() { time.Sleep(deletionPause) },
		Log:           n.log,
		NodeID:        n.id,
		BootID:        n.options.BootID,
		AllProducers:  n.memoryBudgets().producers,
		OpenLimit:     &n.openLogs,
		ReserveBytes:  reserveBytes,
		Cache:         newCache(n.config, n.options.cacheMemoryLimit(), n.openLogs.Most),
	}
	o.Dir.MayOpenLog = machine.Partition.HasDescriptor
	o.Dir.MayOpenSegment = machine.OldSegment.HasDescriptor
	o.Dir.UncheckedReads = !n.config.Bool("millrace.read.validation")
	if n.disks, err = logdirs.Open(o); err != nil {
		return err
	}
	n.wallClock.Load(n.options.FS, n.disks.Metadata.Path())
	return nil
}

// offline is called once when a log directory has had an I/O error. Nothing is acknowledged from it
// until a restart. The node ends if it has the metadata log, or if no directory for partitions is
// left. The caller may hold any lock.
func (n *common) offline(path string, err error) {
	n.log.Error("a log directory is offline until restart", "dir", path, "err", err)
	if !n.entered.Load() {
		return // the end of the start checks all directories again
	}
	err = fmt.Errorf("the log directory %s is offline: %w", path, err)
	if path == n.disks.Metadata.Path() || n.disks.Data.Err() != nil {
		n.options.Fatal(err)
		return
	}
	n.directoryFailed()
}

// watchDisks ends the start of the node. From now on failed is called for each directory that goes
// offline without ending the node, also for those that have failed during the start.
func (n *common) watchDisks(failed func()) {
	n.directoryFailed = failed
	n.entered.Store(true)
	for _, d := range n.disks.All {
		if err := d.Err(); err != nil {
			n.offline(d.Path(), err)
		}
	}
}
