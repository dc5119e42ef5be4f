package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

func TestFilesOfRootGetTheOwnerOfTheirDirectory(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("only root can give files away")
	}
	const user = 1234
	n, b := serve(t, t.TempDir()), newOwnBucket(t)
	n.create("t", 1)
	n.write("t", 0, "a=1")
	fresh, used := newSite(t, false), newSite(t, false)
	restored, parent := t.TempDir(), t.TempDir()
	used.save(n, new(week)) // these files belong to root, as after an earlier release
	dirs := []string{fresh.dir, used.dir, b.dir, restored, parent}
	for _, dir := range dirs {
		must(t, os.Chown(dir, user, user))
	}
	fresh.save(n, nil)
	used.save(n, nil)
	b.mustSave(n)
	must(t, restoreTo(t, used.dir, restored))
	// These commands create their directories.
	(&site{t: t, dir: filepath.Join(parent, "backups", "prod")}).save(n, nil)
	must(t, restoreTo(t, used.dir, filepath.Join(parent, "node", "data")+"/"))
	for _, dir := range dirs {
		must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			var stat unix.Stat_t
			if unix.Lstat(path, &stat) != nil || stat.Uid != user || stat.Gid != user {
				t.Errorf("%s belongs to %d, %d", path, stat.Uid, stat.Gid)
			}
			return err
		}))
	}
}

// dirOfUser returns a new directory of another user.
func dirOfUser(t *testing.T, group int, mode fs.FileMode) string {
	if os.Geteuid() != 0 {
		t.Skip("only root can give files away")
	}
	dir := t.TempDir()
	must(t, os.Chown(dir, 1234, group))
	must(t, os.Chmod(dir, mode))
	return dir
}

// filesIn describes all entries below a directory.
func filesIn(t *testing.T, dir string) (list string) {
	must(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			list += fmt.Sprintln(path, info.Mode(), info.Size(), "user", info.Sys().(*syscall.Stat_t).Uid)
		}
		return err
	}))
	return list
}

func TestNoOwnerIsInheritedFromASharedFolder(t *testing.T) {
	t.Parallel()
	n := serve(t, t.TempDir())
	n.create("t", 1)
	n.write("t", 0, "a=1")
	for _, mode := range []fs.FileMode{0o777 | fs.ModeSticky, 0o777, 0o770} {
		parent := dirOfUser(t, 50, mode)
		itself, restored := dirOfUser(t, 50, mode), dirOfUser(t, 50, mode)
		below, restoredBelow := filepath.Join(parent, "backups"), filepath.Join(parent, "data")
		for range 2 {
			n.mustSave(filepath.Join(below, "prod"))
			n.saveWith(itself, nil) // it has a note about the takeover
		}
		must(t, restoreTo(t, itself, restored))
		must(t, restoreTo(t, itself, restoredBelow))
		for _, dir := range []string{below, itself, restored, restoredBelow} {
			if files := filesIn(t, dir); strings.Contains(files, "user 1234") {
				t.Errorf("with the mode %v, the owner of the folder has got files:\n%s", mode, files)
			}
		}
	}
}

// useradd often gives a system user and its private group different numbers.
func TestThePrivateGroupDoesNotMakeAFolderShared(t *testing.T) {
	t.Parallel()
	owner, err := user.Lookup("man")
	if err != nil || owner.Uid == owner.Gid {
		t.Skip("the test needs the user man of Debian, whose group has its name and another number")
	}
	uid, _ := strconv.Atoi(owner.Uid)
	gid, _ := strconv.Atoi(owner.Gid)
	dir := dirOfUser(t, gid, 0o770)
	must(t, os.Chown(dir, uid, gid))
	serve(t, t.TempDir()).mustSave(dir)
	if files := filesIn(t, dir); strings.Contains(files, "user 0\n") {
		t.Errorf("root has kept files:\n%s", files)
	}
}

func TestRootNamesAnAbsoluteLinkWithinABackup(t *testing.T) {
	t.Parallel()
	n, dir := serve(t, t.TempDir()), dirOfUser(t, 1234, 0o700)
	n.create("t", 1)
	n.write("t", 0, "a=1")
	n.mustSave(dir)
	link, moved := filepath.Join(dir, recordsName), filepath.Join(dir, "moved")
	must(t, os.Rename(link, moved))
	must(t, os.Symlink(moved, link))
	if _, _, err := n.save(t.Context(), dir, nil); !strings.Contains(fmt.Sprint(err), "symbolic link of user 1234") {
		t.Errorf("the backup ends with %v", err)
	}
	must(t, os.Remove(link))
	must(t, os.Symlink("moved", link))
	n.mustSave(dir)
	must(t, restoreTo(t, dir, t.TempDir()))
}

