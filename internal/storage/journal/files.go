package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/internal/vfs"
)

// file is an open file of the journal.
type file[L any] struct {
	file    vfs.File
	direct  bool // the file is open with O_DIRECT, on ext4 or XFS
	size    int64
	end     int64  // position of the next write
	written int64  // the space behind this position is only allocated; the turn guards it
	first   uint64 // sequence of the first write; 0: none
	since   int64  // time in ms of the first write, as Tick knows it
	logs    []L    // logs with entries in this file
	entries int    // number of these entries
	last    uint64 // sequence of the last write, also of an earlier round; 0: none
	head    []byte // the first block of the file
}

// room returns the number of bytes that a write may have, or 0 if no file has room. It continues
// in the next file if the current one is partly used and has fewer than need bytes left. The journal
// must have admitted the write.
func (j *Journal[L, E]) room(need int) int {
	for {
		if room := j.roomInCurrent(need); room > 0 {
			j.plan()
			return room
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
		j.startCheckpoint()
		return 0
	}
}

// roomInCurrent is room without a change of the file. The end of each file is kept for void entries.
func (j *Journal[L, E]) roomInCurrent(need int) int {
	f := j.current
	if f == nil {
		return 0
	}
	position := j.position()
	room := f.size - max(f.size/16, vfs.Block) - position
	if room < threshold.Bytes(leastRoom) || (room < int64(need) && position > 0) {
		return 0
	}
	return int(room)
}

// Usage describes the files.
func (j *Journal[L, E]) Usage() Usage {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.usage()
}

// usage describes the files. The caller holds mu.
func (j *Journal[L, E]) usage() Usage {
	u := Usage{Logs: j.busyLogs, DuringCheckpoint: int64(j.bytesDuring)}
	add := func(f *file[L], used int64) {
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

// plan makes room for later writes, by another file or by a checkpoint. The caller holds mu.
func (j *Journal[L, E]) plan() {
	u := j.usage()
	if u.IsHalfFull() {
		j.want()
	}
	if u.CheckpointIsDue(j.wanted.Load()) && !j.stuck {
		j.startCheckpoint()
	}
}

// AwaitRoom is for a log that Commit has left out. If the journal is full and room is being made, it
// returns true, and calls retry once, on any goroutine, when another Commit is worth trying. This
// backpressure keeps a congested disk from getting one fsync for each log. Otherwise the caller
// syncs the log.
func (j *Journal[L, E]) AwaitRoom(retry func()) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.makingRoomLocked() {
		return false
	}
	j.waits.Add(1)
	iosched.NoteBackpressure(j.o.Disk, true)
	j.stalled = append(j.stalled, retry)
	if len(j.free) > 0 {
		j.resume()
	}
	return true
}

// MakingRoom reports whether AwaitRoom would return true.
func (j *Journal[L, E]) MakingRoom() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.makingRoomLocked()
}

func (j *Journal[L, E]) makingRoomLocked() bool {
	if j.current != nil || j.stuck || (len(j.free) == 0 && !j.checkpointing && !j.wanted.Load()) {
		return false
	}
	return true
}

// resume makes the calls of AwaitRoom. Each job that makes room ends with it, also after a failure. The
// caller holds mu.
func (j *Journal[L, E]) resume() {
	stalled := j.stalled
	j.stalled = nil
	if len(stalled) > 0 {
		iosched.NoteBackpressure(j.o.Disk, false)
		j.o.Background(func() {
			for _, retry := range stalled {
				retry()
			}
		})
	}
}

// next continues in the file that has been free for the longest time. It returns false if there is
// none.
func (j *Journal[L, E]) next() bool {
	if len(j.free) == 0 {
		return false
	}
	j.retire()
	j.current = j.free[0]
	j.free = slices.Delete(j.free, 0, 1)
	return true
}

// retire ends the use of the current file until its logs are synced.
func (j *Journal[L, E]) retire() {
	if j.current != nil {
		j.full = append(j.full, j.current)
		j.current = nil
	}
}

// Grow makes another file in the background, if there may be one more.
func (j *Journal[L, E]) Grow() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.want()
}

// want requests a job that makes another file, if there may be one more.
func (j *Journal[L, E]) want() {
	mayGrow := j.usage().MayGrow() && (j.o.FileBytes == 0 || j.files < MostFiles)
	if !mayGrow || j.o.Closed() || j.failed.Load() != 0 || j.wanted.Swap(true) {
		return
	}
	j.o.Background(func() {
		defer func() {
			j.mu.Lock()
			defer j.mu.Unlock()
			j.wanted.Store(false)
			j.resume()
		}()
		j.making.Lock()
		defer j.making.Unlock()
		if j.o.Closed() {
			return
		}
		j.lock()
		err := j.mark()
		size, number := j.claim()
		j.unlock()
		var f *file[L]
		if err == nil {
			f, err = j.create(size, number, false)
		}
		j.mu.Lock()
		defer j.mu.Unlock()
		if err != nil {
			j.files--
			j.unable(err)
			return
		}
		j.size.Add(f.size)
		j.free = append(j.free, f)
	})
}

