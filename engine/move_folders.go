package engine

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/base/deadline"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/wire"
)

// movedFolderSuffix ends the name of the old folder of a log that has moved to another directory.
const movedFolderSuffix = "-moved"

// Future is the folder of a move that is not committed, or not known to be.
type Future struct {
	PartitionDir
	dir  *Dir
	name string
}

// Dir returns the directory that holds the folder.
func (f *Future) Dir() *Dir { return f.dir }

func (f *Future) path(name string) string { return f.dir.path(f.name, name) }

// Discard deletes the folder. It blocks.
func (f *Future) Discard() error {
	name, err := f.dir.retireFolder(f.name, f.PartitionDir, deleteFolderSuffix)
	if err == nil {
		f.dir.deleteFolderAt(0, name)
	}
	return err
}

// Resume begins the interrupted move of a log again. If the log has lost its own folder, the future
// folder may be the only copy of its records. It then gets a name that a start ignores, and the
// error tells that name. Resume returns nil for a log that is in this directory already. It blocks.
func (f *Future) Resume(l *Log) (*Move, error) {
	if !l.mu.hasFolder() {
		name, err := f.dir.retireFolder(f.name, f.PartitionDir, strayFolderSuffix)
		if err == nil {
			err = fmt.Errorf("the partition has no folder; the copy %s may be incomplete, and is kept until you delete it", f.dir.path(name))
		}
		return nil, err
	}
	if l.files.dir == f.dir || f.name != moveFolderName(l.files.folder, l.files.dir.ID(), futureFolderSuffix) {
		if err := f.Discard(); err != nil || l.files.dir == f.dir {
			return nil, err
		}
	}
	return BeginMove(l, f.dir)
}

// Departure is the old folder of a log that has moved. It stays until the cluster has stored the
// new directory. If that directory is missing at a start, the departure tells where the log is, so
// that the log does not begin again empty. A log must not move again while it has a departure.
type Departure struct {
	PartitionDir
	To    wire.UUID // ID of the new directory
	dir   *Dir
	name  string
	delay int64 // ms for which readers may still use the files
}

// Dir returns the directory that the log has left.
func (x *Departure) Dir() *Dir { return x.dir }

// Discard deletes the old folder, after the delay of its topic. It blocks.
func (x *Departure) Discard() error {
	name, err := x.dir.retireFolder(x.name, x.PartitionDir, deleteFolderSuffix)
	if err == nil {
		x.dir.deleteFolderAt(deadline.After(x.dir.now.Load(), x.delay), name)
	}
	return err
}

// retireFolder durably renames a folder of a move. It also removes the record that a crash during
// the move may have left in the table.
func (d *Dir) retireFolder(old string, p PartitionDir, suffix string) (name string, err error) {
	if err := d.Err(); err != nil {
		return "", err
	}
	name = asideName(p.Topic, p.Partition, [2]uint64{d.o.Rand(), d.o.Rand()}, suffix)
	if err := d.withReserve(func() error { return d.fs.Rename(d.path(old), d.path(name)) }); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	if err := d.syncNames(); err != nil {
		return "", err
	}
	return name, d.dropRecord(logstate.FolderName(p.Topic, p.Partition))
}

func (d *Dir) deleteFolderAt(at int64, name string) {
	d.deleteLater(trash{at: at, name: name, unlink: func() error { return d.removeFolder(d.path(name)) }})
}

// dropRecord frees the slot that the start has found in the table for a folder that does not exist.
func (d *Dir) dropRecord(folder string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	f, found := d.mu.records[keyOf(folder)]
	if _, exists := d.mu.folders[folder]; exists || !found {
		return nil
	}
	delete(d.mu.records, keyOf(folder))
	return d.table.release(f.slot)
}

// isMoveFolder reports whether a name is that of a Future or of a Departure.
func isMoveFolder(name string) bool {
	return strings.HasSuffix(name, futureFolderSuffix) || strings.HasSuffix(name, movedFolderSuffix)
}

// moveFolderName returns a name in Kafka's pattern: orders-0.<32 hexadecimal digits>-future.
func moveFolderName(folder string, directory wire.UUID, suffix string) string {
	return folder + "." + hex.EncodeToString(directory[:]) + suffix
}

// parseMoveFolder is the inverse of moveFolderName. It reads the topic ID from the folder.
func (d *Dir) parseMoveFolder(name, suffix string) (p PartitionDir, id wire.UUID, ok bool) {
	rest, ok := strings.CutSuffix(name, suffix)
	dot := strings.LastIndexByte(rest, '.')
	digits, err := hex.DecodeString(rest[dot+1:])
	if !ok || dot < 0 || err != nil || len(digits) != len(id) {
		return p, id, false
	}
	p.Topic, p.Partition, ok = logstate.ParseFolderName(rest[:dot])
	p.ID = d.folderID(name)
	return p, wire.UUID(digits), ok
}

// Of reports whether the folder belongs to a partition. A folder without a topic ID belongs to each
// topic with its name.
func (p PartitionDir) Of(topic string, id wire.UUID, partition int32) bool {
	return p.Topic == topic && p.Partition == partition && (p.ID == id || p.ID.IsZero() || id.IsZero())
}

// FinishMoves completes the moves that were committed before a crash. It returns the folders of the
// other moves, and the old folders of moved logs. It is called once, before the first call of Log.
// A directory goes offline if it cannot do its part. FinishMoves blocks.
func (ds Dirs) FinishMoves() (futures []*Future, departures []*Departure) {
	for _, d := range ds {
		for _, name := range d.moveFolders {
			if p, _, ok := d.parseMoveFolder(name, futureFolderSuffix); ok {
				futures = append(futures, &Future{p, d, name})
			} else if p, to, ok := d.parseMoveFolder(name, movedFolderSuffix); ok {
				departures = append(departures, &Departure{PartitionDir: p, To: to, dir: d, name: name})
			}
		}
	}
	if len(futures)+len(departures) == 0 {
		return nil, nil
	}
	for _, d := range ds {
		// A killed process may have renamed a folder a moment ago. An error takes the directory
		// offline.
		_ = d.syncNames()
	}
	for _, x := range departures {
		folder := logstate.FolderName(x.Topic, x.Partition)
		name := moveFolderName(folder, x.dir.ID(), futureFolderSuffix)
		i := slices.IndexFunc(futures, func(f *Future) bool { return f.dir.ID() == x.To && f.name == name && f.Of(x.Topic, x.ID, x.Partition) })
		if i < 0 {
			continue
		}
		f := futures[i]
		if slices.ContainsFunc(ds, func(d *Dir) bool { return d.holds(folder, f.ID) }) {
			continue // the future folder belongs to a later move
		}
		futures = slices.Delete(futures, i, i+1)
		err := x.dir.Err() // without the sync above, a power cut could bring the old folder back
		if err == nil {
			err = f.dir.fs.Rename(f.path(""), f.dir.path(folder))
		}
		if err == nil {
			err = f.dir.syncNames()
		}
		if err != nil {
			_ = f.dir.fail(err) // the log is offline, and does not begin again empty
			continue
		}
		f.dir.mu.Lock()
		f.dir.mu.folders[folder] = true
		f.dir.mu.Unlock()
		f.dir.o.Log.Info("finished the move of a partition", "topic", x.Topic, "partition", x.Partition, "from", x.dir.o.Path, "to", f.dir.o.Path)
	}
	return futures, departures
}