func TestRootFollowsNoLinkOutOfABackup(t *testing.T) {
	t.Parallel()
	n := serve(t, t.TempDir())
	n.create("t", 1)
	n.write("t", 0, "a=1")
	for _, name := range []string{".", recordsName, recordsName + "/t-0", "states", lockName, manifestName} {
		dir, outside := filepath.Join(dirOfUser(t, 1234, 0o755), "prod"), t.TempDir()
		s := &site{t: t, dir: dir}
		s.save(n, new(week))
		s.save(n, nil)
		target := outside
		if name == lockName || name == manifestName {
			target = filepath.Join(outside, "file")
		}
		must(t, os.RemoveAll(filepath.Join(dir, name)))
		must(t, os.Symlink(target, filepath.Join(dir, name)))
		before := filesIn(t, outside)
		_, _, err := n.save(t.Context(), dir, nil)
		for _, err := range []error{err, restoreTo(t, dir, t.TempDir())} {
			if !strings.Contains(fmt.Sprint(err), "symbolic link of user 1234") {
				t.Errorf("%s: %v", name, err)
			}
		}
		if after := filesIn(t, outside); after != before {
			t.Errorf("root has written behind %s:\n%s", name, after)
		}
	}
}

func TestRootFollowsNoLinkThatAppearsDuringACommand(t *testing.T) {
	t.Parallel()
	dir, data := dirOfUser(t, 1234, 0o700), dirOfUser(t, 1234, 0o700)
	outside := t.TempDir()
	before := filesIn(t, outside)
	replace := func(path string) {
		_ = os.Rename(path, path+".away") // the path may be new
		must(t, os.Symlink(outside, path))
	}
	n := serve(t, t.TempDir())
	n.create("t", 1)
	n.write("t", 0, "a=1")
	n.mustSave(dir)
	_, err := Restore(t.Context(), RestoreOptions{Backup: dir, DataDir: data, Node: Alone, Log: slog.New(slog.DiscardHandler),
		Progress: func(int64) func(int64) {
			replace(filepath.Join(data, stageName))
			return func(int64) {}
		}})
	if after := filesIn(t, outside); err == nil || after != before {
		t.Fatalf("the restore ends with %v, and has written\n%s", err, after)
	}
	n.write("t", 0, "b=1")
	_, _, err = n.save(t.Context(), dir, func(o *Options) {
		o.Keep = new(week) // the state is written after the only new piece
		o.Copied = func(int64) { replace(filepath.Join(dir, "states")) }
	})
	if after := filesIn(t, outside); err == nil || after != before {
		t.Errorf("the backup ends with %v, and has written\n%s", err, after)
	}
}

func TestTheOwnerKeepsAVolumeOfTheImage(t *testing.T) {
	t.Parallel()
	n, source := serve(t, t.TempDir()), t.TempDir()
	n.create("t", 1)
	n.write("t", 0, "a=1")
	n.mustSave(source)
	for _, test := range []struct {
		user, group int
		mode        fs.FileMode
		isTaken     bool
	}{
		{65532, 0, 0o775, false}, // /var/lib/millrace
		{65532, 0, 0o777, false}, // /var/lib/kafka/data
		{1001, 0, 0o770, false},
		{65532, 0, 0o777 | fs.ModeSticky, true}, // /tmp
		{1234, 0, 0o777, true},
		{1234, 50, 0o770, true},
		{0, 65532, 0o775 | fs.ModeSetgid, true},
	} {
		saved, restored := dirOfUser(t, test.group, test.mode), dirOfUser(t, test.group, test.mode)
		must(t, errors.Join(os.Chown(saved, test.user, test.group), os.Chown(restored, test.user, test.group)))
		_, notes := n.saveWith(saved, nil)
		var log strings.Builder
		_, err := Restore(t.Context(), RestoreOptions{Backup: source, DataDir: restored, Node: Alone,
			Log: slog.New(slog.NewTextHandler(&log, nil)), Progress: noProgress})
		must(t, err)
		owner := fmt.Sprintln("user", test.user)
		if test.isTaken {
			owner = "user 0\n"
		}
		for dir, said := range map[string]string{saved: notes, restored: log.String()} {
			files := filesIn(t, dir)
			if strings.Count(files, owner) != strings.Count(files, "\n") || !strings.Contains(strings.SplitN(files, "\n", 2)[0], "rwx------") {
				t.Errorf("%+v: the files are\n%s", test, files)
			}
			if isAnnounced := strings.Contains(said, "root has taken") && strings.Contains(said, dir); isAnnounced != test.isTaken {
				t.Errorf("%+v: the command says %q", test, said)
			}
		}
	}
}
