package engine

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/storage/journal"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/storage/logtable"
	"github.com/millrace/millrace/wire/record"
)

// After a crash, the start reads the journal once and notes for each log where its batches are.
// Each log takes them when it is recovered (see segment.RecoverOptions.Redo). It writes them again
// even if its files seem to have them: after a failed sync, the page cache may show records that
// never got to the disk. The old journal files stay until all these logs are recovered and synced,
// so another crash changes nothing.

// redo holds the places of the batches of one log.
type redo struct {
	journal.Redo
	// lacksDir means that the name of the partition directory did not get to the disk, and that the
	// disk has had no room for it since.
	lacksDir bool
	// from is the log directory of the journal if the partition directory was moved out of it.
	from *Dir
}

// startJournal reads what a crash has left of the journal. The table was read before.
func (d *Dir) startJournal(entries []fs.DirEntry) error {
	ls, err := d.listJournal(entries)
	if err != nil {
		return err
	}
	d.journal = d.newJournal()
	d.readLossMark(entries)
	if len(ls.Missing) > 0 {
		if err := d.markJournalDamaged(); err != nil {
			return err
		}
		d.o.Log.Error("files of the journal are missing or truncated: the last records that were acknowledged may be lost",
			"path", d.o.Path, "files", ls.Missing)
	}
	old, err := d.journalFiles.Read(ls.Files)
	if err != nil {
		return err
	}
	if old.Damaged {
		if err := d.markJournalDamaged(); err != nil {
			return err
		}
		d.o.Log.Error("the journal is damaged: the last records that were acknowledged may be lost", "path", d.o.Path)
	}
	d.mu.redo = map[string]*redo{}
	for _, dirName := range slices.Sorted(maps.Keys(old.Logs)) { // in a fixed order, so that a seed can be replayed
		// After an error the files must stay for the next start.
		if x := (&redo{Redo: *old.Logs[dirName]}); d.needsRedo(dirName, x) || d.Err() != nil {
			d.mu.redo[dirName] = x
		} else {
			delete(old.Logs, dirName)
		}
	}
	return d.journal.Start(ls, old)
}

// needsRedo reports whether a log lacks some of its batches in the journal, as far as the table
// tells. It creates a partition directory whose name did not get to the disk.
func (d *Dir) needsRedo(dirName string, x *redo) bool {
	f, known := d.mu.records[logtable.KeyOf(dirName)]
	known = known && (f.ID == x.ID || f.ID.IsZero() || x.ID.IsZero())
	durable := max(0, d.mu.kafka.recoveryPoints[dirName])
	if known {
		durable = f.Durable
	}
	x.Spans = slices.DeleteFunc(x.Spans, func(s journal.Span) bool { return s.To <= durable })
	if len(x.Spans) == 0 {
		return false
	}
	if _, found := d.mu.partitionDirs[dirName]; found {
		return true
	}
	if d.isInSibling(dirName, x.ID) {
		x.from = d // see Dirs.ReplayMoved
		return true
	}
	if durable > 0 || hadFile(x.Spans[0]) {
		d.o.Log.Warn("the directory of a partition was removed; its last records in the journal are not used", "topic", x.Topic, "partition", x.Partition)
		if err := d.keepEndOfRemoved(dirName, x); err != nil {
			_ = d.fail(err) // each call on a log returns the error
		}
		d.journal.Owe(&Log{files: partitionFiles{topic: x.Topic, dirName: dirName, id: x.ID, partition: x.Partition}})
		return false
	}
	x.lacksDir = true
	if err := unlessFull(d.restorePartitionDir(x)); err != nil {
		_ = d.fail(err) // each call on a log returns the error
		return false
	}
	d.mu.partitionDirs[dirName] = true
	return true
}

// restorePartitionDir creates the directory of a log that is only in the journal. x may be nil.
func (d *Dir) restorePartitionDir(x *redo) error {
	if x == nil || !x.lacksDir {
		return nil
	}
	dirName := logstate.DirName(x.Topic, x.Partition)
	if err := d.fs.MkdirAll(d.path(dirName), 0o755); err != nil {
		return err
	}
	if !x.ID.IsZero() {
		if err := replaceFile(d.fs, d.path(dirName, partitionName), AppendPartitionMetadata(nil, x.ID), false); err != nil {
			return err
		}
	}
	x.lacksDir = false
	return nil
}

