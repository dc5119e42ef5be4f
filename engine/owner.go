package engine

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/vfs"
)

// OwnerName is a file with the absolute path of a log directory. It lies in that log directory, and
// in each partition directory that is a symbolic link. A copy of the log directory that has kept
// the links has the same IDs as the original, so only the path tells the two apart.
const OwnerName = "millrace-owner"

// SharedFilesError means that a symbolic link leads to files of another log directory.
type SharedFilesError struct {
	Path  string // the partition directory or segment in this log directory
	Owner string // the partition directory or segment in the other log directory
}

func (e *SharedFilesError) Error() string {
	return fmt.Sprintf("%s is a symbolic link to files that belong to %s, and writes to one would damage the other: "+
		"copy a data directory with cp -aL or rsync -aL, which follow links; if the other directory is not needed any more, rename it", e.Path, e.Owner)
}

// CheckLinks returns a *SharedFilesError if a log directory shares a partition directory or a
// segment with the log directory that owns it. It changes nothing.
func CheckLinks(fsys vfs.FS, path string) error {
	fsys = vfs.OrOS(fsys)
	entries, err := fsys.ReadDir(path)
	if err != nil {
		return err
	}
	_, err = checkOwners(fsys, path, entries)
	return err
}

// claimDirs refuses a log directory with links into another one. Otherwise it stores its own path
// as that of the owner.
func (d *Dir) claimDirs(entries []fs.DirEntry) error {
	unclaimed, err := checkOwners(d.fs, d.o.Path, entries)
	if err != nil || len(unclaimed) == 0 {
		return err
	}
	own, err := filepath.Abs(d.o.Path)
	if err == nil {
		own, err = filepath.EvalSymlinks(own)
	}
	if err != nil {
		return nil // a file system that the operating system does not know has no links
	}
	for _, partitionDir := range unclaimed {
		// A start must succeed on a full disk, and with a partition on a read-only one.
		_ = replaceFile(d.fs, join(partitionDir, OwnerName), []byte(own+"\n"), false)
	}
	return nil
}

// checkOwners does the work of CheckLinks. It also returns the partition directories that do not
// name this log directory as their owner. It reads the partition directories only in a new copy of
// a log directory.
func checkOwners(fsys vfs.FS, path string, entries []fs.DirEntry) (unclaimed []string, err error) {
	self, err := fsys.Stat(path)
	if err != nil || vfs.Device(self) == 0 { // vfs.Mem has no devices and no links
		return nil, err
	}
	// otherOwner returns the owner of a partition directory if that is another log directory, and
	// it still exists.
	otherOwner := func(partitionDir string) string {
		b, _ := readFile(fsys, join(partitionDir, OwnerName))
		owner := strings.TrimRight(string(b), "\r\n")
		info, err := fsys.Stat(owner)
		if err == nil && os.SameFile(info, self) {
			return ""
		}
		unclaimed = append(unclaimed, partitionDir)
		if err != nil {
			return ""
		}
		return owner
	}
	original := otherOwner(path)
	for _, e := range entries {
		if _, _, ok := logstate.ParseDirName(e.Name()); !e.IsDir() || (!ok && !strings.HasSuffix(e.Name(), deleteDirSuffix)) {
			continue
		}
		owners := []string{original, ""}
		if vfs.IsLink(e) {
			owners[1] = otherOwner(join(path, e.Name()))
		}
		for _, owner := range owners {
			if owner == "" {
				continue
			}
			if err := checkApart(fsys, join(path, e.Name()), join(owner, e.Name())); err != nil {
				return nil, err
			}
		}
	}
	return unclaimed, nil
}

// checkApart returns a *SharedFilesError if two partition directories are the same, or if a linked
// segment of the first one is also in the second.
func checkApart(fsys vfs.FS, ours, theirs string) error {
	same := func(name string) error {
		a, aerr := fsys.Stat(join(ours, name))
		b, berr := fsys.Stat(join(theirs, name))
		if aerr == nil && berr == nil && os.SameFile(a, b) {
			return &SharedFilesError{join(ours, name), join(theirs, name)}
		}
		return nil
	}
	if err := same(""); err != nil {
		return err
	}
	entries, _ := fsys.ReadDir(ours) // a partition directory that cannot be read takes only its log offline
	for _, e := range entries {
		if vfs.IsLink(e) {
			if err := same(e.Name()); err != nil {
				return err
			}
		}
	}
	return nil
}
