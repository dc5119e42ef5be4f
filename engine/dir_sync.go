package engine

import (
	"io/fs"
	"runtime"
	"slices"

	"github.com/millrace/millrace/internal/storage/logtable"
	"github.com/millrace/millrace/internal/vfs"
)

// Records that the table of logs marks as durable may be only in the page cache if an operator has
// restored or moved their files. So a start syncs each volume with files of the log directory.
//
// Such a sync also waits for the files of other programs, so a start leaves out a volume that is
// provably unchanged since a clean stop. The proof is the change time of the inodes, which no program
// can set. The stop stores that of the log directory in the table. If the directory still has exactly
// that time, it is no copy and has the same entries. A file with no later time was synced by the stop.
//
// The search for changed files and for links to other volumes would take seconds if it had to read
// the inodes from the disk, as after a reboot. It therefore gives up if it keeps waiting. The start
// then syncs the volumes of the log directory and of the links in it. SyncTail searches the logs
// that a crash has left open, and the other logs are not searched.

// A search may wait mostDiskWaits times if it reads from a local disk. Otherwise mostWaits applies,
// because its waits are for a file server, or the runtime has parked its thread, which is frequent
// on a busy machine. Both limits grow by one for every filesPerWait files.
const (
	mostDiskWaits = 64
	mostWaits     = 400
	filesPerWait  = 256
)

// volumeSync is the state of one search. Its goroutine is locked to a thread.
type volumeSync struct {
	fs        vfs.FS
	stoppedAt int64           // files with no later change time are durable; -1: unknown
	synced    map[uint64]bool // by device
	err       error

	files       int64 // seen so far
	waitsBefore int64 // the waits of the thread before the search, and in its syncs
	readBefore  int64 // the blocks that the thread has read before the search
	gaveUp      bool
}

// noteStopTime stores the change time of the log directory in the table, as the last step of a
// clean stop. It ignores errors, because without that time the next start just syncs the volumes.
func (d *Dir) noteStopTime() {
	h := d.table.Header()
	// An operator may have put back files that a log lacks, and this stop has not synced those.
	mayGetFiles := func(l *Log) bool { return l.Damaged() || len(Losses(l)) > 0 }
	info, err := d.fs.Stat(d.o.Path)
	if err != nil || h.Running || d.Err() != nil || vfs.ChangeTime(info) == 0 || slices.ContainsFunc(d.allLogs(), mayGetFiles) {
		return
	}
	_ = d.fs.SetModTime(d.o.Path, info.ModTime()) // this sets the change time, which then covers all files
	if info, err := d.fs.Stat(d.o.Path); err == nil {
		h.StoppedAt = vfs.ChangeTime(info)
		_ = d.table.WriteHeader(h) // if this write is torn, the other copy of the header still records the clean stop
	}
}

// syncAtStart makes the files durable that the start is going to trust.
func (d *Dir) syncAtStart(entries []fs.DirEntry, h logtable.Header, records map[uint64]logtable.Found) error {
	self, err := d.fs.Stat(d.o.Path)
	if err != nil {
		return err
	}
	d.device = vfs.Device(self)
	if d.how == stopFresh {
		return nil
	}
	if err = d.syncChanged(self, entries, h, records); err == nil {
		return nil
	}
	// A sync reports an earlier write error on the volume once, whichever program has met it. After a
	// crash it is enough to distrust the unsynced records. Restored files would lack durable ones.
	mayContinue := (d.how == stopCrash || h.Lost) && !d.mayBeCopy()
	if d.how == stopCrash {
		d.tailLost = true
		_ = d.table.NoteLost(true) // as in Dir.fail
	}
	if !mayContinue {
		return err
	}
	d.o.Log.Warn("the volume reports a write error, perhaps an earlier one of another program; syncing it again", "path", d.o.Path, "err", err)
	return d.syncChanged(self, entries, h, records)
}

// mayBeCopy reports whether the inode of the table has changed since its last write, as after cp -a.
func (d *Dir) mayBeCopy() bool {
	info, err := d.fs.Stat(d.path(tableName))
	return err != nil || (vfs.ChangeTime(info) != 0 && vfs.ChangeTime(info) != info.ModTime().UnixNano())
}

