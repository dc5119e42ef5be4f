package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
)

// The journal makes appends to many logs durable with one write and one flush.
//
// A batch of a topic with the durability fsync is written to its segment, and is then only in the
// page cache. Commit reads the new batches of several logs back and writes them as one group to a
// journal file. From then on they are durable, and FlushedTo of each log covers them. The segments
// are synced later, in the background (settle), and syncedTo follows. A journal file is reused once
// all its logs are synced, and then the table of logs.
//
// Commit never waits for room in the journal. If there is none, or if a log has many new bytes, the
// caller syncs the files of the log.
//
// After a crash, each log takes its batches from the journal while it verifies its segments (see
// journal_replay.go).
//
// A recovery must not restore batches that were truncated or deleted. So every change of a log
// other than an append first syncs its files, and then writes a void entry. This entry cancels all
// earlier entries of the log (leaveJournal). It is written for a truncation, for ResetTo and Renew,
// for the deletion of a topic, and when the folder of a damaged log is renamed. Retention needs no
// void entry, because a recovery ignores batches below the first segment. Compaction needs none:
// before it changes a part of a log, the table of logs durably has a syncedTo above that part, and
// a recovery ignores entries below it.
//
// Groups are ordered by their sequence numbers. Files are reused in the order in which they were
// written, so a void entry outlives the entries in earlier files. A torn write could still destroy a
// void entry and leave the entries before it in the same file. So a file is overwritten only when
// the disk says that all its groups are settled (see restate). The layout of a group is drawn in
// journal_format.go.
type journal struct {
	d *Dir
	// writing is held while a group is written, from the reading of its batches up to the move of
	// the marks. Log.mu may be locked meanwhile, but none of the other locks of a Log.
	writing sync.Mutex
	making  sync.Mutex // held while a job makes a file; locked before writing

	// The following fields are guarded by writing.

	current  *journalFile
	full     []*journalFile // in the order in which they were written; their logs are not synced yet
	free     []*journalFile // in the order in which they became free
	files    int
	number   uint64 // number in the name of the next file
	sequence uint64 // sequence of the next group
	missed   bool   // there were commits before the first file; Tick makes it
	settling bool   // jobs sync the logs of full files
	marked   bool   // meta.properties says that there may be a journal
	buf      []byte
	taken    []taken
	// stated is the value of settled in the newest group on the disk. A recovery looks at all groups
	// from there on.
	stated uint64
	// owed holds removed logs, by folder name, whose void entry found no room on a full disk. The
	// entry is written before the folder is created again. A crash before that may bring back the old
	// log, as a crash before its removal would.
	owed map[string]*Log

	settled atomic.Uint64 // the logs of all groups below this sequence are synced
	wanted  atomic.Bool   // a job will make a file
	failed  atomic.Int64  // time in ms of the last failed attempt to make a file
	old     replay        // what a crash has left

	groups, bytes, voids, synced atomic.Uint64 // see JournalStats
}

// journalFile is an open file of the journal.
type journalFile struct {
	file  vfs.File
	size  int64
	end   int64  // position of the next group
	first uint64 // sequence of the first group; 0: none
	since int64  // time in ms of the first group, as Tick knows it
	logs  []*Log // logs with entries in this file
	last  uint64 // sequence of the last group, also of an earlier round; 0: none
	head  []byte // the first block of the file
}

// taken is a log in the current group.
type taken struct {
	l   *Log
	o   *opened
	end position
	at  int // index in the arguments of Commit
}

// position is the end of a batch: its offset, and its place in a segment. Without a segment it is
// unknown.
type position struct {
	offset  int64
	segment *segment.Segment
	at      int64
}

// Sizes in bytes.
const (
	journalBlock = vfs.Block      // groups begin at a multiple of this
	journalEach  = 12 << 10       // most new bytes of a log that a group takes
	journalGroup = 1 << 20        // largest group
	journalFirst = int64(1 << 20) // size of the first two files; each following one is four times as large,
	journalMost  = 8 << 20        // up to this size
	journalFiles = 9              // most files
	// journalEarly is the number of new bytes of a log after which the kernel is asked to write them
	// to the segment. If megabytes are written at once, the flushes of the journal wait for them.
	journalEarly = 128 << 10
	// journalBypass is the number of small commits of a single log that sync its files after a
	// large one. Under such a load the next large commit would soon write their bytes again.
	journalBypass = 4
	// journalStep is the number of logs that one job syncs in the background.
	journalStep = 32
)

