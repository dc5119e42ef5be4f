package scrub

import (
	"errors"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire/record"
)

// node has two partitions with 20 batches of 100 kB each, on a disk in memory.
type node struct {
	t    *testing.T
	fs   *vfs.Mem
	im   *meta.Image
	jobs sync.WaitGroup
	*Scrubber
}

func (n *node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func newNode(t *testing.T) *node {
	n := &node{t: t, fs: vfs.NewMem(), im: meta.Empty()}
	apply := func(records []meta.Record, err error) {
		n.must(err)
		n.im, err = n.im.Apply(records, n.im.Index()+1)
		n.must(err)
	}
	apply(meta.Bootstrap("cluster"), nil)
	apply(meta.RegisterBroker(n.im, meta.Broker{ID: 1}))
	records, _ := meta.CreateTopics(n.im, []meta.NewTopic{{Name: "t", Partitions: 2, ReplicationFactor: 1}}, &meta.Rules{}, func() uint64 { return 7 })
	apply(records, nil)
	n.start()
	t.Cleanup(n.close)
	for i := range int32(40) {
		var b record.Builder
		b.Add(1_700_000_000_000, nil, []byte(strings.Repeat("v", 100_000)))
		batch, _, err := b.Build(nil)
		n.must(err)
		p := n.o.Table.Lookup("t", i%2)
		for _, _, err = p.Append(batch, replica.AppendOptions{}, nil); errors.Is(err, engine.ErrWait); {
			p.Log().Await(nil)
			_, _, err = p.Append(batch, replica.AppendOptions{}, nil)
		}
		n.must(err)
	}
	return n
}

func (n *node) start() {
	c, err := config.Text("")
	n.must(err)
	run := func(job func()) { n.jobs.Go(job) }
	log := slog.New(slog.DiscardHandler)
	dir, err := engine.OpenDir(engine.DirOptions{FS: n.fs, Path: "/d", Go: run, Log: log})
	n.must(err)
	table := replica.NewTable(replica.Options{Dirs: engine.Dirs{dir}, NodeID: 1, Config: c.TopicConfig, Go: run, Log: log,
		Flush: replica.NewFlusher(replica.FlusherOptions{Go: run, Later: run})})
	table.Apply(meta.Empty(), n.im)
	n.Scrubber = New(Options{NodeID: 1, FS: n.fs, Dirs: engine.Dirs{dir}, Table: table, Image: func() *meta.Image { return n.im }, Log: log})
	n.Start()
	synctest.Wait()
}

func (n *node) close() {
	n.Stop()
	n.jobs.Wait()
	n.must(n.o.Dirs[0].Close(true))
	n.jobs.Wait()
}

func (n *node) restart() {
	n.close()
	n.start()
}

// after lets time of the bubble pass.
func (n *node) after(d time.Duration) observe.Scrub {
	time.Sleep(d)
	synctest.Wait()
	return n.Status()
}

func (n *node) overwrite(name string, at int64) {
	f, err := n.fs.OpenFile(name, os.O_RDWR, 0)
	n.must(err)
	_, err = f.WriteAt([]byte("X"), at)
	n.must(errors.Join(err, f.Close()))
}

func TestASmallNodeIsCheckedSoonAndThenWeekly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		first := n.after(afterStart + time.Minute)
		if first.Ended != 1 || first.Bytes < 4_000_000 || first.CheckedAt.IsZero() || len(first.Findings) > 0 {
			t.Fatalf("after the first pass: %+v", first)
		}
		n.restart()
		if s := n.after(every - time.Hour); s.Begun != 1 || !n.CheckedAt().Equal(first.CheckedAt) {
			t.Fatalf("after a restart: %+v", s)
		}
		if s := n.after(2 * time.Hour); s.Ended != 2 || s.CheckedAt.Sub(first.CheckedAt) != every {
			t.Fatalf("after a week: %+v", s)
		}
		n.overwrite("/d/"+fileName, 12)
		n.restart()
		if s := n.Status(); s.Begun != 0 || !s.CheckedAt.IsZero() {
			t.Fatalf("with a damaged file: %+v", s)
		}
	})
}

func TestAPassKeepsItsPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.Begin(observe.ScrubOrder{Rate: 100_000})
		before := n.after(30 * time.Second)
		if before.Ended != 0 || before.Bytes < 2_500_000 || before.Bytes > 3_500_000 {
			t.Fatalf("after 30 s at 100 kB/s: %+v", before)
		}
		n.restart()
		if s := n.after(20 * time.Second); s.Begun != 1 || s.Ended != 1 || s.Bytes/100_000 != 40 {
			t.Fatalf("each batch should be read once: %+v", s)
		}
	})
}

func TestDamageIsFoundAndKnownAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.restart()
		n.overwrite("/d/t-1/00000000000000000000.log", 750_000)
		n.Begin(observe.ScrubOrder{})
		want := observe.ScrubFinding{Topic: "t", Partition: 1, Offset: 7, Alone: true}
		if s := n.after(0); s.Ended != 1 || len(s.Findings) != 1 || s.Findings[0] != want || s.Bytes/100_000 != 40 {
			t.Fatalf("the pass: %+v", s)
		}
		n.restart()
		if s := n.Status(); len(s.Findings) != 1 || s.Findings[0] != want || !n.o.Table.Lookup("t", 1).Log().Damaged() {
			t.Fatalf("after a restart: %+v", s)
		}
	})
}
