package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestANewDirectoryIsCached(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "t-0")
	if OS.IsCached(dir) {
		t.Error("a directory that does not exist is cached")
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	_, err := unix.Openat2(unix.AT_FDCWD, "", &unix.OpenHow{Resolve: resolveCached})
	if !errors.Is(err, unix.ENOENT) {
		t.Skip("the kernel lacks RESOLVE_CACHED:", err)
	}
	if !OS.IsCached(dir) {
		t.Error("a new directory is not cached")
	}
}