const (
	// journalIdle is the time in ms after which the logs of a file are synced, although it is not
	// full. It limits what a start after a crash has to read.
	journalIdle = 10_000
	// journalRetry is the time in ms after which a file is tried again that could not be made.
	journalRetry = 60_000
)

// JournalStats counts the work of the journal since the start.
type JournalStats struct {
	Groups uint64 // written groups, each with one flush
	Bytes  uint64 // bytes of these groups
	Voids  uint64 // groups with a void entry
	Synced uint64 // syncs of logs in the background
}

// JournalStats returns the counters of the journal.
func (d *Dir) JournalStats() JournalStats {
	j := &d.journal
	return JournalStats{j.groups.Load(), j.bytes.Load(), j.voids.Load(), j.synced.Load()}
}

// Commit makes everything durable that was appended to the logs before the call, with one flush for
// many logs. committed[i] tells whether that is true for logs[i]. The caller calls Sync for the
// other logs: they have too many new bytes, or the journal has no room. After an error the
// directory is offline. Commit blocks, and may run at the same time as Append.
func (d *Dir) Commit(logs []*Log, committed []bool) error {
	j := &d.journal
	clear(committed)
	j.writing.Lock()
	defer j.writing.Unlock()
	for next := 0; next < len(logs); next++ {
		if err := d.Err(); err != nil {
			return err
		}
		room := j.room()
		if room == 0 {
			return nil
		}
		j.begin()
		for ; next < len(logs); next++ {
			fits, done := j.take(logs[next], next, min(room, journalGroup), len(logs) == 1)
			if !fits {
				break
			}
			committed[next] = done
		}
		if len(j.taken) == 0 {
			continue // the files of the log that does not fit are synced
		}
		next-- // this log begins the next group
		if err := j.write(); err != nil {
			return err
		}
		for _, t := range j.taken {
			committed[t.at] = t.l.committed(t)
		}
	}
	return nil
}

// Commit makes everything durable that was appended before the call, with the journal if possible.
// Otherwise it is the same as Sync.
func (l *Log) Commit() (flushedTo int64, err error) {
	if l.config.Load().Durable {
		var done [1]bool
		if err := l.dir.Commit([]*Log{l}, done[:]); err != nil || done[0] {
			return l.flushedTo.Load(), err
		}
	}
	return l.Sync()
}

// room returns the number of bytes that a group may have, or 0 if no file has room.
func (j *journal) room() int {
	for {
		f := j.current
		if f != nil {
			// The end of each file is kept for void entries.
			if room := f.size - max(f.size/16, journalBlock) - f.end; room >= journalEach+journalBlock {
				if len(j.free) == 0 && f.end > f.size/2 {
					j.want()
				}
				return int(room)
			}
		}
		if j.next() {
			continue
		}
		if j.files == 0 {
			j.missed = true
			return 0
		}
		j.retire()
		j.want()
		j.startSettling()
		return 0
	}
}

// next continues in the file that has been free for the longest time. It returns false if there is
// none.
func (j *journal) next() bool {
	if len(j.free) == 0 {
		return false
	}
	j.retire()
	j.current = j.free[0]
	j.free = slices.Delete(j.free, 0, 1)
	if j.settlingIsDue() {
		j.startSettling()
	}
	return true
}

// settlingIsDue reports whether the logs of the full files should be synced now. Waiting saves syncs
// if there are many logs, but needs more files, which a start after a crash has to read.
func (j *journal) settlingIsDue() bool {
	var full, free int64
	logs := 0
	for _, f := range j.full {
		full, logs = full+f.size, max(logs, len(f.logs))
	}
	for _, f := range j.free {
		free += f.size
	}
	// The free files take the groups that come during the syncs.
	last := (j.files >= journalFiles || j.failed.Load() != 0) && 2*free < full
	return last || full >= max(journalMost, int64(logs)*journalEarly)
}

