package engine

import (
	"testing"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
)

// Commits wait for the first file of the journal, so it must not queue behind background work.
func TestTheFirstJournalFileWaitsForNoPermit(t *testing.T) {
	var g goroutines
	clock := func() int64 { return 1 }
	d, err := OpenDir(DirOptions{FS: vfs.NewMem(), Path: "/data", Go: g.run, Clock: clock, Disks: &iosched.Disks{Clock: clock}})
	must(t, err)
	permit := d.Disk().Begin(iosched.Maintenance, 1<<30)
	defer func() {
		permit.Cancel()
		g.wg.Wait()
		must(t, d.Close(true))
	}()
	d.journal.Grow()
	wait.For(t, "the first file", func() bool { return d.journal.Usage().Size > 0 })
}

func TestASlowDiskThatIsCongestedJournalsLargerCommits(t *testing.T) {
	for _, x := range []struct {
		fastest, last int64 // durations of commits in ns
		journaled     bool
	}{{2e6, 2e6, false}, {1e6, 1e9, false}, {2e6, 1e9, true}} {
		w := memWorld(t).open()
		l := w.d.Log("t", testID, 0, Config{Durable: true})
		w.commitOne(l)
		w.mustAppend(l, batch(1, 200<<10, w.now), 1)
		w.d.disk = iosched.New(func() int64 { return 1 })
		w.d.disk.Committed(1, x.fastest, true)
		w.d.disk.Committed(1, x.last, true)
		if l.SharesFlush() != x.journaled {
			t.Errorf("want %+v", x)
		}
	}
}
