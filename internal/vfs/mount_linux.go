package vfs

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// Mount returns a number that changes when the file system of a path is mounted again, and so loses
// its page cache. The number is valid until the operating system restarts. 0 means unknown.
func Mount(fsys FS, path string) uint64 {
	info, err := fsys.Stat(path)
	if err != nil {
		return 0
	}
	switch sys := info.Sys().(type) {
	case memMount:
		return uint64(sys)
	case *syscall.Stat_t:
		return mountOf(path, uint64(sys.Dev))
	}
	return 0
}

// The two highest bits of a result of Mount tell its source.
const (
	mountFromSysfs = (iota + 1) << 62
	mountFromStatx
	mountWithoutVolume
)

// mountOf prefers the directory that the kernel creates in /sys/fs for each mounted file system.
// Its inode number is new for each mount of the device, and is the same in all containers. The ID
// of a mount also changes with each new container, although the page cache survives that.
func mountOf(path string, device uint64) uint64 {
	var fs unix.Statfs_t
	if unix.Statfs(path, &fs) != nil {
		return 0
	}
	driver := ""
	switch uint32(fs.Type) {
	case unix.EXT4_SUPER_MAGIC:
		driver = "ext4"
	case unix.XFS_SUPER_MAGIC:
		driver = "xfs"
	case unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC:
		return mountWithoutVolume // the files end with the memory, or with the container
	}
	if driver != "" {
		var st unix.Stat_t
		disk, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(device), unix.Minor(device)))
		if err == nil && unix.Stat(filepath.Join("/sys/fs", driver, filepath.Base(disk)), &st) == nil {
			return mountFromSysfs | st.Ino
		}
	}
	var st unix.Statx_t // Linux has unique IDs since version 6.8
	if unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_MNT_ID_UNIQUE, &st) != nil || st.Mask&unix.STATX_MNT_ID_UNIQUE == 0 {
		return 0
	}
	return mountFromStatx | st.Mnt_id
}
