package engine

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/storage/journal"
	"github.com/millrace/millrace/internal/storage/logtable"
	"github.com/millrace/millrace/wire"
)

// An operator may move a partition directory to another log directory while the node is down. After
// a crash, the last records of that log are still in the journal of the old log directory.

// isInSibling reports whether another log directory of the node has the directory of a partition.
func (d *Dir) isInSibling(dirName string, id wire.UUID) bool {
	return slices.ContainsFunc(d.o.Siblings, func(path string) bool {
		if _, err := d.fs.Stat(join(path, dirName)); err != nil {
			return false
		}
		b, _ := readFile(d.fs, join(path, dirName, partitionName)) // a power cut may have taken the file
		found, err := parsePartitionMetadata(b)
		return err != nil || found == id
	})
}

// journalDir returns the log directory whose journal has the batches. x may be nil.
func (x *redo) journalDir(pf *partitionFiles) journal.Dir {
	if x != nil && x.from != nil {
		return x.from.journalFiles
	}
	return pf.dir.journalFiles
}

// ReplayMoved gives the partition directories that were moved between the log directories their
// records from the journal of the old one. It needs DirOptions.Siblings. It is called once, before
// the first call of Log. It blocks.
func (ds Dirs) ReplayMoved() error {
	if ds.hasClosed() {
		return ErrClosed
	}
	for _, from := range ds {
		from.mu.Lock()
		logs := maps.Clone(from.mu.redo)
		from.mu.Unlock()
		for _, dirName := range slices.Sorted(maps.Keys(logs)) {
			x := logs[dirName]
			if x.from == nil {
				continue
			}
			i := slices.IndexFunc(ds, func(d *Dir) bool { return d.holds(dirName, x.ID) })
			if i < 0 {
				return fmt.Errorf("the journal in %s has the last records of %s, which lies in a log directory that cannot be opened: "+
					"mend that log directory, or move the partition back", from.o.Path, dirName)
			}
			if err := ds[i].replayMoved(dirName, x); err != nil && !isCorrupt(err) {
				return fmt.Errorf("%s was moved from %s, whose journal has its last records: %w", ds[i].path(dirName), from.o.Path, err)
			}
		}
	}
	return nil
}

// replayMoved recovers a log with the marks and the journal of its old log directory.
func (d *Dir) replayMoved(dirName string, x *redo) error {
	x.from.mu.Lock()
	old, known := x.from.mu.records[logtable.KeyOf(dirName)]
	x.from.mu.Unlock()
	l := &Log{files: partitionFiles{dir: d, topic: x.Topic, dirName: dirName, partition: x.Partition, id: x.ID}}
	l.work.Lock() // the recovery in the background waits
	defer l.work.Unlock()
	d.mu.Lock()
	if _, has := d.mu.records[old.Key]; known && !has && old.ID == x.ID {
		if d.mu.records == nil {
			d.mu.records = map[uint64]logtable.Found{}
		}
		old.Slot = d.table.Allocate()
		old.Boot, old.Clean = 0, false // the copy may lack what was only in the page cache
		d.mu.records[old.Key] = old
	}
	l.files.config.Store(d.internLocked(Config{Durable: true}))
	l.initialize(d)
	d.mu.logs[dirName] = l
	d.mu.Unlock()
	if err := l.redone(); err != nil { // entries from an earlier stay in this log directory
		return err
	}
	l.redo = x
	l.files.logWarn("a partition directory was moved after a crash; it gets its last records from the journal", "from", x.from.o.Path, "to", d.o.Path)
	return l.open(false)
}

// releaseMoved makes the old log directory forget a log that has its records now. The log may be cut
// and written again in its new place, so the entries must not apply after another crash.
func (d *Dir) releaseMoved(l *Log, x *redo) error {
	if err := l.files.dir.syncTable(); err != nil {
		return err
	}
	left := &Log{files: partitionFiles{topic: x.Topic, dirName: l.files.dirName, id: x.ID, partition: x.Partition}}
	if err := d.forgetInJournal(left); err != nil {
		return err
	}
	return errors.Join(d.dropRecord(l.files.dirName), d.releaseRedo(l.files.dirName, x))
}
