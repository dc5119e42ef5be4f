package backup

import (
	"fmt"
	"os"
	"strings"
	"syscall"

	"github.com/millrace/millrace/internal/base/fileowner"
	"github.com/millrace/millrace/internal/storage/objstore"
)

// keepOwner gives files and directories of root to the owner of the directory that contains them.
// It ignores errors, so a root that may not do so, as in some containers, still gets its backup.
func keepOwner(paths ...string) {
	for _, path := range paths {
		_ = fileowner.Inherit(path)
	}
}

// keepOwnerOfTree is keepOwner for a path and all entries below it. It follows no symbolic links.
func keepOwnerOfTree(top string) {
	keepOwner(top)
	if info, err := os.Lstat(top); err == nil && info.IsDir() {
		_ = fileowner.InheritBelow(top)
	}
}

// restrict lets only the owner of a directory use it. If root is about to put the first files into a
// shared directory, it takes the directory, whose owner would otherwise get these files. It passes
// a sentence about that to announce, because a node or a scheduled backup may now be locked out.
func restrict(t tree, path string, isNew bool, announce func(string)) error {
	dir, err := t.OpenFile(".", os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer dir.Close()
	if info, err := dir.Stat(); err == nil && isNew && os.Geteuid() == 0 && fileowner.IsShared(info) {
		was := info.Sys().(*syscall.Stat_t)
		// A root that may not take the directory cannot give files away either.
		if dir.Chown(0, 0) == nil {
			announce(fmt.Sprintf("root has taken %s, because several users could write to it (owner %d:%d, mode %o); "+
				"if another user runs the node or the backups, give it to that user with chown -R", path, was.Uid, was.Gid, was.Mode&0o7777))
		}
	}
	return dir.Chmod(0o700)
}

// checkLocalLinks is fileowner.CheckLinks for a folder of a bucket that is a directory.
func checkLocalLinks(s objstore.Store) error {
	if dir, isLocal := strings.CutPrefix(s.String(), "file://"); isLocal {
		return fileowner.CheckLinks(dir)
	}
	return nil
}
