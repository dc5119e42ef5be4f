package vfs

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// OS follows symbolic links. In two places package os does not: here ReadDir describes the target
// of a link, and Remove removes the target as well, so that its disk space becomes free.

// ErrNoTarget means that a name is a symbolic link without a target. It is not an fs.ErrNotExist,
// because the name exists. Often the target is on a disk that is not mounted.
var ErrNoTarget = errors.New("the symbolic link leads to nothing")

// Own is a flag of FS.OpenFile for a file that will be changed in place. If the file has other
// names (hard links), this name first gets a copy of its own, because a backup or another program
// may use the other names.
const Own = 1 << 30

// linked is the entry of a symbolic link, with the description of its target.
type linked struct{ fs.DirEntry }

// IsLink reports whether an entry of ReadDir is a symbolic link.
func IsLink(e fs.DirEntry) bool {
	_, followed := e.(linked)
	return followed || e.Type()&fs.ModeSymlink != 0
}

// Device returns the number of the file system that holds a file, or 0 if it is unknown.
func Device(info fs.FileInfo) uint64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return uint64(st.Dev)
	}
	return 0
}

func (o osFS) ReadDir(name string) ([]os.DirEntry, error) {
	entries, err := o.ReadDirNoFollow(name)
	for i, e := range entries {
		if e.Type()&fs.ModeSymlink == 0 {
			continue
		}
		// Without a target the entry stays a link, which is neither a file nor a directory.
		if info, err := os.Stat(filepath.Join(name, e.Name())); err == nil {
			entries[i] = linked{fs.FileInfoToDirEntry(info)}
		}
	}
	return entries, err
}

func (osFS) ReadDirNoFollow(name string) ([]os.DirEntry, error) {
	entries, err := os.ReadDir(name)
	return entries, refusal(missing(name, err))
}

func (osFS) Stat(name string) (os.FileInfo, error) {
	info, err := os.Stat(name)
	return info, missing(name, err)
}

func (osFS) MkdirAll(name string, perm os.FileMode) error {
	err := os.MkdirAll(name, perm)
	if errors.Is(err, fs.ErrExist) {
		err = missing(name, &os.PathError{Op: "mkdir", Path: name, Err: fs.ErrNotExist})
	}
	return refusal(err)
}

// Remove removes the target of a link before the link itself. After a crash in between, the link
// can be removed again. A directory that is not empty stays, as without a link.
func (osFS) Remove(name string) error {
	if _, err := os.Readlink(name); err == nil {
		if target, err := filepath.EvalSymlinks(name); err == nil {
			if err := os.Remove(target); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return os.Remove(name)
}

func (osFS) SetModTime(name string, t time.Time) error { return os.Chtimes(name, t, t) }

// missing converts an fs.ErrNotExist to ErrNoTarget if the name, or its directory, is a link
// without a target.
func missing(name string, err error) error {
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, link := range []string{name, filepath.Dir(name)} {
		if target, lerr := os.Readlink(link); lerr == nil {
			if _, serr := os.Stat(link); serr != nil {
				return &os.PathError{Op: "open", Path: link, Err: fmt.Errorf("%w: %s is not there", ErrNoTarget, target)}
			}
		}
	}
	return err
}

// ownCopy durably replaces a file by a copy with the same time and permissions.
func ownCopy(name string) error {
	name, err := filepath.EvalSymlinks(name)
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(filepath.Dir(name))
	if err != nil {
		return err
	}
	defer root.Close()
	return ownCopyIn(root, filepath.Base(name))
}

// ownCopyIn is ownCopy for a name in a root.
func ownCopyIn(root *os.Root, name string) error {
	from, err := root.Open(name)
	if err != nil {
		return err
	}
	defer from.Close()
	info, err := from.Stat()
	if err != nil {
		return err
	}
	tmp := name + ".tmp"
	to, err := root.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, info.Mode().Perm())
	if err != nil {
		return err
	}
	err = copyUncached(to, from)
	if err == nil {
		err = root.Chtimes(tmp, info.ModTime(), info.ModTime())
	}
	if err == nil {
		err = syncError(to.Sync())
	}
	err = cmp.Or(err, to.Close())
	if err == nil {
		err = root.Rename(tmp, name)
	}
	if err != nil {
		_ = root.Remove(tmp) // the first error is the one to report
		return fmt.Errorf("copy %s, which has other names: %w", from.Name(), err)
	}
	// Otherwise a power cut could bring back the old file, without later appends.
	return OS.SyncDir(filepath.Dir(from.Name()))
}

// copyUncached copies a file. It leaves only a small one in the page cache.
func copyUncached(to, from *os.File) error {
	const step = 4 << 20
	for at := int64(0); ; at += step {
		n, err := io.CopyN(to, from, step)
		if err == io.EOF && at == 0 {
			return nil
		} else if err != nil && err != io.EOF {
			return err
		}
		if err := to.Sync(); err != nil {
			return syncError(err)
		}
		for _, f := range []*os.File{from, to} {
			DropPages(&osFile{fd: int(f.Fd())}, nil, at, step)
		}
		if n < step {
			return nil
		}
	}
}
