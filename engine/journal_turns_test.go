package engine

import (
	"testing"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
)

// Commits wait for the first file of the journal, so it must not queue behind background work.
func TestTheFirstJournalFileWaitsForNoTurn(t *testing.T) {
	var g goroutines
	clock := func() int64 { return 1 }
	d, err := OpenDir(DirOptions{FS: vfs.NewMem(), Path: "/data", Go: g.run, Clock: clock, Disks: &iosched.Disks{Clock: clock}})
	must(t, err)
	turn := d.Disk().Begin(iosched.Maintenance, 1<<30)
	defer func() {
		turn.Cancel()
		g.wg.Wait()
		must(t, d.Close(true))
	}()
	d.journal.Grow()
	wait.For(t, "the first file", func() bool { return d.journal.Usage().Size > 0 })
}
