package vfs

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// copyingFile counts the bytes that are copied out of a file.
type copyingFile struct {
	File
	fd     int
	copied int
	err    error // error of ReadAt
}

func (f *copyingFile) Fd() int { return f.fd }

func (f *copyingFile) ReadAt(p []byte, off int64) (int, error) {
	if f.err != nil {
		return 0, f.err
	}
	f.copied += len(p)
	return f.File.ReadAt(p, off)
}

// coldSlice returns a slice that ends with its file, whose pages were evicted if that is possible.
func coldSlice(t *testing.T) (Slice, *copyingFile) {
	const size = 3 << 20
	p := pinned(t, bytes.Repeat([]byte{7}, size), func(p *Pin) { _ = p.Close() })
	t.Cleanup(p.Release)
	if err := p.file.Sync(); err != nil {
		t.Fatal(err)
	}
	DropPages(p.file, p.mapping, 0, size)
	f := &copyingFile{File: p.file, fd: p.file.Fd()}
	p.file = f
	return Slice{Pin: p, Position: 1001, Length: size - 1001}, f
}

func TestWarmCopiesNothing(t *testing.T) {
	s, f := coldSlice(t)
	if err := s.Warm(); err != nil || f.copied > 0 || !s.Resident() {
		t.Errorf("%d bytes were copied; resident: %v; error: %v", f.copied, s.Resident(), err)
	}
}

func TestWarmReportsAShortFile(t *testing.T) {
	s, _ := coldSlice(t)
	s.Length++
	if err := s.Warm(); err != io.ErrUnexpectedEOF {
		t.Errorf("got %v", err)
	}
}

func TestWarmCopiesIfSendfileFails(t *testing.T) {
	s, f := coldSlice(t)
	dir, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	f.fd = int(dir.Fd()) // sendfile refuses a directory
	if err := s.Warm(); err != nil || f.copied != s.Length || !s.Resident() {
		t.Errorf("%d of %d bytes were copied; resident: %v; error: %v", f.copied, s.Length, s.Resident(), err)
	}
	f.err = syscall.EIO
	if err := s.Warm(); !errors.Is(err, syscall.EIO) {
		t.Errorf("a failed disk: %v", err)
	}
}

func TestOnlyTheNullDeviceGetsRecords(t *testing.T) {
	s, _ := coldSlice(t)
	path := filepath.Join(t.TempDir(), "null")
	if n := s.sendTo([]byte(path + "\x00")); n > 0 {
		t.Errorf("%d bytes were sent to a missing device", n)
	}
	if err := os.WriteFile(path, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	n := s.sendTo([]byte(path + "\x00"))
	if got := contentOf(t, OS, path); n > 0 || got != "" {
		t.Errorf("%d bytes were sent to a regular file, which has %d", n, len(got))
	}
}
