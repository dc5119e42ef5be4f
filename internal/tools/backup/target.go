package backup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
)

// stageName is the directory in which a restore writes a data directory. A server refuses a
// directory that has it and no meta.properties. It lies inside the data directory, which may be a
// mount point.
const stageName = "unfinished-restore"

// identityName is the file that makes a directory a data directory, so it is moved last.
const identityName = "meta.properties"

// target is a data directory that is being restored.
type target struct {
	path, stage string
	lock        *os.File
	moving      bool // finish has begun to move the entries
}

// openTarget locks a new or empty directory. It removes the files of an interrupted restore.
func openTarget(path, backup string) (t *target, err error) {
	if inside(path, backup) {
		return nil, problem("inside_backup", "use a directory outside of it", "%s is inside of the backup %s", path, backup)
	}
	if _, err := os.Stat(path); err != nil && strings.Contains(path, ",") { // it looks like a value of log.dirs
		return nil, problem("several_dirs", "restore into the first one, start the node with all of them in log.dirs, and run millrace cluster rebalance",
			"%s names several directories, but a restore writes one", path)
	}
	if err := makePrivate(path); err != nil {
		return nil, err
	}
	t = &target{path: path, stage: filepath.Join(path, stageName)}
	if t.lock, err = os.Open(path); err != nil {
		return nil, err
	}
	if err := t.prepare(); err != nil {
		_ = vfs.CloseLocked(t.lock) // nothing was written
		return nil, err
	}
	return t, nil
}

func (t *target) prepare() error {
	// Some network file systems cannot lock a directory. The engine still locks the stage there.
	if err := unix.Flock(int(t.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		return problem("in_use", "wait until that command has ended", "another restore is writing %s", t.path)
	}
	entries, err := os.ReadDir(t.path)
	if err != nil {
		return err
	}
	if name := firstForeign(slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return e.Name() == stageName })); name != "" {
		return problem("not_empty", "a restore replaces no files: use a new directory, or move the contents of this one away",
			"%s is not empty: it contains %s", t.path, name)
	}
	if err := os.RemoveAll(t.stage); err != nil {
		return err
	}
	// The mount point of a volume may belong to another user, who has chosen its mode.
	if err := os.Chmod(t.path, 0o700); err != nil && !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return os.Mkdir(t.stage, 0o700)
}

// inside reports whether a path is a directory or lies below it.
func inside(path, dir string) bool {
	info, err := os.Stat(dir)
	if err != nil {
		return false
	}
	for path, _ = filepath.Abs(path); ; path = filepath.Dir(path) {
		if here, err := os.Stat(path); err == nil && os.SameFile(here, info) {
			return true
		}
		if path == filepath.Dir(path) {
			return false
		}
	}
}

// finish makes the stage durable and moves its entries to the data directory.
func (t *target) finish() error {
	keepOwnerOfTree(t.stage)
	entries, err := os.ReadDir(t.stage)
	if err == nil {
		err = vfs.OS.SyncFS(t.stage)
	}
	if err != nil {
		return err
	}
	move := func(name string) error { return os.Rename(filepath.Join(t.stage, name), filepath.Join(t.path, name)) }
	t.moving = true
	for _, e := range entries {
		if name := e.Name(); name != identityName && name != engine.OwnerName {
			if err := move(name); err != nil {
				return err
			}
		}
	}
	if err := vfs.OS.SyncDir(t.path); err != nil {
		return err
	}
	if err := move(identityName); err != nil {
		return err
	}
	if err := os.RemoveAll(t.stage); err != nil {
		return err
	}
	return vfs.OS.SyncFS(t.path)
}

// close removes the files of a restore that has failed, and releases the lock.
func (t *target) close() {
	if !t.moving {
		_ = os.RemoveAll(t.stage) // the next restore removes them, too
	}
	_ = vfs.CloseLocked(t.lock) // nothing was written to it
}
