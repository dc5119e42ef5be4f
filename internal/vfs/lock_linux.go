package vfs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// Lock takes a lock that belongs to the open file description. It ends when the file is closed, or
// when the process ends.
func (osFS) Lock(name string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, refusal(err)
	}
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	// Kafka uses the other kind of lock, and the two kinds do not see each other.
	if err == nil {
		err = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
	}
	if err != nil {
		_ = CloseLocked(f)
		return nil, LockError(name, err)
	}
	heldLocks.Store(f, nil)
	return lockedFile{f}, nil
}

type lockedFile struct{ f *os.File }

func (l lockedFile) Close() error {
	heldLocks.Delete(l.f)
	return CloseLocked(l.f)
}

// CloseLocked releases the locks of an open file description and closes the file. Close alone leaves
// them to a child process that another goroutine starts, which has the descriptor until its exec.
func CloseLocked(f *os.File) error {
	// A file without one of the locks needs no release of it, so the errors do not matter.
	_ = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK})
	_ = unix.Flock(int(f.Fd()), unix.LOCK_UN)
	return f.Close()
}

// Locked reports whether a process of Millrace or Kafka holds the lock on a file. It takes no lock.
func Locked(name string) bool {
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	q := unix.Flock_t{Type: unix.F_WRLCK}
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &q) == nil && q.Type != unix.F_UNLCK
}

// LockError describes the error of a lock call. It has ErrLocked in its chain if the lock is taken,
// and otherwise names the remedy.
func LockError(name string, err error) error {
	if errors.Is(err, unix.EWOULDBLOCK) || errors.Is(err, unix.EACCES) {
		err = ErrLocked
	} else {
		err = fmt.Errorf("%w: the file system does not grant the file locks (flock and OFD locks) that keep a second process out; "+
			"enable locking on the mount, or %s", err, useLocalFS)
	}
	return &os.PathError{Op: "lock", Path: name, Err: err}
}

const useLocalFS = "use a local file system such as ext4 or XFS (in Docker, a named volume instead of a shared folder)"

// heldLocks has the files that Lock has locked as its keys. Each open log directory has one.
var heldLocks sync.Map

// syncThroughLock handles the failed open of a directory that had to be synced. Such a sync often
// follows a rename that cannot be undone, so it must not fail for lack of a descriptor. The descriptor
// of a lock on the same volume then syncs the whole volume. Without one the result is openErr.
func syncThroughLock(name string, openErr error) error {
	var dir unix.Stat_t
	var volume unix.Statfs_t
	if !LacksDescriptor(openErr) || unix.Stat(name, &dir) != nil || unix.Statfs(name, &volume) != nil {
		return openErr
	}
	if volume.Type == unix.FUSE_SUPER_MAGIC || volume.Type == unix.V9FS_MAGIC {
		return openErr // syncfs may not reach the server
	}
	for key := range heldLocks.Range {
		f := key.(*os.File)
		if info, err := f.Stat(); err != nil || Device(info) != uint64(dir.Dev) {
			continue
		}
		raw, err := f.SyscallConn()
		if err != nil || raw.Control(func(fd uintptr) { err = unix.Syncfs(int(fd)) }) != nil {
			continue // the lock was closed meanwhile
		}
		if err != nil {
			return syncError(&os.PathError{Op: "syncfs", Path: name, Err: err})
		}
		return nil
	}
	return openErr
}
