package engine

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// After a crash, the start reads the journal once and notes for each log where its batches are.
// Each log takes them when it is recovered (see segment.RecoverOptions.Redo). It writes them again
// even if its files seem to have them: after a failed sync, the page cache may show records that
// never got to the disk. The old journal files stay until all these logs are recovered and synced,
// so another crash changes nothing.

// replay is the part of the journal that a crash has left.
type replay struct {
	files   []string         // names, in the order of their writes
	markers []string         // names of the markers that the start has found
	logs    map[string]*redo // work by directory name; a Log takes its value when it is created. Guarded by Dir.mu
	left    int              // number of logs that were not recovered yet; guarded by journal.writing
}

// redo holds the places of the batches of one log.
type redo struct {
	id     wire.UUID
	topic  string
	number int32
	last   uint64 // sequence of the last write
	spans  []span
	// lacksDir means that the name of the partition directory did not get to the disk, and that the
	// disk has had no room for it since.
	lacksDir bool
	// from is the log directory of the journal if the partition directory was moved out of it.
	from *Dir
}

// span is the place of an entry's batches.
type span struct {
	file         string
	at           int64
	size         int
	base, synced int64
	from, to     int64
}

// journalRun is what a file of the journal holds.
type journalRun struct {
	name        string
	first, last uint64 // sequences; 0: no write
	behind      uint64 // see writeScanner.each
	settled     uint64 // the largest value in its writes
	entries     []foundEntry
}

// foundEntry is an entry without its batches, whose place is at.
type foundEntry struct {
	entry
	sequence uint64
	at       int64
	size     int
}

// readJournalFile reads a file of the journal. A damaged entry ends it, as a damaged write does.
func readJournalFile(fs vfs.FS, path string, directory wire.UUID) (x journalRun, err error) {
	x.name = filepath.Base(path)
	f, err := fs.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return x, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return x, err
	}
	s := writeScanner{file: f, directory: directory, size: size}
	x.last, x.behind, err = s.each(func(w journalWrite) error {
		if x.first == 0 {
			x.first = w.sequence
		}
		x.settled = max(x.settled, w.settled)
		for rest := w.entries; len(rest) > 0; {
			e := foundEntry{sequence: w.sequence}
			var err error
			if rest, err = e.next(rest); err != nil {
				return err
			}
			e.at, e.size = w.at+writeHeaderSize+int64(len(w.entries)-len(rest)-len(e.batches)), len(e.batches)
			e.batches = nil
			x.entries = append(x.entries, e)
		}
		return nil
	})
	if errors.Is(err, errEntry) {
		x.behind, err = math.MaxUint64, nil
	}
	return x, err
}

// firstSequence returns the sequence in the first header of a journal file, which was not verified.
// 0: there is none.
func firstSequence(fs vfs.FS, path string) (uint64, error) {
	f, err := fs.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	b := make([]byte, writeHeaderSize)
	if _, err := f.ReadAt(b, 0); err != nil && err != io.EOF {
		return 0, err
	}
	if binary.BigEndian.Uint32(b) != journalMagic {
		return 0, nil
	}
	return binary.BigEndian.Uint64(b[16:]), nil
}

// readJournal finds the entries that a recovery needs. damaged means that a write is damaged, and a
// complete one follows.
func (d *Dir) readJournal(names []string) (r replay, last, settled uint64, damaged bool, err error) {
	runs := make([]journalRun, 0, len(names))
	for _, name := range names {
		first, err := firstSequence(d.fs, d.path(name))
		if err != nil {
			return r, 0, 0, false, err
		}
		runs = append(runs, journalRun{name: name, first: first})
	}
	// The newest file comes first, because it tells which writes a recovery needs. Older files that
	// have only others are not read.
	slices.SortStableFunc(runs, func(a, b journalRun) int { return cmp.Compare(b.first, a.first) })
	newer := uint64(math.MaxUint64)
	for i := range runs {
		x := &runs[i]
		if newer <= settled {
			x.first = 0
			continue
		}
		if *x, err = readJournalFile(d.fs, d.path(x.name), d.meta.directoryID); err != nil {
			return r, 0, 0, false, err
		}
		last, settled = max(last, x.last), max(settled, x.settled)
		if x.first != 0 {
			newer = x.first
		}
	}
	slices.Reverse(runs)
	r.logs = map[string]*redo{}
	before := uint64(0)
	for i := range runs {
		x := &runs[i]
		r.files = append(r.files, x.name)
		damaged = damaged || x.behind > last
		if x.first == 0 {
			continue
		}
		missing := before != 0 && x.first != before+1 && x.first/runStep == before/runStep
		damaged = damaged || (missing && x.first > settled)
		before = x.last
		for j := range x.entries {
			if e := &x.entries[j]; e.sequence >= settled {
				r.add(x.name, e)
			}
		}
	}
	return r, last, settled, damaged, nil
}

