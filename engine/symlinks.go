package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"

	"github.com/millrace/millrace/internal/base/diskspace"
	"github.com/millrace/millrace/internal/vfs"
)

// A partition directory, or single files in it, may be on another volume than the log directory, by
// a symbolic link or a mounted volume. Normal file access works without special code. But
// operations on a whole volume, such as a sync or a check of the free space, must include these
// other volumes.

// isUnreachable reports whether a directory or a file exists but cannot be read: a link without a
// target, a file in place of a directory, or missing permission. A partition directory that cannot
// be renamed, because it is a mount point, counts, too. The log is then offline, and no other log
// takes its name.
func isUnreachable(err error) bool {
	reasons := []error{vfs.ErrNoTarget, syscall.ELOOP, syscall.ENOTDIR, syscall.EISDIR, syscall.EBUSY, syscall.EXDEV, fs.ErrPermission}
	return slices.ContainsFunc(reasons, func(reason error) bool { return errors.Is(err, reason) })
}

// Unreachable reports whether the log is offline because its files cannot be reached. The files may
// be complete, so the log must not be replaced.
func (l *Log) Unreachable() bool {
	f := l.files.failed.Load()
	return f != nil && (isUnreachable(f.err) || errors.Is(f.err, syscall.EROFS))
}

// readOnlyElsewhere reports whether an error comes from a read-only volume that holds this log and
// not the log directory.
func (pf *partitionFiles) readOnlyElsewhere(err error) bool {
	return errors.Is(err, syscall.EROFS) && pf.dir.otherVolume(pf.path(""))
}

// unreachable takes only this log offline.
func (pf *partitionFiles) unreachable(err error) error {
	if pf.failed.CompareAndSwap(nil, &failure{fmt.Errorf("%w: %w", ErrOffline, err)}) {
		pf.logError("log offline: its files cannot be reached", "err", err,
			"remedy", "restore the target of the link (perhaps a disk is not mounted) or make the files readable, then restart the broker")
	}
	return pf.failed.Load().err
}

// noteOtherVolume stores whether the partition directory or a file in it is on another volume than
// the log directory.
func (pf *partitionFiles) noteOtherVolume(entries []fs.DirEntry) {
	elsewhere := pf.dir.otherVolume(pf.path(""))
	for _, e := range entries {
		elsewhere = elsewhere || vfs.IsLink(e)
	}
	pf.elsewhere.Store(elsewhere)
}

// otherVolume reports whether a path is on another volume than the log directory.
func (d *Dir) otherVolume(path string) bool {
	info, err := d.fs.Stat(path)
	return err == nil && vfs.Device(info) != d.device
}

// removePartitionDir deletes a partition directory. If files in it are symbolic links, their
// targets are deleted, too. If the directory itself is a link, the files of the partition are
// deleted from its target, and the target directory if it is then empty.
func (d *Dir) removePartitionDir(path string) error {
	if err := d.removeFiles(path); err != nil {
		return err
	}
	if err := d.fs.Remove(path); err == nil {
		return nil
	}
	return d.fs.RemoveAll(path)
}

// removeFiles removes the files of a partition from a directory. partition.metadata is the last
// one, so after a crash no new topic takes the remaining files for its own.
func (d *Dir) removeFiles(path string) error {
	entries, err := d.fs.ReadDir(path)
	if err != nil && !isUnreachable(err) {
		return err
	}
	for _, e := range entries {
		if !e.IsDir() && isPartitionFile(e.Name()) {
			if err := d.fs.Remove(join(path, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// checkVolumes checks the free space of the other volumes that hold files of open logs.
func (d *Dir) checkVolumes(logs []*Log) {
	for _, l := range logs {
		if !l.files.elsewhere.Load() {
			continue
		}
		l.mu.Lock()
		o, base := l.mu.o, int64(0)
		if o != nil {
			base = o.list.active().Base()
		}
		l.mu.Unlock()
		if o == nil {
			continue
		}
		path := l.files.path(offsetName(base, logSuffix))
		total, err := d.fs.TotalBytes(path)
		free, ferr := d.fs.FreeBytes(path)
		if err != nil || ferr != nil {
			continue // as for the log directory
		}
		kept := diskspace.KeptFree(total)
		low := free < kept
		l.mu.Lock()
		news := l.mu.o == o && low != l.files.low.Swap(low)
		l.mu.Unlock()
		if news && low {
			d.o.Log.Error("the volume of a partition is nearly full: producers of the partition are refused until there is room",
				"path", path, "free", free, "kept", kept, "size", total)
		}
	}
}

// isPartitionFile reports whether Kafka or Millrace writes files with this name into a partition
// directory.
func isPartitionFile(name string) bool {
	if len(name) > 20 && name[20] == '.' {
		_, ok := parseOffsetName(name[:20]+logSuffix, logSuffix)
		return ok
	}
	return strings.HasPrefix(name, epochsName) || strings.HasPrefix(name, EpochsSumName) || strings.HasPrefix(name, partitionName) ||
		strings.HasPrefix(name, marksName) || strings.HasPrefix(name, "next.") ||
		strings.HasPrefix(name, AbortSumsName) || strings.HasPrefix(name, OwnerName) || strings.HasPrefix(name, ManifestName) ||
		strings.HasPrefix(name, GivenUpName)
}
