package vfs

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestLockEndsDespiteACopyOfTheDescriptor(t *testing.T) {
	name := filepath.Join(t.TempDir(), ".lock")
	lock, err := OS.Lock(name)
	if err != nil {
		t.Fatal(err)
	}
	copied, err := unix.FcntlInt(lock.(lockedFile).f.Fd(), unix.F_DUPFD_CLOEXEC, 0) // as in a child process before its exec
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(copied)
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	if lock, err = OS.Lock(name); err != nil {
		t.Fatal(err)
	}
	_ = lock.Close()
}
