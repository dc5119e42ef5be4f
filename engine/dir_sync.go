package engine

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/millrace/millrace/internal/storage/logstate"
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
// The errors of other volumes are only warnings, so that the remaining logs can start. The link of a
// segment may lead to a file server that does not respond, so the start follows it only while it is new.
//
// The search for changed files and for new links would take seconds if it had to read the inodes from
// the disk, as after a reboot. It therefore gives up if it keeps waiting. The start then syncs the
// volumes of the log directory and of the linked partitions, and looks for new links only in the
// directories that the kernel has cached, because somebody has used them lately.

// A search may wait mostDiskWaits times if it reads from a local disk. Otherwise mostWaits applies,
// because its waits are for a file server, or the runtime has parked its thread, which is frequent
// on a busy machine. Both limits grow by one for every filesPerWait files.
const (
	mostDiskWaits = 64
	mostWaits     = 400
	filesPerWait  = 256
)

// fewFiles is the least number of files at which a search may stop checking and sync the volume.
const fewFiles = 1024

// volumeSync is the state of one search. Its goroutine is locked to a thread.
type volumeSync struct {
	fs        vfs.FS
	stoppedAt int64            // files with no later change time are durable; -1: unknown
	linksFrom int64            // links of segments that were made earlier are not followed
	synced    map[uint64]error // the result of each sync, by device
	err       error            // the first error among the volumes that the search has reached

	files       int64 // seen so far
	mostFiles   int64 // beyond that number, each further file counts as changed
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
	for _, e := range entries {
		if _, _, ok := logstate.ParseDirName(e.Name()); ok && d.how == stopCrash && !records[logtable.KeyOf(e.Name())].Clean {
			d.leftOpen = append(d.leftOpen, e.Name())
		}
	}
	err = d.syncChanged(self, entries, h)
	if isRefusedCall(err) && !d.mayBeCopy() {
		d.o.Log.Warn("the system refuses syncfs; run sync yourself after you restore or move files", "path", d.o.Path, "err", err)
		return nil
	}
	for device, err := range d.synced {
		if err != nil && device != d.device {
			d.o.Log.Warn("the volume of a linked partition or segment cannot be synced", "path", d.o.Path, "err", err)
		}
	}
	// A sync reports an earlier write error on the volume once, whichever program has met it. After a
	// crash it is enough to distrust the unsynced records. Restored files would lack durable ones.
	mayContinue := err != nil && (d.how == stopCrash || h.Lost) && !d.mayBeCopy()
	if d.how == stopCrash && (err != nil || d.hasOpenLogOnFailedVolume()) {
		d.tailLost = true
		_ = d.table.NoteLost(true) // as in Dir.fail
	}
	if !mayContinue {
		return err
	}
	d.o.Log.Warn("the volume reports a write error, perhaps an earlier one of another program; syncing it again", "path", d.o.Path, "err", err)
	return d.fs.SyncFS(d.o.Path)
}

// isRefusedCall reports whether an error is one that filters of system calls return. A local volume
// reports a failed write with other errors.
func isRefusedCall(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EINVAL)
}

// hasOpenLogOnFailedVolume reports whether a crash has left a log open on a volume whose sync has failed.
func (d *Dir) hasOpenLogOnFailedVolume() bool {
	if cmp.Or(slices.Collect(maps.Values(d.synced))...) == nil {
		return false
	}
	return slices.ContainsFunc(d.leftOpen, func(name string) bool {
		info, err := d.fs.Stat(d.path(name))
		return err == nil && d.synced[vfs.Device(info)] != nil
	})
}

// mayBeCopy reports whether the inode of the table has changed since its last write, as after cp -a.
func (d *Dir) mayBeCopy() bool {
	info, err := d.fs.Stat(d.path(tableName))
	return err != nil || (vfs.ChangeTime(info) != 0 && vfs.ChangeTime(info) != info.ModTime().UnixNano())
}

