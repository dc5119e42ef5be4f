package vfs

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// ChangeTime returns the last change of a file's inode in ns since 1970, or 0 if it is unknown. Each
// write, copy and rename sets it to the present, and no program can choose its value.
func ChangeTime(info fs.FileInfo) int64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Ctim.Nano()
	}
	return 0
}

// resolveCached is RESOLVE_CACHED of openat2(2).
const resolveCached = 0x20

// IsCached is always false before Linux 5.12.
func (osFS) IsCached(name string) bool {
	fd, err := unix.Openat2(unix.AT_FDCWD, name, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: resolveCached})
	if err == nil {
		_ = unix.Close(fd) // nothing was written
	}
	return err == nil
}

// DirtyPages returns the number of pages that wait for write-back on this machine, or 0 if it is unknown.
func DirtyPages() (pages int64) {
	text, _ := os.ReadFile("/proc/vmstat")
	_, value, _ := strings.Cut(string(text), "\nnr_dirty ")
	_, _ = fmt.Sscan(value, &pages) // after an error the result is 0
	return pages
}

// ThreadWaits returns how often the calling thread has blocked, and how many blocks it has read from
// local disks. A wait for a CPU does not count.
func ThreadWaits() (waits, blocksRead int64) {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_THREAD, &usage) // after an error the results are 0
	return int64(usage.Nvcsw), int64(usage.Inblock)
}
