package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/fileowner"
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
	path  string
	files tree
	lock  *os.File
	// stage is the path for the writes to the stage. In the directory of another user, who could put
	// a link in its place, the path leads through the descriptor openStage.
	stage     string
	openStage *os.File
	moving    bool // finish has begun to move the entries
}

// openTarget locks a new or empty directory. It removes the files of an interrupted restore.
func openTarget(path, backup string, note func(string)) (t *target, err error) {
	if inside(path, backup) {
		return nil, problem("inside_backup", "use a directory outside of it", "%s is inside of the backup %s", path, backup)
	}
	if _, err := os.Stat(path); err != nil && strings.Contains(path, ",") { // it looks like a value of log.dirs
		return nil, problem("several_dirs", "restore into the first one, start the node with all of them in log.dirs, and run millrace cluster rebalance",
			"%s names several directories, but a restore writes one", path)
	}
	t = &target{path: path, stage: filepath.Join(path, stageName)}
	if t.files, err = createTree(path); err != nil {
		return nil, err
	}
	if t.lock, err = t.files.OpenFile(".", os.O_RDONLY, 0); err == nil {
		err = t.prepare(note)
	}
	if err != nil {
		t.release()
		return nil, err
	}
	return t, nil
}

func (t *target) prepare(note func(string)) error {
	// Some network file systems cannot lock a directory. The engine still locks the stage there.
	if err := unix.Flock(int(t.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		return problem("in_use", "wait until that command has ended", "another restore is writing %s", t.path)
	}
	entries, err := readDirIn(t.files, ".")
	if err != nil {
		return err
	}
	if name := firstForeign(slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return e.Name() == stageName })); name != "" {
		return problem("not_empty", "a restore replaces no files: use a new directory, or move the contents of this one away",
			"%s is not empty: it contains %s", t.path, name)
	}
	if err := t.files.RemoveAll(stageName); err != nil {
		return err
	}
	// The mount point of a volume may belong to another user, who has chosen its mode.
	if err := restrict(t.files, t.path, true, note); err != nil && !errors.Is(err, fs.ErrPermission) {
		return err
	}
	if err := t.files.Mkdir(stageName, 0o700); err != nil || !fileowner.IsForeign(t.path) {
		return err
	}
	if t.openStage, err = t.files.OpenFile(stageName, os.O_RDONLY, 0); err != nil {
		return err
	}
	if pinned := fmt.Sprint("/proc/self/fd/", t.openStage.Fd()); inside(pinned, t.stage) { // /proc may be missing
		t.stage = pinned
	}
	return nil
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
	keepOwnerOfTree(filepath.Join(t.path, stageName))
	entries, err := readDirIn(t.files, stageName)
	if err == nil {
		err = vfs.OS.SyncFS(t.stage)
	}
	if err != nil {
		return err
	}
	move := func(name string) error { return t.files.Rename(filepath.Join(stageName, name), name) }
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
	if err := t.files.RemoveAll(stageName); err != nil {
		return err
	}
	return vfs.OS.SyncFS(t.path)
}

// close removes the files of a restore that has failed, and releases the lock.
func (t *target) close() {
	if !t.moving {
		_ = t.files.RemoveAll(stageName) // the next restore removes them, too
	}
	t.release()
}

// release closes the handles of the directories, to which nothing was written.
func (t *target) release() {
	if t.lock != nil {
		_ = vfs.CloseLocked(t.lock)
	}
	_ = t.openStage.Close() // it may be nil
	_ = t.files.Close()
}