// retire ends the use of the current file until its logs are synced.
func (j *journal) retire() {
	if j.current != nil {
		j.full = append(j.full, j.current)
		j.current = nil
	}
}

// begin starts an empty group.
func (j *journal) begin() {
	j.buf = extend(j.buf[:0], groupHeader)
	for i := range j.taken {
		j.taken[i] = taken{}
	}
	j.taken = j.taken[:0]
}

// take adds the new batches of a log to the group. fits is false if the group would get larger than
// most bytes. done means that the log has nothing new. alone means that the commit has one log.
func (j *journal) take(l *Log, at, most int, alone bool) (fits, done bool) {
	l.mu.Lock()
	o, end := l.mu.o, l.logEnd.Load()
	if l.flushedTo.Load() >= end {
		l.mu.Unlock()
		return true, true
	}
	if o == nil || o.journaled.segment == nil || l.offline() != nil {
		l.mu.Unlock()
		return true, false
	}
	from, synced, segments := o.journaled, l.syncedTo.Load(), o.segments
	to := position{end, o.active(), o.active().Size()}
	l.mu.Unlock()

	first := len(segments) - 1
	for first >= 0 && segments[first] != from.segment {
		first--
	}
	if first < 0 {
		return true, false
	}
	bytes := -from.at
	for _, s := range segments[first:] {
		bytes += s.Size()
	}
	if bytes > journalEach {
		l.bypass = journalBypass
		return true, false
	}
	if alone && l.bypass > 0 {
		l.bypass--
		return true, false
	}
	start := len(j.buf)
	if start+int(bytes)+(len(segments)-first)*(entryHeader+len(l.topic)) > most {
		return false, false
	}
	for _, s := range segments[first:] {
		size, next := s.Size(), s.NextOffset()
		if s == to.segment {
			size, next = to.at, to.offset
		}
		if size > from.at {
			e := entry{kind: entryRecords, topic: l.topic, id: l.id, partition: l.partition, base: s.Base(), synced: synced, from: from.offset, to: next}
			begin := len(j.buf)
			j.buf = e.append(j.buf, int(size-from.at))
			if err := s.ReadRaw(j.buf[len(j.buf)-int(size-from.at):], from.at); err != nil {
				if !errors.Is(err, segment.ErrCold) {
					_ = l.fail(err) // the sync of the files returns it
				}
				j.buf = j.buf[:start]
				return true, false
			}
			if begin == start {
				j.taken = append(j.taken, taken{l, o, to, at})
			}
		}
		from.offset, from.at = next, 0
	}
	return true, false
}

// committed moves the mark of a log after its group is durable. It returns false if the log needs a
// sync of its files, too.
func (l *Log) committed(t taken) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.o == t.o && t.o.journaled.segment != nil && t.end.offset >= l.flushedTo.Load() {
		l.flushedTo.Store(t.end.offset)
		t.o.journaled = t.end
		if t.o.written.segment != t.end.segment {
			t.o.written = position{segment: t.end.segment}
		}
		if t.end.at-t.o.written.at >= journalEarly {
			t.o.written = t.end
			l.dir.rest(t.end.segment.StartWriteback)
		}
	}
	return l.flushedTo.Load() >= t.end.offset
}

// endLocked returns the end of the log if all of it is durable. The next group begins there.
func (o *opened) endLocked(l *Log) position {
	if l.flushedTo.Load() != l.logEnd.Load() {
		return position{}
	}
	return position{l.logEnd.Load(), o.active(), o.active().Size()}
}

