package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestADirectoryIsSyncedWithoutAFreeDescriptor(t *testing.T) {
	dir := t.TempDir()
	var limit unix.Rlimit
	lock, err := OS.Lock(filepath.Join(dir, ".lock"))
	if err := errors.Join(err, unix.Getrlimit(unix.RLIMIT_NOFILE, &limit)); err != nil {
		t.Fatal(err)
	}
	defer unix.Setrlimit(unix.RLIMIT_NOFILE, &limit)
	if err := errors.Join(unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Max: limit.Max}), OS.SyncDir(dir), lock.Close()); err != nil {
		t.Fatal(err)
	}
	if err := OS.SyncFS("/proc"); !errors.Is(err, ErrNoSpace) {
		t.Errorf("a volume without a lock: %v", err)
	}
}

func TestOptionalMappingsLeaveAddressSpaceForOthers(t *testing.T) {
	f, err := OS.OpenFile(filepath.Join(t.TempDir(), "f"), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(make([]byte, 3*pageSize), 0); err != nil {
		t.Fatal(err)
	}
	a := addresses()
	a.mapped.Add(a.size / 2)
	defer a.mapped.Add(-a.size / 2)
	before := a.mapped.Load()
	for _, optional := range []bool{true, false} {
		m, err := f.Map(1<<30, MapOptions{Optional: optional})
		if err != nil {
			t.Fatal(err)
		}
		if (m.Bytes() == nil) != optional || !m.Resident(pageSize+1, pageSize) || m.Resident(1<<29, 1) {
			t.Errorf("optional=%v: the mapping has %d bytes, or is wrong about the page cache", optional, len(m.Bytes()))
		}
		if err := m.Unmap(); err != nil || a.mapped.Load() != before {
			t.Errorf("%d bytes are still counted: %v", a.mapped.Load()-before, err)
		}
	}
}

func TestMissingFeaturesOfAFileSystemHaveARemedy(t *testing.T) {
	f, err := OS.OpenFile(os.DevNull, os.O_RDWR, 0) // it cannot be mapped
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	_, mapErr := f.Map(1, MapOptions{})
	for _, err := range []error{mapErr, LockError("f", unix.ENOLCK), LockError("f", unix.EINVAL)} {
		if err == nil || errors.Is(err, ErrLocked) || !strings.Contains(err.Error(), useLocalFS) {
			t.Errorf("got %v", err)
		}
	}
}