// takeRedoLocked gives a new Log its batches of the journal. The caller holds dir.mu.
func (l *Log) takeRedoLocked() {
	x := l.files.dir.mu.redo[l.files.dirName]
	if x == nil {
		return
	}
	l.redo = x
	l.lastWrite.Store(x.Last)
	if x.ID != l.files.id && !x.ID.IsZero() && !l.files.id.IsZero() {
		x.Spans = nil // a topic that was deleted
		return
	}
	synced := int64(0)
	for _, s := range x.Spans {
		synced = max(synced, s.Synced)
	}
	if synced > l.offsets.syncedTo.Load() {
		l.offsets.setDurable(synced)
		l.offsets.logEnd.Store(max(l.offsets.logEnd.Load(), synced))
		l.slot.record.Durable, l.slot.record.Written = max(l.slot.record.Durable, synced), max(l.slot.record.Written, synced)
	}
}

// redone tells that the log does not need the old journal files any more. The caller holds work.
func (l *Log) redone() error {
	if l.redo == nil {
		return nil
	}
	x := l.redo
	l.redo = nil
	if x.from != nil {
		return x.from.releaseMoved(l, x)
	}
	return l.files.dir.releaseRedo(l.files.dirName, x)
}

// releaseRedo removes the old journal files if no other log needs them.
func (d *Dir) releaseRedo(dirName string, x *redo) error {
	d.mu.Lock()
	if d.mu.redo[dirName] == x {
		delete(d.mu.redo, dirName)
	}
	d.mu.Unlock()
	return d.journal.Release()
}

// end returns the offset behind the last batch, or 0 if there is none. x may be nil.
func (x *redo) end() int64 {
	if x == nil || len(x.Spans) == 0 {
		return 0
	}
	return x.Spans[len(x.Spans)-1].To
}

// hadFile reports whether the segment of a span had synced records. Its absence is damage then.
func hadFile(s journal.Span) bool { return s.Synced > s.Base }

// mayHaveAdded reports whether a segment may come from addSegments. x may be nil.
func (x *redo) mayHaveAdded(base int64) bool {
	return x != nil && slices.ContainsFunc(x.Spans, func(s journal.Span) bool { return s.Base == base && !hadFile(s) })
}

// addSegments adds the segments of the journal whose files did not get to the disk. x may be nil.
func (x *redo) addSegments(pf *partitionFiles, ls *listing) error {
	if x == nil {
		return nil
	}
	for _, s := range x.Spans {
		if n := len(ls.bases); (n > 0 && s.Base <= ls.bases[n-1]) || hadFile(s) {
			continue
		}
		f, err := pf.dir.fs.OpenFile(pf.path(offsetName(s.Base, logSuffix)), os.O_RDWR|os.O_CREATE, 0o644)
		if err != nil {
			return err
		}
		if err := f.Close(); err != nil {
			return err
		}
		ls.bases = append(ls.bases, s.Base)
	}
	return nil
}

// segmentRedo implements segment.Redo for a segment that ends at most at bound.
type segmentRedo struct {
	reader *journal.Reader
	bound  int64
}

func (r segmentRedo) After(offset int64) (record.Batch, error) {
	return r.reader.Batch(offset, r.bound)
}

// keep writes the batches of the journal to a file beside a damaged log, which cannot take
// them. So the journal can be used again, and a repair of the log finds them. x may be nil.
func (x *redo) keep(pf *partitionFiles) error {
	if x == nil || len(x.Spans) == 0 {
		return nil
	}
	path := pf.path(offsetName(x.Spans[0].From, ".journal.torn"))
	f, err := pf.dir.fs.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	r, at := journal.Reader{Dir: x.journalDir(pf)}, int64(0)
	for _, s := range x.Spans {
		var batches []byte
		if batches, err = r.Read(s); err != nil {
			break
		}
		if _, err = f.WriteAt(batches, at); err != nil {
			break
		}
		at += int64(s.Size)
	}
	r.Close()
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := pf.syncDir(); err != nil {
		return err
	}
	pf.logWarn("the last records of a damaged log are kept in a file", "path", path)
	return nil
}

// finishReplay recovers the logs that need the old journal files and that nobody has used, so that
// a clean stop can remove the journal.
func (d *Dir) finishReplay() {
	d.mu.Lock()
	left := slices.Collect(maps.Values(d.mu.redo))
	d.mu.Unlock()
	slices.SortFunc(left, func(a, b *redo) int {
		return strings.Compare(logstate.DirName(a.Topic, a.Partition), logstate.DirName(b.Topic, b.Partition))
	})
	for _, x := range left {
		d.mu.Lock()
		l := d.mu.logs[logstate.DirName(x.Topic, x.Partition)]
		d.mu.Unlock()
		if l == nil {
			l = d.Log(x.Topic, x.ID, x.Partition, Config{Durable: true})
		}
		l.work.Lock()
		err := l.open(false)
		l.work.Unlock()
		if err != nil {
			d.o.Log.Warn("the journal stays: a partition needs it and could not be opened", "topic", x.Topic, "partition", x.Partition, "err", err)
		}
	}
}
