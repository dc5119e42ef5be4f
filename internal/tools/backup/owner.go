package backup

import (
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// root often runs a command by hand in the directory of another user, such as that of a scheduled
// backup or of a broker. That user must be able to use the new files.

// keepOwner gives files and directories of root to the owner of the directory that contains them.
// A root that may not do so, as in some containers, still gets its backup.
func keepOwner(paths ...string) {
	if os.Geteuid() != 0 {
		return
	}
	for _, path := range paths {
		// With the descriptor, the other user cannot redirect the change by replacing the
		// directory.
		fd, err := unix.Open(filepath.Dir(path), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err != nil {
			continue
		}
		var dir, entry unix.Stat_t
		name := filepath.Base(path)
		found := unix.Fstat(fd, &dir) == nil && dir.Uid != 0 && unix.Fstatat(fd, name, &entry, unix.AT_SYMLINK_NOFOLLOW) == nil
		// A file with several names may belong elsewhere.
		if found && entry.Uid == 0 && (entry.Nlink == 1 || entry.Mode&unix.S_IFMT == unix.S_IFDIR) {
			_ = unix.Fchownat(fd, name, int(dir.Uid), int(dir.Gid), unix.AT_SYMLINK_NOFOLLOW)
		}
		_ = unix.Close(fd) // nothing was written
	}
}

// keepOwnerOfTree calls keepOwner for a path and all entries below it.
func keepOwnerOfTree(top string) {
	if os.Geteuid() != 0 {
		return
	}
	_ = filepath.WalkDir(top, func(path string, _ fs.DirEntry, _ error) error { // it returns no error
		keepOwner(path)
		return nil
	})
}
