//go:build linux && !386 && !arm

package logcmd

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/storage/inspect"
	"github.com/millrace/millrace/internal/vfs"
)

// root often repairs the logs of a broker that runs as another user. This broker must be able to
// write to the files afterwards.
func TestRepairedFilesBelongToTheBroker(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can give files away")
	}
	const broker = 1234
	dir := filepath.Join(t.TempDir(), "logs")
	if err := inspect.Synth(vfs.OS, dir, 1, []inspect.Class{inspect.Checksum, inspect.BadIndex}); err != nil {
		t.Fatal(err)
	}
	each := func(do func(path string)) {
		if err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error { do(path); return err }); err != nil {
			t.Fatal(err)
		}
	}
	each(func(path string) {
		if err := os.Chown(path, broker, broker); err != nil {
			t.Fatal(err)
		}
	})
	c := newRepair()
	c.SetArgs([]string{dir, "--yes"})
	if err := c.ExecuteContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	each(func(path string) {
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if owner := info.Sys().(*syscall.Stat_t); owner.Uid != broker || owner.Gid != broker {
			t.Errorf("%s belongs to %d, %d", path, owner.Uid, owner.Gid)
		}
	})
}
