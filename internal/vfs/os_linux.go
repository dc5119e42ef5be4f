package vfs

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/base/diskspace"
)

// OS is the file system of this machine.
var OS FS = osFS{}

// Staging is OS for a directory that is deleted afterwards, or synced as a whole before it is
// published. Its SyncFS does nothing, and so does not wait for the files of other programs.
var Staging FS = stagingFS{}

type osFS struct{}

type stagingFS struct{ osFS }

func (stagingFS) SyncFS(string) error { return nil }

func (fs osFS) OpenFile(name string, flag int, perm os.FileMode) (File, error) {
	// os.OpenFile would register the file with Go's poller and add a finalizer. Log files need
	// neither.
	fd, err := retry(func() (int, error) { return unix.Open(name, flag&^Own|unix.O_CLOEXEC, uint32(perm.Perm())) })
	if err != nil {
		if err == unix.EINVAL && flag&Direct != 0 {
			err = ErrNotSupported
		}
		return nil, refusal(missing(name, &os.PathError{Op: "open", Path: name, Err: err}))
	}
	f := &osFile{name: name, fd: fd, dsync: flag&Dsync == Dsync, direct: flag&Direct != 0}
	if flag&Direct != 0 && !hasDirect(fd) {
		_ = f.Close() // nothing was written
		return nil, &os.PathError{Op: "open", Path: name, Err: ErrNotSupported}
	}
	if flag&Own == 0 {
		return f, nil
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil || st.Nlink < 2 {
		return f, nil // if Stat fails, the first use of the file fails, too
	}
	_ = f.Close() // nothing was written
	if err := ownCopy(name); err != nil {
		return nil, refusal(err)
	}
	return fs.OpenFile(name, flag&^(Own|os.O_CREATE|os.O_EXCL), perm)
}

// hasDirect reports whether direct access with blocks of Block bytes works on an open file. Linux
// tells since version 6.1. Before that it is taken to work if the file could be opened.
func hasDirect(fd int) bool {
	var st unix.Statx_t
	if err := unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_DIOALIGN, &st); err != nil || st.Mask&unix.STATX_DIOALIGN == 0 {
		return true
	}
	return st.Dio_offset_align > 0 && max(st.Dio_offset_align, st.Dio_mem_align) <= Block
}

func (osFS) RemoveAll(name string) error          { return os.RemoveAll(name) }
func (osFS) Rename(oldName, newName string) error { return refusal(os.Rename(oldName, newName)) }
func (osFS) Link(oldName, newName string) error   { return refusal(os.Link(oldName, newName)) }

func (fs osFS) SyncDir(name string) error {
	// os.Open would make six system calls for Go's poller, which does not support directories.
	d, err := fs.OpenFile(name, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return syncThroughLock(name, err)
	}
	_, err = retry(func() (int, error) { return 0, unix.Fsync(d.Fd()) })
	if err != nil {
		err = syncError(&os.PathError{Op: "sync", Path: name, Err: err})
	}
	return cmp.Or(err, d.Close())
}

// SyncFS reports the write errors of the whole file system since the last report (Linux 5.8 or
// later).
func (osFS) SyncFS(name string) error {
	d, err := os.Open(name)
	if err != nil {
		return syncThroughLock(name, refusal(err))
	}
	if err = unix.Syncfs(int(d.Fd())); err != nil {
		err = syncError(&os.PathError{Op: "syncfs", Path: name, Err: err})
	}
	return cmp.Or(err, d.Close())
}

func (osFS) FreeBytes(name string) (int64, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(name, &st); err != nil {
		return 0, &os.PathError{Op: "statfs", Path: name, Err: err}
	}
	return diskspace.Free(&st), nil
}

func (osFS) TotalBytes(name string) (int64, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(name, &st); err != nil {
		return 0, &os.PathError{Op: "statfs", Path: name, Err: err}
	}
	return diskspace.Total(&st), nil
}

type osFile struct {
	name   string
	fd     int
	dsync  bool // opened with Dsync
	direct bool // opened with Direct
	// folios says whether WriteAhead can get large folios: see largeFolios. 0 means not known yet.
	// The calls of WriteAhead come one at a time.
	folios int8
}

func (f *osFile) Name() string { return f.name }
func (f *osFile) Fd() int      { return f.fd }

func (f *osFile) wrap(op string, err error) error {
	if err == nil {
		return nil
	}
	return refusal(&os.PathError{Op: op, Path: f.name, Err: err})
}

func (f *osFile) ReadAt(p []byte, off int64) (int, error) {
	n := 0
	for n < len(p) {
		m, err := retry(func() (int, error) { return unix.Pread(f.fd, p[n:], off+int64(n)) })
		if err != nil {
			return n, f.wrap("pread", err)
		}
		if m == 0 {
			return n, io.EOF
		}
		n += m
	}
	return n, nil
}

func (f *osFile) WriteAt(p []byte, off int64) (int, error) {
	n := 0
	for n < len(p) {
		m, err := retry(func() (int, error) { return unix.Pwrite(f.fd, p[n:], off+int64(n)) })
		if err != nil {
			err = f.wrap("pwrite", err)
			if f.dsync {
				err = syncError(err)
			}
			return n, err
		}
		if m == 0 {
			return n, f.wrap("pwrite", io.ErrShortWrite)
		}
		n += m
	}
	return n, nil
}

