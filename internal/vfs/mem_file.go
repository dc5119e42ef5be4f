package vfs

import (
	"errors"
	"io"
	"os"
	"runtime"
	"syscall"
)

type memFile struct {
	m      *Mem
	n      *memNode
	name   string
	write  bool
	direct bool // opened with Direct
	dsync  bool // opened with Dsync
	closed bool
}

func (f *memFile) Name() string { return f.name }
func (f *memFile) Fd() int      { return -1 }

// begin checks whether an operation is allowed. The caller holds mu.
func (f *memFile) begin(op string, writes bool) error {
	switch {
	case f.closed:
		return &os.PathError{Op: op, Path: f.name, Err: os.ErrClosed}
	case writes && !f.write:
		return &os.PathError{Op: op, Path: f.name, Err: syscall.EBADF}
	}
	return f.m.ask(op, f.name)
}

// aligned returns the error of direct access that does not consist of whole blocks.
func (f *memFile) aligned(op string, p []byte, off int64) error {
	if f.direct && (off%Block != 0 || len(p)%Block != 0 || misaligned(p) != 0) {
		return &os.PathError{Op: op, Path: f.name, Err: syscall.EINVAL}
	}
	return nil
}

func (f *memFile) ReadAt(p []byte, off int64) (int, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := errors.Join(f.begin("read", false), f.aligned("read", p, off)); err != nil {
		return 0, err
	}
	if off >= int64(len(f.n.data)) {
		return 0, io.EOF
	}
	n := copy(p, f.n.data[off:])
	runtime.KeepAlive(f.n) // see sparseBuffer
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *memFile) WriteAt(p []byte, off int64) (int, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	n, err := f.writeLocked(p, off)
	if !f.dsync {
		return n, err
	}
	if err != nil {
		return n, syncError(err)
	}
	if err := f.m.ask("dsync", f.name); err != nil {
		f.n.failSync()
		return 0, syncError(err)
	}
	f.n.syncWritten(int(off), int(off)+n)
	return n, nil
}

func (f *memFile) writeLocked(p []byte, off int64) (int, error) {
	if err := f.aligned("write", p, off); err != nil {
		return 0, err
	}
	failed := f.begin("write", true)
	if failed != nil {
		var short *Short
		if !errors.As(failed, &short) || short.Written == 0 {
			return 0, failed
		}
		p = p[:min(short.Written, len(p))]
	}
	if end := off + int64(len(p)); end > int64(len(f.n.data)) {
		if err := f.m.resize(f.n, f.name, end); err != nil {
			return 0, err
		}
	}
	for at := off - off%memSector; at < min(off+int64(len(p)), int64(len(f.n.given))); at += memSector {
		f.n.given[at] = ^f.n.data[at] // the byte is to be written again, even if it is the same
	}
	f.n.changed.add(int(off), int(off)+len(p))
	f.n.zerosAt = max(f.n.zerosAt, int(off)+len(p))
	n := copy(f.n.data[off:], p)
	runtime.KeepAlive(f.n) // see sparseBuffer
	return n, failed
}

// WriteAhead writes zeros up to end.
func (f *memFile) WriteAhead(p []byte, off, end int64) error {
	if _, err := f.WriteAt(p, off); err != nil {
		return err
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if from, to := off+int64(len(p)), min(end, int64(len(f.n.data))); from < to {
		clear(f.n.data[from:to])
		f.n.changed.add(int(from), int(to))
	}
	return nil
}

func (f *memFile) Size() (int64, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.begin("stat", false); err != nil {
		return 0, err
	}
	return int64(len(f.n.data)), nil
}

func (f *memFile) Truncate(size int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.begin("truncate", true); err != nil {
		return err
	}
	return f.m.resize(f.n, f.name, size)
}

func (f *memFile) Sync() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.begin("sync", false); err != nil {
		if !f.closed {
			f.n.failSync()
		}
		return syncError(err)
	}
	f.n.sync()
	runtime.KeepAlive(f.n) // see sparseBuffer
	return nil
}

func (f *memFile) Allocate(off, n int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.begin("allocate", true); err != nil {
		return err
	}
	if off+n <= int64(len(f.n.data)) {
		return nil
	}
	return f.m.resize(f.n, f.name, off+n)
}

// StartWriteback makes nothing durable, so it has no effect here.
func (f *memFile) StartWriteback(off, n int64) {}

func (f *memFile) Close() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if f.closed {
		return &os.PathError{Op: "close", Path: f.name, Err: os.ErrClosed}
	}
	f.closed = true
	return nil
}