// write writes the group to the current file and flushes it.
func (j *journal) write() error {
	f := j.current
	if f.end == 0 && f.last != 0 && j.stated <= f.last {
		if err := j.restate(f); err != nil {
			return err
		}
	}
	settled := j.settled.Load()
	j.buf = endGroup(j.buf, j.sequence, settled, j.d.meta.directoryID)
	if f.end == 0 {
		copy(f.head, j.buf)
	}
	if err := j.put(f, j.buf, settled); err != nil {
		return err
	}
	for _, t := range j.taken {
		if t.l.lastGroup.Load() < f.first {
			f.logs = append(f.logs, t.l)
		}
		t.l.lastGroup.Store(f.last)
	}
	j.groups.Add(1)
	j.bytes.Add(uint64(len(j.buf)))
	return nil
}

// restate begins a reused file with an empty group, which says that the old groups are settled. The
// write changes only the first sector. So a power cut leaves either all old groups or none.
func (j *journal) restate(f *journalFile) error {
	settled := j.settled.Load()
	sealGroup(f.head[:groupHeader], j.sequence, settled, j.d.meta.directoryID)
	return j.put(f, f.head, settled)
}

// put durably appends a complete group to a file. A failed flush is final, because the kernel may
// have dropped the group.
func (j *journal) put(f *journalFile, group []byte, settled uint64) error {
	j.d.syncs.begun.Add(1)
	_, err := f.file.WriteAt(group, f.end) // the file is open with vfs.Dsync
	j.d.syncs.ended.Add(1)
	if err != nil {
		return j.d.fail(fmt.Errorf("journal: %w", err))
	}
	if f.first == 0 {
		f.first, f.since = j.sequence, j.d.now.Load()
	}
	f.end += int64(len(group))
	f.last, j.stated = j.sequence, settled
	j.sequence++
	return nil
}

// leaveJournal makes the journal forget a log, before its records are removed or replaced. The
// records in the journal are made durable in the files of the log first. No append may run at the
// same time. The caller holds work, and flushing unless the files are closed.
func (l *Log) leaveJournal() error {
	l.mu.Lock()
	if o := l.mu.o; o != nil {
		o.journaled = position{} // no later group takes records that are about to be removed
	}
	l.mu.Unlock()
	j := &l.dir.journal
	j.writing.Lock()
	known := j.knows(l)
	j.writing.Unlock()
	if !known {
		return nil
	}
	if err := l.flush(); err != nil {
		return err
	}
	return j.void(l)
}

// knows reports whether the journal may have a valid entry of a log that a recovery would use. The
// files that a crash has left may have entries of any log. The caller holds writing.
func (j *journal) knows(l *Log) bool {
	return len(j.old.files) > 0 || l.lastGroup.Load() >= max(j.stated, 1)
}

// void writes a void entry, unless the journal has no valid entry of the log.
func (j *journal) void(l *Log) error {
	j.writing.Lock()
	defer j.writing.Unlock()
	return j.voidLocked(l)
}

// forget is void for a log whose folder is about to be removed. It needs no free space.
func (j *journal) forget(l *Log) error {
	j.writing.Lock()
	defer j.writing.Unlock()
	err := ErrDiskFull // after one failure, the next logs do not try to make a file
	if len(j.owed) == 0 || !j.d.space.refused.Load() && !j.d.space.low.Load() {
		err = j.voidLocked(l)
	}
	if !isFull(err) {
		return err
	}
	if j.knows(l) {
		j.owe(l)
	}
	return nil
}

// owe notes that the void entry of a log is still to be written. The caller holds writing.
func (j *journal) owe(l *Log) {
	if j.owed == nil {
		j.owed = map[string]*Log{}
	}
	j.owed[l.folder] = l
}

// voidOwed writes the void entry for an earlier log in a folder, if that is still to be done.
func (j *journal) voidOwed(folder string) error {
	j.writing.Lock()
	defer j.writing.Unlock()
	return j.voidOwedLocked(folder)
}

func (j *journal) voidOwedLocked(folder string) error {
	if l := j.owed[folder]; l != nil {
		if err := j.voidLocked(l); err != nil {
			return err
		}
		delete(j.owed, folder)
	}
	return nil
}

