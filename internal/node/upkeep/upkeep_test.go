package upkeep

import (
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire/record"
)

// node has the partition t-0 of a compacted topic. Each of its three batches has a segment of its
// own and the same key.
type node struct {
	CleanerOptions
	dir string
	p   *replica.Partition
}

func newNode(t *testing.T, settings string) *node {
	t.Helper()
	return newNodeOn(t, vfs.OS, settings)
}

func newNodeOn(t *testing.T, fs vfs.FS, settings string) *node {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := config.Text("log.cleanup.policy=compact\nlog.roll.ms=1\nlog.cleaner.min.cleanable.ratio=0.01\n" + settings)
	must(err)
	n := &node{dir: t.TempDir()}
	var jobs sync.WaitGroup
	run := func(job func()) { jobs.Go(job) }
	dir, err := engine.OpenDir(engine.DirOptions{Path: n.dir, FS: fs, Go: run})
	must(err)
	t.Cleanup(func() {
		jobs.Wait()
		_ = dir.Close(false) // a test may have damaged the log
		jobs.Wait()
	})
	n.CleanerOptions = CleanerOptions{
		Table: replica.NewTable(replica.Options{Dirs: engine.Dirs{dir}, NodeID: 1, Config: c.TopicConfig, Go: run,
			Flush: replica.NewFlusher(replica.FlusherOptions{Go: run, Later: run})}),
		Config:   c,
		Now:      func() int64 { return 1_800_000_000_000 },
		Log:      slog.New(slog.DiscardHandler),
		KeyBytes: func() int64 { return 1 << 20 },
		Copying:  func(*replica.Partition) bool { return false },
	}
	im := meta.Empty()
	apply := func(records []meta.Record, err error) {
		must(err)
		im, err = im.Apply(records, im.Index()+1)
		must(err)
	}
	apply(meta.Bootstrap("cluster"), nil)
	apply(meta.RegisterBroker(im, meta.Broker{ID: 1}))
	records, _ := meta.CreateTopics(im, []meta.NewTopic{{Name: "t", Partitions: 1, ReplicationFactor: 1}}, &meta.Rules{}, func() uint64 { return 7 })
	apply(records, nil)
	n.Table.Apply(meta.Empty(), im)
	n.p = n.Table.Lookup("t", 0)
	for i := range int64(3) {
		var b record.Builder
		b.Add(1_700_000_000_000+1000*i, []byte("key"), make([]byte, spaceCheckBytes))
		batch, _, err := b.Build(nil)
		must(err)
		committed := make(chan error, 1)
		w := &replica.AckWaiter{Done: func(_ *replica.AckWaiter, err error) { committed <- err }}
		_, pending, err := n.p.Append(batch, replica.AppendOptions{All: true}, w)
		for errors.Is(err, engine.ErrWait) {
			n.p.Log().Await(nil)
			_, pending, err = n.p.Append(batch, replica.AppendOptions{All: true}, w)
		}
		if pending {
			err = <-committed
		}
		must(err)
	}
	jobs.Wait()
	return n
}

// No log is cleaned while a cleaning of a deleted topic with the same name may still write to the
// folder.
func TestOneCleaningPerFolder(t *testing.T) {
	n := newNode(t, "")
	c, before := newCleaner(n.CleanerOptions), n.p.Log().Size()
	c.busy[partitionDir{"t", 0}] = true
	if c.next() {
		t.Fatal("two cleanings in one folder")
	}
	c.finished(cleaning{p: n.p})
	if !c.next() {
		t.Fatal("no cleaning was begun")
	}
	if e := <-c.ended; e.err != nil || n.p.Log().Size() >= before {
		t.Errorf("%d bytes of %d are left, %v", n.p.Log().Size(), before, e.err)
	}
}

func TestAPartitionIsNotCleanedWhileItIsCopied(t *testing.T) {
	n := newNode(t, "")
	n.Copying = func(*replica.Partition) bool { return true }
	if c := newCleaner(n.CleanerOptions); c.next() {
		t.Errorf("a cleaning was begun, and ended with %v", (<-c.ended).err)
	}
}

func TestADisabledCleanerLooksAtNoLog(t *testing.T) {
	for enabled, want := range map[string]int{"true": 3, "false": 0} {
		n, looks := newNode(t, "log.cleaner.backoff.ms=1000\nlog.cleaner.enable="+enabled), 0
		n.Copying = func(*replica.Partition) bool { looks++; return true }
		synctest.Test(t, func(*testing.T) {
			c := StartCleaner(n.CleanerOptions)
			time.Sleep(3500 * time.Millisecond)
			c.Stop()
		})
		if looks != want {
			t.Errorf("log.cleaner.enable=%s: %d looks, want %d", enabled, looks, want)
		}
	}
}

func TestAFailedCleaningWaitsForAPauseOrForFreeSpace(t *testing.T) {
	n := newNode(t, "log.cleaner.backoff.ms=600000")
	c := newCleaner(n.CleanerOptions)
	for _, minutes := range []time.Duration{10, 20, 40, 60, 60} {
		c.finished(cleaning{p: n.p, err: engine.ErrWait})
		if got := c.postponed[n.p].pause; got != minutes*time.Minute || !c.isPostponed(n.p) {
			t.Errorf("a pause of %v, want %d minutes", got, minutes)
		}
	}
	const before = 1 << 50
	c.finished(cleaning{n.p, engine.ErrDiskFull, before})
	c.finished(cleaning{n.p, engine.ErrDiskFull, 0}) // the files of another cleaning were not freed yet
	x := c.postponed[n.p]
	if x.enoughFree <= before {
		t.Errorf("the next attempt begins with %d free bytes, although %d were too few", x.enoughFree, before)
	}
	x.enoughFree = min(x.enoughFree, 1) // as if files had been deleted
	c.postponed[n.p] = x
	if c.isPostponed(n.p) {
		t.Error("the log waits although the disk has room")
	}
}

// fullDisk has no room for producers.
type fullDisk struct{ vfs.FS }

func (fullDisk) FreeBytes(string) (int64, error)  { return 100 << 20, nil }
func (fullDisk) TotalBytes(string) (int64, error) { return 10 << 30, nil }

// Compaction may be the only way to make room on a disk that refuses producers.
func TestACleaningMayUseADiskThatStaysFull(t *testing.T) {
	n := newNodeOn(t, fullDisk{vfs.OS}, "log.cleaner.backoff.ms=1")
	c := newCleaner(n.CleanerOptions)
	c.finished(cleaning{n.p, engine.ErrDiskFull, 0})
	if c.next() {
		t.Fatalf("a cleaning was begun before the files of the last one were freed, and ended with %v", (<-c.ended).err)
	}
	c.filledAt = c.filledAt.Add(-freeingTime)
	if !c.next() {
		t.Fatal("no cleaning was begun")
	}
	if e := <-c.ended; e.err != nil {
		t.Error(e.err)
	}
}
