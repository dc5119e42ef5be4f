package engine

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/internal/vfs"
)

type volumeSyncCounter struct {
	vfs.FS
	syncs int
}

func (c *volumeSyncCounter) SyncFS(name string) error {
	c.syncs++
	return c.FS.SyncFS(name)
}

func TestOnlyTheFirstStartOfACopySyncsTheVolume(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	copied := filepath.Join(t.TempDir(), "copy")
	syncsOfStart := func(path string) int {
		counter := &volumeSyncCounter{FS: vfs.OS}
		w := newWorld(t, counter, path).open()
		defer w.close()
		return counter.syncs
	}
	syncsOfStart(data)
	if n := syncsOfStart(data); n != 0 {
		t.Errorf("the start of the original synced the volume %d times", n)
	}
	must(t, exec.Command("cp", "-a", data, copied).Run())
	must(t, exec.Command("touch", "-m", "-d", "1 hour ago", filepath.Join(copied, tableName)).Run()) // file times are coarse
	for start, want := range []int{1, 0} {
		if n := syncsOfStart(copied); n != want {
			t.Errorf("start %d of the copy synced the volume %d times, want %d", start+1, n, want)
		}
	}
}