func (j *journal) voidLocked(l *Log) error {
	if !j.knows(l) {
		return nil
	}
	if err := j.d.Err(); err != nil {
		return err
	}
	if f := j.current; f == nil || f.size-f.end < journalBlock {
		if len(j.free) == 0 {
			f, err := j.make()
			if err != nil {
				return err
			}
			j.free = append(j.free, f)
		}
		j.next()
	}
	j.begin()
	e := entry{kind: entryVoid, topic: l.topic, id: l.id, partition: l.partition}
	j.buf = e.append(j.buf, 0)
	j.taken = append(j.taken, taken{l: l})
	if err := j.write(); err != nil {
		return err
	}
	l.lastGroup.Store(0)
	j.voids.Add(1)
	return nil
}

// want requests a job that makes another file, if there may be one more.
func (j *journal) want() {
	if j.files >= journalFiles || j.d.closed.Load() || j.failed.Load() != 0 || j.wanted.Swap(true) {
		return
	}
	j.d.o.Go(func() {
		defer j.wanted.Store(false)
		j.making.Lock()
		defer j.making.Unlock()
		if j.d.closed.Load() {
			return
		}
		j.writing.Lock()
		err := j.mark()
		size, number := j.claim()
		j.writing.Unlock()
		var f *journalFile
		if err == nil {
			f, err = j.create(size, number, false)
		}
		j.writing.Lock()
		defer j.writing.Unlock()
		if err != nil {
			j.files--
			j.unable(err)
			return
		}
		j.free = append(j.free, f)
	})
}

// make makes a file for a void entry, which must be written even if little space is left. The
// caller holds writing.
func (j *journal) make() (f *journalFile, err error) {
	size, number := j.claim()
	if err = j.mark(); err == nil {
		f, err = j.create(size, number, true)
	}
	if err != nil {
		j.files--
		if errors.Is(err, vfs.ErrNoSpace) {
			return nil, j.d.noRoom()
		}
		return nil, j.d.fail(fmt.Errorf("journal: %w", err))
	}
	return f, nil
}

// unable notes that a file could not be made. Until the next attempt, the files of the logs are
// synced instead.
func (j *journal) unable(err error) {
	j.failed.Store(max(1, j.d.now.Load()))
	switch {
	case errors.Is(err, errNoBudget):
	case !errors.Is(err, vfs.ErrNoSpace) && !errors.Is(err, fs.ErrPermission):
		_ = j.d.fail(fmt.Errorf("journal: %w", err)) // the next call returns it
	default:
		j.d.o.Log.Warn("no journal file for now: each partition is synced alone", "path", j.d.o.Path, "err", err)
	}
}

// claim returns the size and the number of the next file.
func (j *journal) claim() (size int64, number uint64) {
	size = j.d.o.JournalBytes
	if size == 0 {
		size = min(journalFirst<<(2*max(0, min(j.files, 8)-1)), journalMost)
	}
	j.files++
	j.number++
	return size, j.number
}

var errNoBudget = errors.New("too little free space")

// create makes a file of zeros. They are written, because the first write to space that is only
// allocated makes the file system write metadata, too. With needed the file may exceed the budget.
func (j *journal) create(size int64, number uint64, needed bool) (_ *journalFile, err error) {
	if !j.d.budget.Reserve(size, needed) {
		return nil, errNoBudget
	}
	name := j.d.path(journalName(number))
	defer func() {
		if err != nil {
			_ = j.d.fs.Remove(name) // the first error is returned
			j.d.budget.Release(size)
		}
	}()
	direct, step := vfs.Direct, 64<<10
	f, err := j.d.fs.OpenFile(name, os.O_RDWR|os.O_CREATE|direct, 0o644)
	if errors.Is(err, vfs.ErrNotSupported) {
		// Each sync writes whole folios, so a file in the page cache must consist of small ones.
		direct, step = 0, journalBlock
		f, err = j.d.fs.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	}
	if err != nil {
		return nil, err
	}
	if err := errors.Join(fill(f, size, vfs.AlignedBuffer(step)), f.Close()); err != nil {
		return nil, err
	}
	if err := j.d.fs.SyncDir(j.d.o.Path); err != nil {
		return nil, err
	}
	if f, err = j.d.fs.OpenFile(name, os.O_RDWR|direct|vfs.Dsync, 0o644); err != nil {
		return nil, err
	}
	return &journalFile{file: f, size: size, head: vfs.AlignedBuffer(journalBlock)}, nil
}