func (f *osFile) Size() (int64, error) {
	var st unix.Stat_t
	if err := unix.Fstat(f.fd, &st); err != nil {
		return 0, f.wrap("stat", err)
	}
	return st.Size, nil
}

func (f *osFile) Truncate(size int64) error {
	_, err := retry(func() (int, error) { return 0, unix.Ftruncate(f.fd, size) })
	return f.wrap("truncate", err)
}

// Sync is only repeated after EINTR. After any other error of fdatasync the kernel forgets the data
// that it could not write, and a second call would report success.
func (f *osFile) Sync() error {
	_, err := retry(func() (int, error) { return 0, unix.Fdatasync(f.fd) })
	return syncError(f.wrap("fdatasync", err))
}

func (f *osFile) Allocate(off, n int64) error {
	_, err := retry(func() (int, error) { return 0, unix.Fallocate(f.fd, 0, off, n) })
	return f.wrap("fallocate", err)
}

func (f *osFile) StartWriteback(off, n int64) {
	// Best effort: Sync reports the error again.
	_ = unix.SyncFileRange(f.fd, off, n, unix.SYNC_FILE_RANGE_WRITE)
}

func (f *osFile) Close() error {
	if f.fd < 0 {
		return f.wrap("close", os.ErrClosed)
	}
	err := unix.Close(f.fd) // no retry after EINTR: Linux has closed the file
	f.fd = -1
	return f.wrap("close", err)
}

func (f *osFile) Map(n int64, o MapOptions) (Mapping, error) {
	if o.Private {
		return f.mapPrivate(n)
	}
	if o.CopyOnWrite && chargesMappings() {
		return nil, ErrNotSupported
	}
	prot, flags := unix.PROT_READ, unix.MAP_SHARED
	if o.Write || o.CopyOnWrite {
		prot |= unix.PROT_WRITE
	}
	if o.CopyOnWrite {
		flags = unix.MAP_PRIVATE | unix.MAP_NORESERVE
	}
	b, err := addresses().mapFile(f.fd, n, prot, flags, o.Optional)
	switch {
	case err == nil:
		return &osMapping{b: b, counted: true}, nil
	case err == unix.ENOMEM && o.Optional:
		return unmapped{f.fd}, nil
	case err == unix.ENODEV || err == unix.ENOSYS || err == unix.EOPNOTSUPP || (err == unix.EINVAL && n > 0):
		err = fmt.Errorf("%w: the file system does not support shared memory mappings, which logs and indexes need; "+
			"mount it without direct_io or cache=none, or %s", err, useLocalFS)
	}
	return nil, f.wrap("mmap", err)
}

// mapPrivate puts a private mapping of the file over the start of a mapping of zeros.
func (f *osFile) mapPrivate(n int64) (Mapping, error) {
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	const prot = unix.PROT_READ | unix.PROT_WRITE
	b, err := unix.Mmap(-1, 0, int(n), prot, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, f.wrap("mmap", err)
	}
	if size = min(size, n); size > 0 {
		if _, err := unix.MmapPtr(f.fd, 0, unsafe.Pointer(&b[0]), uintptr(size), prot, unix.MAP_PRIVATE|unix.MAP_FIXED); err != nil {
			_ = unix.Munmap(b)
			return nil, f.wrap("mmap", err)
		}
	}
	return &osMapping{b: b}, nil
}

type osMapping struct {
	b       []byte
	counted bool // the mapping is from addressSpace.mapFile
}

var pageSize = os.Getpagesize()

func (m *osMapping) Bytes() []byte { return m.b }

// pages extends [off, off+n) to whole pages within the mapping.
func (m *osMapping) pages(off, n int) []byte {
	end := min(off+n+pageSize-1, len(m.b)+pageSize-1) &^ (pageSize - 1)
	off &^= pageSize - 1
	if off < 0 || off >= end {
		return nil
	}
	return unsafe.Slice(&m.b[off], end-off) // the last page is always mapped whole
}

func (m *osMapping) Unmap() error {
	if m.b == nil {
		return os.ErrClosed
	}
	b := m.b
	m.b = nil
	if m.counted {
		addresses().release(int64(len(b)))
	}
	return unix.Munmap(b)
}

// Resident asks the kernel in steps, so that the result fits on the stack. 512 bytes describe 2
// MiB, more than a usual slice.
func (m *osMapping) Resident(off, n int) bool {
	p := m.pages(off, n)
	var vec [512]byte
	for len(p) > 0 {
		step := min(len(p), len(vec)*pageSize)
		_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&p[0])), uintptr(step), uintptr(unsafe.Pointer(&vec[0])))
		if errno != 0 {
			return false
		}
		for _, v := range vec[:(step+pageSize-1)/pageSize] {
			if v&1 == 0 {
				return false
			}
		}
		p = p[step:]
	}
	return true
}

// retry repeats a system call that was interrupted by a signal. Go's own preemption uses signals.
func retry(call func() (int, error)) (int, error) {
	for {
		n, err := call()
		if err != unix.EINTR {
			return n, err
		}
	}
}