// make makes a file for a void entry, which must be written even if little space is left. The
// caller holds the turn and mu, which is released meanwhile.
func (j *Journal[L, E]) make() (f *file[L], err error) {
	size, number := j.claim()
	size = min(size, mostWrite) // commits wait meanwhile
	if err = j.mark(); err == nil {
		j.mu.Unlock()
		f, err = j.create(size, number, true)
		j.mu.Lock()
	}
	if err != nil {
		j.files--
		if errors.Is(err, vfs.ErrNoSpace) {
			return nil, j.o.NoRoom()
		}
		return nil, j.o.Fail(fmt.Errorf("journal: %w", err))
	}
	j.size.Add(f.size)
	return f, nil
}

// unable notes that a file could not be made. Until the next attempt, the files of the logs are
// synced instead.
func (j *Journal[L, E]) unable(err error) {
	j.failed.Store(max(1, j.o.Now()))
	switch {
	case errors.Is(err, errNoBudget):
	case !errors.Is(err, vfs.ErrNoSpace) && !errors.Is(err, fs.ErrPermission):
		_ = j.o.Fail(fmt.Errorf("journal: %w", err)) // the next call returns it
	default:
		j.o.Log.Warn("no journal file for now: each partition is synced alone", "path", j.o.Path, "err", err)
	}
}

// claim returns the size and the number of the next file.
func (j *Journal[L, E]) claim() (size int64, number uint64) {
	size = j.o.FileBytes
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
func (j *Journal[L, E]) create(size int64, number uint64, needed bool) (_ *file[L], err error) {
	if !j.o.Reserve(size, needed) {
		return nil, errNoBudget
	}
	name := j.o.path(Name(number))
	var markers []string
	defer func() {
		if err == nil {
			return
		}
		if j.o.removeMarkers(markers...) == nil {
			_ = j.o.FS.Remove(name) // the first error is returned
		}
		j.o.Release(size)
	}()
	direct, step := vfs.Direct, max(threshold.Count(4*iosched.Request), 2*vfs.Block)
	f, err := j.o.FS.OpenFile(name, os.O_RDWR|os.O_CREATE|direct, 0o644)
	if errors.Is(err, vfs.ErrNotSupported) {
		// Each sync writes whole folios, so a file in the page cache must consist of small ones.
		direct, step = 0, vfs.Block
		f, err = j.o.FS.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	}
	if err != nil {
		return nil, err
	}
	written, err := j.fill(f, size, vfs.AlignedBuffer(step))
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	if err := j.o.FS.SyncDir(j.o.Path); err != nil {
		return nil, err
	}
	markers = append(markers, markerName(number))
	if err := j.o.createMarker(number); err != nil {
		return nil, err
	}
	if f, err = j.o.FS.OpenFile(name, os.O_RDWR|direct|vfs.Dsync, 0o644); err != nil {
		return nil, err
	}
	return &file[L]{file: f, direct: direct != 0 && vfs.MixesDirect(f), size: size, written: written, head: vfs.AlignedBuffer(vfs.Block)}, nil
}

// A journal that grows slowly writes slowStep bytes after each pause of slowPause ns. That is 16 MiB/s,
// which commits hardly notice.
const (
	slowStep  = 128 << 10
	slowPause = 8e6
)

// fill durably writes size zeros to an empty file. A congested disk has no bandwidth for them, so the
// rest is then only allocated. Its commits are large anyway, and the metadata adds little to them.
//
// On a fast disk a commit takes far less time than a large write of zeros that it has to flush. Checkpoints
// are cheap there, so beyond its least size the journal grows in small steps, unless producers wait for room.
func (j *Journal[L, E]) fill(f vfs.File, size int64, zeros []byte) (written int64, err error) {
	err = f.Allocate(0, size)
	if err != nil && !errors.Is(err, vfs.ErrNotSupported) {
		return 0, err
	}
	allocated := err == nil
	disk := j.o.Disk
	if size <= mostWrite {
		disk = nil // commits wait for the first files and for those of void entries, so these need no permits
	}
	isLarge, waits := j.size.Load() >= leastJournal, j.waits.Load()
	for written < size {
		state := iosched.StateOf(disk)
		if (state.Congested || j.o.Closed()) && allocated {
			break
		}
		step := min(int64(len(zeros)), size-written)
		if isLarge && state.PacesBackground() && j.waits.Load() == waits {
			step = min(step, slowStep)
			disk.Rest(slowPause)
		}
		permit := disk.Begin(iosched.Growth, step)
		_, err := f.WriteAt(zeros[:permit.Bytes], written)
		permit.End(permit.Bytes)
		if err != nil {
			return 0, err
		}
		written += permit.Bytes
	}
	return written, f.Sync()
}

// mark writes the version to meta.properties that other programs refuse. They would not find the
// records that are only in the journal. The caller holds the turn and mu, which is released meanwhile.
func (j *Journal[L, E]) mark() error {
	if j.marked {
		return nil
	}
	if err := j.withoutMu(j.o.Mark); err != nil {
		return err
	}
	j.marked = true
	return nil
}
