//go:build linux && !386 && !arm

package servercmd

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/vfs"
)

func TestAStartWaitsForAnEndingProcessButNotForARunningOne(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, ".lock")
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		awaitPredecessor([]string{dir})
		if waited := time.Since(began); waited != 0 {
			t.Errorf("a free directory has taken %v", waited)
		}
		lock, err := vfs.OS.Lock(name)
		if err != nil {
			t.Fatal(err)
		}
		awaitPredecessor([]string{dir})
		if waited := time.Since(began); waited != predecessorEnds {
			t.Errorf("a running server has taken %v", waited)
		}
		began = time.Now()
		time.AfterFunc(32*time.Millisecond, func() { _ = lock.Close() })
		awaitPredecessor([]string{dir})
		if waited := time.Since(began); vfs.Locked(name) || waited > 50*time.Millisecond {
			t.Errorf("an ending server has taken %v", waited)
		}
	})
}