// add notes an entry.
func (r *replay) add(name string, e *foundEntry) {
	dirName := logstate.DirName(e.topic, e.partition)
	x := r.logs[dirName]
	if x != nil && (e.kind == entryVoid || x.id != e.id) {
		delete(r.logs, dirName)
		x = nil
	}
	if e.kind == entryVoid {
		return
	}
	if x == nil {
		x = &redo{id: e.id, topic: e.topic, number: e.partition}
		r.logs[dirName] = x
	}
	x.last = e.sequence
	x.spans = append(x.spans, span{name, e.at, e.size, e.base, e.synced, e.from, e.to})
}

// startJournal reads what a crash has left of the journal. The table was read before.
func (d *Dir) startJournal(entries []fs.DirEntry) error {
	j := &d.journal
	j.d, j.sequence = d, 1
	j.marked = d.meta.version == versionJournal
	ls, err := d.listJournal(entries)
	if err != nil {
		return err
	}
	j.number = ls.number
	if j.marked {
		// A killed process may have removed files a moment ago (see removeOld).
		if err := d.fs.SyncDir(d.o.Path); err != nil {
			return err
		}
	}
	d.readLossMark(entries)
	if len(ls.missing) > 0 {
		if err := d.markJournalDamaged(); err != nil {
			return err
		}
		d.o.Log.Error("files of the journal are missing or empty: the last records that were acknowledged may be lost", "path", d.o.Path, "files", ls.missing)
	}
	if len(ls.files) == 0 {
		return d.removeMarkers(ls.markers...)
	}
	r, last, settled, damaged, err := d.readJournal(ls.files)
	if err != nil {
		return err
	}
	r.markers = ls.markers
	if damaged {
		if err := d.markJournalDamaged(); err != nil {
			return err
		}
		d.o.Log.Error("the journal is damaged: the last records that were acknowledged may be lost", "path", d.o.Path)
	}
	j.sequence = (last/runStep + 1) * runStep
	j.settledOnDisk = max(settled, 1)
	j.settled.Store(j.settledOnDisk)
	for _, dirName := range slices.Sorted(maps.Keys(r.logs)) { // in a fixed order, so that a seed can be replayed
		if !d.needsRedo(dirName, r.logs[dirName]) {
			delete(r.logs, dirName)
		}
	}
	r.left = len(r.logs)
	j.old = r
	if r.left == 0 {
		return j.removeOld()
	}
	return nil
}

