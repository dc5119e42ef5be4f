//go:build !386 && !arm

package machine

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"

	"golang.org/x/sys/unix"
)

// optionalCalls has the system calls whose errors a node ignores, because it can work without them.
var optionalCalls = [...]struct {
	name   string
	number uintptr
	effect string
}{
	{"mincore", unix.SYS_MINCORE, "each fetch of older records counts as a read from the disk, and costs up to twice the CPU time"},
	{"sendfile", unix.SYS_SENDFILE, "records are copied to consumers, which costs more CPU time"},
	{"fadvise64", unix.SYS_FADVISE64, "millrace.page.cache.bytes does not limit the page cache"},
	{"madvise", unix.SYS_MADVISE, "free memory and cached pages are not returned to the operating system"},
	{"sync_file_range", unix.SYS_SYNC_FILE_RANGE, "writeback does not begin early, so syncs take longer"},
	{"statx", unix.SYS_STATX, "a remounted volume or a copied directory may go unnoticed"},
	{"fstatfs", unix.SYS_FSTATFS, "large batches are not written past the page cache"},
}

// optionalFiles has the files of the kernel without which a node can work.
var optionalFiles = [...]struct {
	path, effect string
	mayBeAbsent  bool // some kernels lack the feature
}{
	{"/proc/sys/kernel/random/boot_id", "each crash of the process counts as a power cut", false},
	{"/proc/sys/vm/max_map_count", "the number of open partitions is not kept below the limit of mappings", false},
	{"/proc/self/cgroup", "the memory and CPU limits of a container are unknown", true},
	{"/sys/fs/cgroup", "the memory and CPU limits of a container are unknown", true},
}

// LogRefusals logs each optional system call and file that a sandbox withholds, with the effect. One
// look at the start keeps the logging out of the request paths.
func LogRefusals(log *slog.Logger) {
	const invalid = ^uintptr(0) // neither a descriptor nor the address of a page, so the call does nothing
	for _, call := range optionalCalls {
		_, _, errno := unix.Syscall6(call.number, invalid, invalid, 0, 0, 0, 0)
		if errno == unix.EPERM || errno == unix.EACCES || errno == unix.ENOSYS {
			log.Warn("the operating system refuses a system call", "call", call.name, "err", errno, "effect", call.effect,
				"remedy", "allow it in SystemCallFilter of the systemd unit, or in the seccomp profile of the container")
		}
	}
	for _, file := range optionalFiles {
		f, err := os.Open(file.path)
		if err == nil {
			_ = f.Close() // nothing was written
		} else if !file.mayBeAbsent || !errors.Is(err, fs.ErrNotExist) {
			log.Warn("a file of the kernel cannot be read", "err", err, "effect", file.effect,
				"remedy", "mount /proc and /sys, and do not hide them with ProcSubset or InaccessiblePaths in the systemd unit")
		}
	}
}
