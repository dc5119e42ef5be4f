// Package vfs is the interface between the log and the file system. OS is the file system of the
// machine. Mem is a deterministic file system in memory, which can be cloned in the state that a
// crash would leave. Slice is a range of an open file, which package segment passes on to package
// netio.
package vfs

import (
	"errors"
	"io"
	"os"
	"syscall"
	"time"
)

// ErrNoSpace is in the chain of every error with which the kernel refuses a resource: no block or
// inode is free, a quota is used up, a file has its largest size, or memory or descriptors are
// lacking. Such an error says nothing against the disk, and the call may succeed later.
const ErrNoSpace = syscall.ENOSPC

// refusalError is such an error with another number than ENOSPC. errors.Is finds ErrNoSpace in it.
type refusalError struct{ error }

func (e refusalError) Unwrap() error        { return e.error }
func (e refusalError) Is(target error) bool { return target == ErrNoSpace }

// refusal makes the refusal of a resource count as a full disk. It returns other errors unchanged.
func refusal(err error) error {
	if err == nil {
		return nil
	}
	for _, errno := range [...]error{syscall.EDQUOT, syscall.EFBIG, syscall.EMLINK, syscall.ENOMEM, syscall.EMFILE, syscall.ENFILE} {
		if errors.Is(err, errno) {
			return refusalError{err}
		}
	}
	return err
}

// ErrNoDescriptor is the refusal of a file for which the process cannot spare a descriptor.
var ErrNoDescriptor error = refusalError{syscall.EMFILE}

// LacksDescriptor reports whether an error comes from the limit of open files of the process or of
// the machine.
func LacksDescriptor(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// ErrLocked means that another process, or another lock of this process, holds the file.
var ErrLocked = errors.New("held by another process")

// ErrNotSupported is in the chain of an error if the file system does not have the operation, such
// as fallocate on some network file systems.
const ErrNotSupported = syscall.EOPNOTSUPP

// SyncError is the error of a failed Sync, SyncDir or SyncFS. errors.Is finds everything in Err
// except ErrNoSpace. A write that fails because the disk is full changes nothing, so callers can
// continue after it. A sync that meets a full disk has lost bytes that were written earlier, and
// the next sync would report success.
type SyncError struct{ Err error }

func (e *SyncError) Error() string        { return e.Err.Error() }
func (e *SyncError) Is(target error) bool { return target != ErrNoSpace && errors.Is(e.Err, target) }

func syncError(err error) error {
	if err == nil {
		return nil
	}
	return &SyncError{err}
}

// FS is a file system. Names are paths as in package os. Any goroutine may call the methods.
type FS interface {
	// OpenFile opens a file. flag combines os.O_RDONLY, O_RDWR, O_CREATE, O_EXCL, O_TRUNC, Own,
	// Direct and Dsync.
	OpenFile(name string, flag int, perm os.FileMode) (File, error)
	MkdirAll(name string, perm os.FileMode) error
	Remove(name string) error
	// RemoveAll removes a directory with its content. It does not follow links.
	RemoveAll(name string) error
	Rename(oldName, newName string) error
	// Link gives a file a second name. It returns an error if the name exists.
	Link(oldName, newName string) error
	// ReadDir lists a directory, sorted by name.
	ReadDir(name string) ([]os.DirEntry, error)
	// ReadDirNoFollow is like ReadDir, but describes a symbolic link itself and never reaches its target.
	ReadDirNoFollow(name string) ([]os.DirEntry, error)
	Stat(name string) (os.FileInfo, error)
	// IsCached reports whether the kernel can find a file without a disk or a file server.
	IsCached(name string) bool
	// SetModTime sets the time of the last write that Stat returns.
	SetModTime(name string, t time.Time) error
	// SyncDir makes the changes of a directory durable: names that were created, renamed or
	// removed.
	SyncDir(name string) error
	// SyncFS makes everything durable that was written to the file system of name, both files and
	// names.
	SyncFS(name string) error
	// FreeBytes returns the free space for this process on the file system of name.
	FreeBytes(name string) (int64, error)
	// TotalBytes returns the size of the file system of name.
	TotalBytes(name string) (int64, error)
	// Lock creates a file if necessary and takes an exclusive lock on it. It returns ErrLocked at
	// once if the lock is taken.
	Lock(name string) (io.Closer, error)
}

// OrOS returns fs, or OS for nil.
func OrOS(fs FS) FS {
	if fs == nil {
		return OS
	}
	return fs
}

// File is an open file. It has no file position: every access gives an offset.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// WriteAhead writes p at off, like WriteAt. It may also write zeros behind p, up to end. The
	// next append then finds its pages in the page cache, in fewer and larger folios. The range
	// behind p must not hold data. The error concerns p only.
	WriteAhead(p []byte, off, end int64) error
	Name() string
	Size() (int64, error)
	Truncate(size int64) error
	// Sync makes all bytes durable that were written to the file, also through a mapping
	// (fdatasync).
	Sync() error
	// Allocate reserves disk space for [off, off+n). If the file is shorter than off+n, it grows to
	// that size, and the new bytes are zero.
	Allocate(off, n int64) error
	// StartWriteback starts to write [off, off+n) to the disk. It guarantees nothing.
	StartWriteback(off, n int64)
	// Map maps n bytes from the start of the file. Bytes beyond the size of the file must not be
	// accessed, unless the mapping is private.
	Map(n int64, o MapOptions) (Mapping, error)
	// Fd returns the descriptor for sendfile, or -1 if there is none.
	Fd() int
}

// MapOptions describe a mapping.
type MapOptions struct {
	Write bool // writes through Bytes are allowed and reach the file
	// Private allows writes through Bytes that stay in this mapping. The bytes beyond the size of
	// the file are zero. Only changed pages take memory.
	Private bool
	// CopyOnWrite is Private for a file that grows. Bytes beyond its size must not be accessed. The error
	// is ErrNotSupported if the whole mapping would count against a limit of memory.
	CopyOnWrite bool
	// Optional means that the caller can also use ReadAt. While address space is scarce, it gets a
	// Mapping without Bytes, which needs the file to stay open.
	Optional bool
}

// Mapping is a shared mapping of a file.
type Mapping interface {
	// Bytes returns the mapped range. Access to a page that is not cached blocks the thread
	// together with its scheduler slot (the P of the Go runtime).
	Bytes() []byte
	// Resident reports whether all pages of [off, off+n) are cached (mincore).
	Resident(off, n int) bool
	Unmap() error
}