// needsRedo reports whether a log lacks some of its batches in the journal, as far as the table
// tells. It creates a partition directory whose name did not get to the disk.
func (d *Dir) needsRedo(dirName string, x *redo) bool {
	f, known := d.mu.records[keyOf(dirName)]
	known = known && (f.id == x.id || f.id.IsZero() || x.id.IsZero())
	durable := max(0, d.mu.kafka.recoveryPoints[dirName])
	if known {
		durable = f.durable
	}
	x.spans = slices.DeleteFunc(x.spans, func(s span) bool { return s.to <= durable })
	if len(x.spans) == 0 {
		return false
	}
	if _, found := d.mu.partitionDirs[dirName]; found {
		return true
	}
	if d.isInSibling(dirName, x.id) {
		x.from = d // see Dirs.ReplayMoved
		return true
	}
	first := x.spans[0]
	if durable > 0 || first.synced != first.base || first.from != first.base {
		d.o.Log.Warn("the directory of a partition was removed; its last records in the journal are not used", "topic", x.topic, "partition", x.number)
		if err := d.keepEndOfRemoved(dirName, x); err != nil {
			_ = d.fail(err) // each call on a log returns the error
		}
		d.journal.owe(&Log{files: partitionFiles{topic: x.topic, dirName: dirName, id: x.id, partition: x.number}})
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
	dirName := logstate.DirName(x.topic, x.number)
	if err := d.fs.MkdirAll(d.path(dirName), 0o755); err != nil {
		return err
	}
	if !x.id.IsZero() {
		if err := replaceFile(d.fs, d.path(dirName, partitionName), AppendPartitionMetadata(nil, x.id), false); err != nil {
			return err
		}
	}
	x.lacksDir = false
	return nil
}

// takeRedoLocked gives a new Log its batches of the journal. The caller holds dir.mu.
func (l *Log) takeRedoLocked() {
	x := l.files.dir.journal.old.logs[l.files.dirName]
	if x == nil {
		return
	}
	l.redo = x
	l.lastWrite.Store(x.last)
	if x.id != l.files.id && !x.id.IsZero() && !l.files.id.IsZero() {
		x.spans = nil // a topic that was deleted
		return
	}
	synced := int64(0)
	for _, s := range x.spans {
		synced = max(synced, s.synced)
	}
	if synced > l.offsets.syncedTo.Load() {
		l.offsets.setDurable(synced)
		l.offsets.logEnd.Store(max(l.offsets.logEnd.Load(), synced))
		l.slot.record.durable, l.slot.record.written = max(l.slot.record.durable, synced), max(l.slot.record.written, synced)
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
	j := &d.journal
	d.mu.Lock()
	if j.old.logs[dirName] == x {
		delete(j.old.logs, dirName)
	}
	d.mu.Unlock()
	j.lock()
	defer j.writing.Unlock()
	j.old.left--
	if j.old.left > 0 {
		return nil
	}
	if err := d.syncTable(); err != nil {
		return err
	}
	return j.removeOld()
}

// removeOld durably removes the files that a crash has left, the oldest first. If they returned
// after a power cut, logs that were cut since would take old batches from them. The caller holds
// writing, unless the directory is still being opened.
func (j *journal) removeOld() error {
	if err := j.d.removeMarkers(j.old.markers...); err != nil {
		return j.d.fail(err)
	}
	for _, name := range j.old.files {
		if err := j.d.fs.Remove(j.d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := j.d.fs.SyncDir(j.d.o.Path); err != nil {
		return j.d.fail(err)
	}
	j.old.files, j.old.markers = nil, nil
	j.noteSettled()
	return nil
}

// addSegments adds the segments of the journal whose files did not get to the disk. x may be nil.
func (x *redo) addSegments(pf *partitionFiles, ls *listing) error {
	if x == nil {
		return nil
	}
	for _, s := range x.spans {
		n := len(ls.bases)
		if (n > 0 && s.base <= ls.bases[n-1]) || (n == 0 && s.synced > s.base) {
			continue
		}
		f, err := pf.dir.fs.OpenFile(pf.path(offsetName(s.base, logSuffix)), os.O_RDWR|os.O_CREATE, 0o644)
		if err != nil {
			return err
		}
		if err := f.Close(); err != nil {
			return err
		}
		ls.bases = append(ls.bases, s.base)
	}
	return nil
}

// redoReader returns the batches of the journal for one recovery.
type redoReader struct {
	dir   *Dir
	spans []span
	next  int    // index of the next span
	rest  []byte // batches that were read and not returned
	buf   []byte
	at    int64 // the last offset that was asked for
	name  string
	file  vfs.File
}

// segmentRedo implements segment.Redo for a segment that ends at most at bound.
type segmentRedo struct {
	reader *redoReader
	bound  int64
}

func (r segmentRedo) After(offset int64) (record.Batch, error) {
	return r.reader.batch(offset, r.bound)
}

// batch returns the batch that follows offset at, if the journal has it and it begins below bound.
func (r *redoReader) batch(at, bound int64) (record.Batch, error) {
	if at < r.at {
		r.next, r.rest = 0, nil
	}
	if r.next > 0 && r.spans[r.next-1].to <= at {
		r.rest = nil // batches behind the end offset of an entry do not count
	}
	r.at = at
	for {
		for len(r.rest) > 0 {
			b, rest, err := record.Next(r.rest)
			if err != nil {
				r.rest = nil // no batch of this version
				break
			}
			switch {
			case b.NextOffset() <= at:
				r.rest = rest
				continue
			case b.BaseOffset() < at || b.BaseOffset() >= bound:
				return nil, nil
			}
			return b, nil
		}
		spans := r.spans
		for r.next < len(spans) && spans[r.next].to <= at {
			r.next++
		}
		if r.next == len(spans) || spans[r.next].from > at {
			return nil, nil
		}
		if err := r.read(spans[r.next]); err != nil {
			return nil, err
		}
		r.next++
	}
}

func (r *redoReader) read(s span) (err error) {
	if r.name != s.file {
		r.close()
		if r.file, err = r.dir.fs.OpenFile(r.dir.path(s.file), os.O_RDONLY, 0); err != nil {
			return err
		}
		r.name = s.file
	}
	if cap(r.buf) < s.size {
		r.buf = make([]byte, s.size)
	}
	r.rest = r.buf[:s.size]
	_, err = r.file.ReadAt(r.rest, s.at)
	return err
}

func (r *redoReader) close() {
	if r.file != nil {
		_ = r.file.Close() // nothing was written
		r.file = nil
	}
}

// removeFiles removes all files of the journal, the oldest first. So no crash leaves entries
// without the void entry that cancels them. The caller holds writing.
func (j *journal) removeFiles() error {
	entries, err := j.d.fs.ReadDir(j.d.o.Path)
	if err != nil {
		return err
	}
	ls, err := j.d.listJournal(entries)
	if err == nil {
		err = j.d.removeMarkers(ls.markers...)
	}
	if err != nil {
		return err
	}
	var runs []journalRun
	for _, name := range ls.files {
		first, err := firstSequence(j.d.fs, j.d.path(name))
		if err != nil {
			return err
		}
		runs = append(runs, journalRun{name: name, first: first})
	}
	slices.SortStableFunc(runs, func(a, b journalRun) int { return cmp.Compare(a.first, b.first) })
	for _, x := range runs {
		if err := j.d.fs.Remove(j.d.path(x.name)); err != nil {
			return err
		}
	}
	return j.d.fs.SyncDir(j.d.o.Path)
}

// keep writes the batches of the journal to a file beside a damaged log, which cannot take
// them. So the journal can be used again, and a repair of the log finds them. x may be nil.
func (x *redo) keep(pf *partitionFiles) error {
	if x == nil || len(x.spans) == 0 {
		return nil
	}
	path := pf.path(offsetName(x.spans[0].from, ".journal.torn"))
	f, err := pf.dir.fs.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	r, at := redoReader{dir: x.journalDir(pf)}, int64(0)
	for _, s := range x.spans {
		if err = r.read(s); err != nil {
			break
		}
		if _, err = f.WriteAt(r.rest, at); err != nil {
			break
		}
		at += int64(s.size)
	}
	r.close()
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
	left := slices.Collect(maps.Values(d.journal.old.logs))
	d.mu.Unlock()
	slices.SortFunc(left, func(a, b *redo) int {
		return strings.Compare(logstate.DirName(a.topic, a.number), logstate.DirName(b.topic, b.number))
	})
	for _, x := range left {
		d.mu.Lock()
		l := d.mu.logs[logstate.DirName(x.topic, x.number)]
		d.mu.Unlock()
		if l == nil {
			l = d.Log(x.topic, x.id, x.number, Config{Durable: true})
		}
		l.work.Lock()
		err := l.open(false)
		l.work.Unlock()
		if err != nil {
			d.o.Log.Warn("the journal stays: a partition needs it and could not be opened", "topic", x.topic, "partition", x.number, "err", err)
		}
	}
}