func (d *Dir) syncChanged(self fs.FileInfo, entries []fs.DirEntry, h logtable.Header, records map[uint64]logtable.Found) error {
	s := volumeSync{fs: d.fs, stoppedAt: -1, synced: map[uint64]bool{}}
	// A time in whole seconds comes from a file system that is too coarse for the proof.
	if d.how == stopClean && h.StoppedAt%1e9 != 0 && h.StoppedAt == vfs.ChangeTime(self) {
		s.stoppedAt = h.StoppedAt
	}
	// Checking a partition directory takes about as long as writing a dirty page, so with more
	// directories than dirty pages it is faster to sync the volume.
	isLarge := len(entries) > syncEach && int64(len(entries)) > vfs.DirtyPages()
	if s.stoppedAt < 0 || isLarge {
		s.synced[d.device] = true
		if err := d.fs.SyncFS(d.o.Path); err != nil || d.device == 0 {
			return err
		}
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	s.waitsBefore, s.readBefore = vfs.ThreadWaits()
	for _, e := range entries {
		if e.Name() == tableName {
			continue // the stop has written it last, and each start syncs it
		}
		mayBeUnsynced := d.how == stopCrash && !d.tailLost && !records[logtable.KeyOf(e.Name())].Clean
		if s.gaveUp {
			if vfs.IsLink(e) {
				s.visit(d.path(e.Name()))
			}
			if mayBeUnsynced {
				d.unsearched = append(d.unsearched, e.Name())
			}
			continue
		}
		info := s.visit(d.path(e.Name()))
		if info == nil || !info.IsDir() {
			continue
		}
		hasNoNewLinks := isLarge && vfs.Device(info) == d.device && vfs.ChangeTime(info) <= h.StoppedAt
		if mayBeUnsynced || !hasNoNewLinks {
			s.visitFiles(d.path(e.Name()), info)
		}
	}
	if s.gaveUp && s.err == nil && !s.synced[d.device] {
		return d.fs.SyncFS(d.o.Path)
	}
	return s.err
}

// SyncTail makes the records durable that a crashed process has left in the page cache. OpenDir has
// done so already, except perhaps for files that are links to other volumes. It blocks, and may wait
// for other files on those volumes.
func (d *Dir) SyncTail() error {
	if d.closed.Load() {
		return ErrClosed
	}
	s := volumeSync{fs: d.fs, stoppedAt: -1, synced: map[uint64]bool{d.device: true}, gaveUp: true}
	for _, name := range d.unsearched {
		if info := s.visit(d.path(name)); info != nil && info.IsDir() {
			s.visitFiles(d.path(name), info)
		}
	}
	if s.err != nil {
		return d.fail(s.err)
	}
	return nil
}

// visitFiles visits those files of a directory whose volume may not be synced yet.
func (s *volumeSync) visitFiles(path string, dir fs.FileInfo) {
	files, _ := s.fs.ReadDir(path) // a directory that cannot be read takes only its log offline
	for _, file := range files {
		if vfs.IsLink(file) || !s.synced[vfs.Device(dir)] {
			s.visit(join(path, file.Name()))
		} else {
			s.files++
		}
	}
}

// visit syncs the volume of a file or directory that may have changed. It follows links, and returns
// nil if the path cannot be reached.
func (s *volumeSync) visit(path string) fs.FileInfo {
	info, err := s.fs.Stat(path)
	s.files++
	waits, read := vfs.ThreadWaits()
	if n := waits - s.waitsBefore - s.files/filesPerWait; n > mostWaits || (n > mostDiskWaits && read > s.readBefore) {
		s.gaveUp, s.stoppedAt = true, -1
	}
	if err != nil || s.err != nil {
		return nil
	}
	if s.synced[vfs.Device(info)] || vfs.ChangeTime(info) <= s.stoppedAt || (!info.IsDir() && !info.Mode().IsRegular()) {
		return info
	}
	if err := s.fs.SyncFS(path); !isUnreachable(err) {
		s.synced[vfs.Device(info)], s.err = true, err
	}
	after, _ := vfs.ThreadWaits()
	s.waitsBefore += after - waits
	return info
}