// fill durably writes size zeros to an empty file.
func fill(f vfs.File, size int64, zeros []byte) error {
	if err := f.Allocate(0, size); err != nil && !errors.Is(err, vfs.ErrNotSupported) {
		return err
	}
	for at := int64(0); at < size; at += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros[:min(int64(len(zeros)), size-at)], at); err != nil {
			return err
		}
	}
	return f.Sync()
}

// mark writes the version to meta.properties that other programs refuse. They would not find the
// records that are only in the journal. The caller holds writing.
func (j *journal) mark() error {
	if j.marked {
		return nil
	}
	if err := j.d.writeVersion(versionJournal); err != nil {
		return err
	}
	j.marked = true
	return nil
}

// startSettling requests a job that syncs the logs of the full files. The caller holds writing.
func (j *journal) startSettling() {
	// No file is used again before the files of a crash are gone, because it may have void entries for
	// them.
	if j.settling || len(j.full) == 0 || len(j.old.files) > 0 {
		return
	}
	j.settling = true
	j.d.rest(j.settle)
}

// rest runs a job of low priority.
func (d *Dir) rest(job func()) {
	if d.o.Rest == nil {
		d.o.Go(job)
		return
	}
	d.o.Rest(job)
}

// settle syncs the logs of the full files, and makes the files free. Each log is synced once for
// all of these files. Other jobs of low priority run between the steps.
func (j *journal) settle() {
	j.writing.Lock()
	full := slices.Clone(j.full)
	j.writing.Unlock()
	var logs []*Log
	known := map[*Log]bool{}
	for _, f := range full {
		for _, l := range f.logs {
			if !known[l] {
				known[l] = true
				logs = append(logs, l)
			}
		}
	}
	var step func()
	step = func() {
		n := min(len(logs), journalStep)
		err := j.syncLogs(logs[:n])
		if logs = logs[n:]; err == nil && len(logs) > 0 {
			j.d.rest(step)
			return
		}
		if err == nil {
			err = j.d.table.sync()
		}
		j.reuse(full, err)
	}
	step()
}

// reuse makes files free whose logs are synced. err is the error of the syncs.
func (j *journal) reuse(full []*journalFile, err error) {
	if err != nil && !errors.Is(err, ErrDiskFull) && !errors.Is(err, ErrClosed) {
		_ = j.d.fail(err) // the next commit returns it
	}
	j.writing.Lock()
	defer j.writing.Unlock()
	j.settling = false
	if err != nil || j.d.closed.Load() {
		return // if a small file could not be written, Tick tries again
	}
	for _, f := range full {
		clear(f.logs)
		f.logs, f.end, f.first = f.logs[:0], 0, 0
	}
	j.full = slices.Delete(j.full, 0, len(full))
	j.free = append(j.free, full...)
	j.noteSettled()
}

// noteSettled finds the oldest group that a recovery may need. The caller holds writing.
func (j *journal) noteSettled() {
	switch {
	case j.old.left > 0:
	case len(j.full) > 0:
		j.settled.Store(j.full[0].first)
	case j.current != nil && j.current.first != 0:
		j.settled.Store(j.current.first)
	default:
		j.settled.Store(j.sequence)
	}
}

// syncLogs syncs the files of the logs. The kernel writes them all at the same time, so that each
// sync finds little left to wait for.
func (j *journal) syncLogs(logs []*Log) error {
	for _, l := range logs {
		l.startWriteback()
	}
	for _, l := range logs {
		if j.d.closed.Load() {
			return ErrClosed
		}
		if err := l.settle(); err != nil {
			return err
		}
		j.synced.Add(1)
	}
	return nil
}

// startWriteback asks the kernel to write what was not synced.
func (l *Log) startWriteback() {
	if l.gone() || l.syncedTo.Load() >= l.flushedTo.Load() {
		return
	}
	for _, s := range l.unsynced() {
		s.StartWriteback()
	}
}