// syncChanged syncs the volumes with changed files. It returns the result for the log directory's own
// volume, and leaves all results in d.synced.
func (d *Dir) syncChanged(self fs.FileInfo, entries []fs.DirEntry, h logtable.Header) error {
	d.synced = map[uint64]error{}
	s := volumeSync{fs: d.fs, stoppedAt: -1, synced: d.synced}
	// A time in whole seconds comes from a file system that is too coarse for the proof.
	if d.how == stopClean && h.StoppedAt%1e9 != 0 && h.StoppedAt == vfs.ChangeTime(self) {
		s.stoppedAt = h.StoppedAt
	}
	lastWritten := tableName
	if d.how == stopKafka || d.how == stopUnknown {
		lastWritten = recoveryPointsName // this start may have created the table
	}
	if info, err := d.fs.Stat(d.path(lastWritten)); err == nil {
		s.linksFrom = info.ModTime().UnixNano() // the previous process still ran at that time
	}
	// Checking a file takes about as long as writing a dirty page, so with more files than dirty pages
	// it is faster to sync the volume.
	dirty := vfs.DirtyPages()
	s.mostFiles = max(dirty, fewFiles)
	if s.stoppedAt < 0 || int64(len(entries)) > max(dirty, syncEach) {
		s.synced[d.device] = d.fs.SyncFS(d.o.Path)
	}
	if d.device != 0 { // vfs.Mem has no devices and no links
		s.search(d.o.Path, entries)
	}
	if s.gaveUp && !s.isSynced(d.device) {
		s.synced[d.device] = d.fs.SyncFS(d.o.Path)
	}
	return s.synced[d.device]
}

// SyncTail makes the records durable that a crashed process has left in the page cache. OpenDir has
// done so already, except for segments that are links to other volumes. It fails if any volume with
// such records could not be synced. It blocks, and may wait for other files on those volumes.
func (d *Dir) SyncTail() error {
	if d.closed.Load() {
		return ErrClosed
	}
	if d.how != stopCrash || d.tailLost || d.device == 0 {
		return nil // these records are durable already, or lost
	}
	s := volumeSync{fs: d.fs, stoppedAt: -1, synced: maps.Clone(d.synced)}
	for _, name := range d.leftOpen {
		if info := s.visit(d.path(name)); info != nil && info.IsDir() {
			s.visitFiles(d.path(name), info)
		}
	}
	if s.err != nil {
		return d.fail(s.err)
	}
	return nil
}

func (s *volumeSync) isSynced(device uint64) bool {
	_, ok := s.synced[device]
	return ok
}

// search visits the files of a log directory and of its partitions.
func (s *volumeSync) search(path string, entries []fs.DirEntry) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	s.waitsBefore, s.readBefore = vfs.ThreadWaits()
	for _, e := range entries {
		if e.Name() == tableName {
			continue // the stop has written it last, and each start syncs it
		}
		if _, _, isPartition := logstate.ParseDirName(e.Name()); !isPartition && !isOwnFile(e) {
			continue // it may be linked or mounted from any volume
		}
		if s.gaveUp && !vfs.IsLink(e) && !s.fs.IsCached(join(path, e.Name())) {
			continue
		}
		info := s.visit(join(path, e.Name()))
		if info == nil || !info.IsDir() {
			continue
		}
		if mayHaveNewLinks := vfs.ChangeTime(info) >= s.linksFrom; mayHaveNewLinks || !s.isSynced(vfs.Device(info)) {
			s.visitFiles(join(path, e.Name()), info)
		}
	}
}

// isOwnFile reports whether an entry of a log directory is a file, and has a name like a broker's own files.
func isOwnFile(e fs.DirEntry) bool {
	name := e.Name()
	hasOwnName := name == metaName || strings.HasSuffix(name, "checkpoint") || (strings.HasPrefix(name, "millrace-") && !strings.Contains(name, "."))
	return hasOwnName && !e.IsDir() && !vfs.IsLink(e)
}

// visitFiles visits those files of a directory whose volume may not be synced yet.
func (s *volumeSync) visitFiles(path string, dir fs.FileInfo) {
	files, _ := s.fs.ReadDirNoFollow(path) // a directory that cannot be read takes only its log offline
	if s.files+int64(len(files)) > s.mostFiles {
		s.stoppedAt = -1
	}
	for _, file := range files {
		if s.isNewLink(file) || (!vfs.IsLink(file) && !s.isSynced(vfs.Device(dir))) {
			s.visit(join(path, file.Name()))
		} else {
			s.files++
		}
	}
}

// isNewLink reports whether an entry is the link of a segment, and was made at linksFrom or later.
func (s *volumeSync) isNewLink(e fs.DirEntry) bool {
	if !vfs.IsLink(e) || !strings.HasSuffix(e.Name(), logSuffix) {
		return false
	}
	link, err := e.Info()
	return err == nil && link.ModTime().UnixNano() >= s.linksFrom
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
	if err != nil {
		return nil
	}
	device := vfs.Device(info)
	if !s.isSynced(device) && vfs.ChangeTime(info) > s.stoppedAt && (info.IsDir() || info.Mode().IsRegular()) {
		err := s.fs.SyncFS(path)
		if _, wasOpened := errors.AsType[*vfs.SyncError](err); wasOpened || !isUnreachable(err) {
			s.synced[device] = err
		}
		after, _ := vfs.ThreadWaits()
		s.waitsBefore += after - waits
	}
	s.err = cmp.Or(s.err, s.synced[device])
	return info
}
