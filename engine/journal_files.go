package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/internal/storage/writepath"
	"github.com/millrace/millrace/internal/vfs"
)

// journalFile is an open file of the journal.
type journalFile struct {
	file    vfs.File
	size    int64
	end     int64  // position of the next write
	first   uint64 // sequence of the first write; 0: none
	since   int64  // time in ms of the first write, as Tick knows it
	logs    []*Log // logs with entries in this file
	entries int    // number of these entries
	last    uint64 // sequence of the last write, also of an earlier round; 0: none
	head    []byte // the first block of the file
}

// room returns the number of bytes that a write may have, or 0 if no file has room. It continues
// in the next file if the current one is partly used and has fewer than need bytes left.
func (j *journal) room(need int) int {
	for {
		f := j.current
		if f != nil {
			// The end of each file is kept for void entries.
			if room := f.size - max(f.size/16, journalBlock) - f.end; room >= threshold.Bytes(journalLeastRoom) && (room >= int64(need) || f.end == 0) {
				j.plan()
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

// usage describes the files. The caller holds writing.
func (j *journal) usage() writepath.Journal {
	u := writepath.Journal{Logs: j.busyLogs, DuringCheckpoint: int64(j.bytesDuring)}
	add := func(f *journalFile, used int64) {
		u.Size += f.size
		u.Used += used
		u.Logs = max(u.Logs, len(f.logs))
		u.Entries += f.entries
	}
	for _, f := range j.full {
		add(f, f.size)
	}
	for _, f := range j.free {
		add(f, 0)
	}
	if f := j.current; f != nil {
		add(f, f.end)
	}
	return u
}

// plan makes room for later writes, by another file or by a checkpoint. The caller holds writing.
func (j *journal) plan() {
	u := j.usage()
	if u.IsHalfFull() {
		j.want()
	}
	if u.CheckpointIsDue(j.wanted.Load()) && !j.stuck {
		j.startSettling()
	}
}

// AwaitRoom is for a log that Commit has left out. If the journal is full and room is being made, it
// returns true, and calls retry once, on any goroutine, when another Commit is worth trying. This
// backpressure keeps a disk that is behind from getting one fsync for each log. Otherwise the caller
// needs Sync. AwaitRoom may wait for a journal write.
func (d *Dir) AwaitRoom(retry func()) bool {
	j := &d.journal
	j.lock()
	defer j.writing.Unlock()
	if j.current != nil || j.stuck || (len(j.free) == 0 && !j.settling && !j.wanted.Load()) {
		return false
	}
	j.stalled = append(j.stalled, retry)
	if len(j.free) > 0 {
		j.resume()
	}
	return true
}

// resume makes the calls of AwaitRoom. Each job that makes room ends with it, also after a failure. The
// caller holds writing.
func (j *journal) resume() {
	stalled := j.stalled
	j.stalled = nil
	if len(stalled) > 0 {
		j.d.o.Background(func() {
			for _, retry := range stalled {
				retry()
			}
		})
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
	return true
}

// retire ends the use of the current file until its logs are synced.
func (j *journal) retire() {
	if j.current != nil {
		j.full = append(j.full, j.current)
		j.current = nil
	}
}

// want requests a job that makes another file, if there may be one more.
func (j *journal) want() {
	mayGrow := j.usage().MayGrow() && (j.d.o.JournalBytes == 0 || j.files < journalFiles)
	if !mayGrow || j.d.closed.Load() || j.failed.Load() != 0 || j.wanted.Swap(true) {
		return
	}
	j.d.o.Background(func() {
		defer func() {
			j.lock()
			defer j.writing.Unlock()
			j.wanted.Store(false)
			j.resume()
		}()
		j.making.Lock()
		defer j.making.Unlock()
		if j.d.closed.Load() {
			return
		}
		j.lock()
		err := j.mark()
		size, number := j.claim()
		j.writing.Unlock()
		var f *journalFile
		if err == nil {
			f, err = j.create(size, number, false)
		}
		j.lock()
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
	size = min(size, journalWriteLimit) // commits wait meanwhile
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
		size = j.usage().NextFile()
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
	var markers []string
	defer func() {
		if err == nil {
			return
		}
		if j.d.removeMarkers(markers...) == nil {
			_ = j.d.fs.Remove(name) // the first error is returned
		}
		j.d.budget.Release(size)
	}()
	direct, step := vfs.Direct, max(threshold.Count(4*iosched.Request), 2*journalBlock)
	f, err := j.d.fs.OpenFile(name, os.O_RDWR|os.O_CREATE|direct, 0o644)
	if errors.Is(err, vfs.ErrNotSupported) {
		// Each sync writes whole folios, so a file in the page cache must consist of small ones.
		direct, step = 0, journalBlock
		f, err = j.d.fs.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	}
	if err != nil {
		return nil, err
	}
	if err := errors.Join(j.fill(f, size, vfs.AlignedBuffer(step)), f.Close()); err != nil {
		return nil, err
	}
	if err := j.d.fs.SyncDir(j.d.o.Path); err != nil {
		return nil, err
	}
	markers = append(markers, markerName(number))
	if err := j.d.createMarker(number); err != nil {
		return nil, err
	}
	if f, err = j.d.fs.OpenFile(name, os.O_RDWR|direct|vfs.Dsync, 0o644); err != nil {
		return nil, err
	}
	return &journalFile{file: f, size: size, head: vfs.AlignedBuffer(journalBlock)}, nil
}

// fill durably writes size zeros to an empty file.
func (j *journal) fill(f vfs.File, size int64, zeros []byte) error {
	if err := f.Allocate(0, size); err != nil && !errors.Is(err, vfs.ErrNotSupported) {
		return err
	}
	disk := j.d.disk
	if size <= journalWriteLimit {
		disk = nil // commits wait for the first files and for those of void entries, so these take no turns
	}
	for at := int64(0); at < size; {
		turn := disk.Begin(iosched.Growth, min(int64(len(zeros)), size-at))
		_, err := f.WriteAt(zeros[:turn.Bytes], at)
		turn.End(turn.Bytes)
		if err != nil {
			return err
		}
		at += turn.Bytes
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