// unsynced returns the segments that may have records which were not synced.
func (l *Log) unsynced() []*segment.Segment {
	l.mu.Lock()
	defer l.mu.Unlock()
	if o := l.mu.o; o != nil {
		return append(slices.Clone(o.unflushed), o.active())
	}
	return nil
}

// settle syncs the files of a log, so that nothing of it is only in the journal.
func (l *Log) settle() error {
	if l.gone() || l.syncedTo.Load() >= l.flushedTo.Load() && l.names() {
		return nil
	}
	if _, err := l.Sync(); err != nil && l.dir.Err() == nil && l.offline() != nil {
		l.syncOffline()
		return nil
	} else if err != nil {
		return err
	}
	if l.syncedTo.Load() < l.flushedTo.Load() {
		// The files were closed after an error, such as a full disk. A recovery syncs them.
		l.work.Lock()
		err := l.open(false)
		l.work.Unlock()
		if err == nil {
			_, err = l.Sync()
		}
		if err != nil && l.dir.Err() == nil && l.offline() != nil || errors.Is(err, ErrClosed) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return l.NoteSync()
}

// syncOffline syncs the segments of a log that is offline alone, so that the next start finds what
// was appended before. If they cannot be reached, nothing more can be done for them.
func (l *Log) syncOffline() {
	l.flushing.Lock()
	defer l.flushing.Unlock()
	for _, s := range l.unsynced() {
		if _, err := s.Flush(); err != nil {
			l.dir.o.Log.Error("the last records of an offline log may be lost", "topic", l.topic, "partition", l.partition, "err", err)
			return
		}
	}
}

// names reports whether the names of all files of the log are durable.
func (l *Log) names() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	o := l.mu.o
	return o == nil || o.names == o.namesSynced && !o.rootDirty && len(o.unflushed) == 0
}

// tick syncs the logs of a file that is in use for long, and repeats work that has failed.
func (j *journal) tick(now int64) {
	if at := j.failed.Load(); at != 0 && now-at >= journalRetry {
		j.failed.Store(0)
	}
	j.writing.Lock()
	defer j.writing.Unlock()
	if f := j.current; f != nil && f.first != 0 && now-f.since >= journalIdle {
		j.retire()
	}
	if len(j.full) > 0 && now-j.full[0].since >= journalIdle {
		j.startSettling()
	}
	if len(j.owed) > 0 && !j.d.space.low.Load() {
		for _, folder := range slices.Sorted(maps.Keys(j.owed))[:min(len(j.owed), journalStep)] {
			if j.voidOwedLocked(folder) != nil {
				break // the disk is full, or Tick returns the error
			}
		}
	}
	// The first file is made here, so that it does not slow down the start, and a process that ends
	// soon needs none.
	if j.missed && j.files == 0 {
		j.want()
	}
}

// end removes the journal after all logs were synced, so that Kafka and earlier versions can use
// the directory.
func (j *journal) end() error {
	j.close()
	j.writing.Lock()
	defer j.writing.Unlock()
	if j.old.left > 0 || !j.marked {
		return nil // a log that cannot be reached needs the old files
	}
	if err := j.removeFiles(); err != nil {
		return err
	}
	j.marked = false
	err := j.d.withReserve(func() error { return j.d.writeVersion(versionKafka) })
	if isFull(err) {
		j.d.o.Log.Warn("the disk has no room for a new "+metaName+": Kafka refuses the directory until the next clean stop", "path", j.d.o.Path)
		return nil
	}
	return err
}

// close closes the files and leaves their contents.
func (j *journal) close() {
	j.making.Lock() // a job that comes later finds the directory closed
	defer j.making.Unlock()
	j.writing.Lock()
	defer j.writing.Unlock()
	for _, f := range slices.Concat(j.full, j.free, []*journalFile{j.current}) {
		if f != nil {
			_ = f.file.Close() // all writes were synced
			j.d.budget.Release(f.size)
		}
	}
	j.full, j.free, j.current = nil, nil, nil
}
