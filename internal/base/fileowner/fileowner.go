//go:build unix

package fileowner

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// Inherit gives a file or directory of root to the owner of the directory that contains it. It does
// nothing unless root runs the process, and nothing in a shared directory, whose owner has no claim to
// the files of others.
func Inherit(path string) error { return inherit(path, false) }

// InheritAlways is Inherit for a directory that holds only the data of its owner, such as that of a
// partition, so that its mode does not matter.
func InheritAlways(path string) error { return inherit(path, true) }

// imageUser runs the container images, and owns their volumes together with group 0.
const imageUser = 65532

// IsShared reports whether a directory is meant for other users, too, because they may write to it.
// Root's group does not count. Neither do the modes of the images' volumes, which are writable only
// so that a container can be started as another user.
func IsShared(dir fs.FileInfo) bool {
	stat := dir.Sys().(*syscall.Stat_t)
	if stat.Uid == imageUser && stat.Gid == 0 {
		return dir.Mode()&fs.ModeSticky != 0 // as /tmp is
	}
	return dir.Mode()&0o002 != 0 || (dir.Mode()&0o020 != 0 && stat.Gid != 0 && !hasPrivateGroup(stat))
}

// hasPrivateGroup reports whether the group of a file has the number or the name of its owner. By
// convention, such a group has no other members.
func hasPrivateGroup(stat *syscall.Stat_t) bool {
	owner, ownerErr := user.LookupId(fmt.Sprint(stat.Uid))
	group, groupErr := user.LookupGroupId(fmt.Sprint(stat.Gid))
	return stat.Gid == stat.Uid || (ownerErr == nil && groupErr == nil && group.Name == owner.Username)
}

func ownerOf(info fs.FileInfo) uint32 { return info.Sys().(*syscall.Stat_t).Uid }

func inherit(path string, alsoShared bool) error {
	if os.Geteuid() != 0 {
		return nil
	}
	path = filepath.Clean(path)
	// With the descriptor, the other user cannot redirect the change by replacing the directory.
	dir, err := os.OpenFile(filepath.Dir(path), os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer dir.Close()
	info, err := dir.Stat()
	if err != nil || ownerOf(info) == 0 || (IsShared(info) && !alsoShared) {
		return err
	}
	if err := giveAway(int(dir.Fd()), filepath.Base(path), info.Sys().(*syscall.Stat_t)); err != nil {
		return &fs.PathError{Op: "chown", Path: path, Err: err}
	}
	return nil
}

// giveAway gives an entry of root to the owner of the directory with the descriptor fd.
func giveAway(fd int, name string, dir *syscall.Stat_t) error {
	var entry unix.Stat_t
	if err := unix.Fstatat(fd, name, &entry, unix.AT_SYMLINK_NOFOLLOW); err != nil || entry.Uid != 0 {
		return err
	}
	// A file with several names may belong elsewhere.
	if entry.Nlink > 1 && entry.Mode&unix.S_IFMT != unix.S_IFDIR {
		return nil
	}
	return unix.Fchownat(fd, name, int(dir.Uid), int(dir.Gid), unix.AT_SYMLINK_NOFOLLOW)
}

// InheritBelow calls InheritAlways for all entries below a directory, parents first. It follows no
// symbolic links below that directory, and continues after an error.
func InheritBelow(dir string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		err = errors.Join(err, InheritAlways(path))
		if e.IsDir() {
			err = errors.Join(err, InheritBelow(path))
		}
	}
	return err
}
