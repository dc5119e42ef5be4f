package crash

import (
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// aioRound is the number of faults on one set of disks. Each life has to wait for its journal.
const aioRound = 25

// Each kill and each power cut hits a node that has written its journal with Linux AIO in this life.
func TestFaultsWithAIO(t *testing.T) {
	t.Parallel()
	for name, kinds := range map[string][]string{"ext4": {"ext4"}, "xfs": {"xfs"}, "three": {"ext4", "xfs", "ext4 without journal"}} {
		t.Run(name, func(t *testing.T) { faultsUnderLightLoad(t, kinds, "") })
	}
}

// The same faults hit a node whose seccomp policy forbids one of the calls of Linux AIO.
func TestFaultsWithoutAIO(t *testing.T) {
	t.Parallel()
	for _, call := range []string{"io_setup", "io_submit"} {
		t.Run(call, func(t *testing.T) { faultsUnderLightLoad(t, []string{"ext4"}, call) })
	}
}

// faultsUnderLightLoad runs a node for each kind of disk. Without separate disks all faults are kills.
func faultsUnderLightLoad(t *testing.T, kinds []string, forbidden string) {
	if *cuts == 0 {
		t.Skip("SKIPPED: it runs only for -cuts; test/e2e has a short form")
	}
	t.Parallel()
	rounds(t, *cuts, aioRound, func(t *testing.T, _, n int) {
		r := random(t)
		var disks []*disk
		var dirs []string
		for _, kind := range kinds {
			at := t.TempDir()
			if missing == "" {
				d := newDisk(t, kind, 512)
				disks = append(disks, d)
				at = d.at
			}
			brokertest.SkipWithoutAIO(t, at)
			dirs = append(dirs, filepath.Join(at, "data"))
		}
		nodes := newNodes(t, dirs, "millrace.admin.listener=127.0.0.1:0")
		if forbidden != "" {
			nodes[0].Forbid(forbidden)
		}
		var hit []int
		var lives, powerCuts, withAIO int
		prepare := func(p *producer) {
			hit = r.Perm(len(nodes))[:1+r.IntN(len(nodes))]
			lives++
			p.awaitJournals(nodes[hit[0] : hit[0]+1])
			if forbidden != "" {
				awaitRefusedAIO(p, nodes[0], lives)
			} else if awaitAsyncFlush(nodes[hit[0]]) {
				withAIO++
			}
		}
		surviveAfter(t, r, nodes, n, prepare, func(i int) {
			cut := disks != nil && i%3 > 0
			for _, j := range hit {
				if cut {
					freeze(nodes[j])
					disks[j].cut(r, i%3 == 1)
				}
			}
			for _, j := range hit {
				nodes[j].Kill()
			}
			if cut {
				reboot(r)
				powerCuts++
			}
			for _, j := range hit {
				if cut {
					disks[j].back()
				}
				nodes[j].Start()
			}
			for _, j := range hit {
				nodes[j].AwaitReady()
			}
		})
		t.Logf("%d kills and %d power cuts, %d of them directly after a write with AIO", n-powerCuts, powerCuts, withAIO)
	})
}

const (
	flushes      = "millrace_journal_flushes_total"
	asyncFlushes = "millrace_journal_async_flushes_total"
)

// awaitAsyncFlush waits for the next write with AIO. It returns false if the node has used AIO in this
// life, and now writes without it. A node does that for a minute after some writes have ended at once.
func awaitAsyncFlush(b *node) (flushed bool) {
	b.T.Helper()
	before := b.Scrape("/metrics")
	wait.For(b.T, "a write with AIO", func() bool {
		now := b.Scrape("/metrics")
		flushed = now[asyncFlushes] > before[asyncFlushes]
		return flushed || (now[asyncFlushes] > 0 && now[flushes] > before[flushes]+300)
	})
	return flushed
}

// awaitRefusedAIO waits until the node has tried to set up AIO in this life, and then for more records.
func awaitRefusedAIO(p *producer, b *node, life int) {
	b.T.Helper()
	wait.For(b.T, "an attempt to use AIO", func() bool { return b.HasAIO() || said(b, brokertest.NoAIO) >= life })
	p.more(100)
	if count := b.Scrape("/metrics")[asyncFlushes]; count > 0 {
		b.T.Fatalf("%.0f writes have used AIO, which is forbidden", count)
	}
}
