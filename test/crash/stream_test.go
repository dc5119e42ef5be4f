package crash

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/logtest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// streamRound is the number of faults on one set of disks, which have room for about 25.
const streamRound = 10

// Kills and power cuts hit nodes while their batches bypass the page cache. Half of them come
// while acknowledged batches are only in the journal.
func TestStreamsSurvive(t *testing.T) {
	needDisks(t)
	t.Parallel()
	for name, kinds := range map[string][]string{"ext4": {"ext4"}, "xfs": {"xfs"}, "three": {"ext4", "xfs", "ext4 without journal"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rounds(t, (*cuts+1)/2, streamRound, func(t *testing.T, _, n int) { streamUnderFaults(t, kinds, n) })
		})
	}
}

func streamUnderFaults(t *testing.T, kinds []string, faults int) {
	r := random(t)
	var disks []*disk
	var dirs []string
	for _, kind := range kinds {
		d := newDisk(t, kind, 512)
		disks, dirs = append(disks, d), append(dirs, filepath.Join(d.at, "data"))
	}
	// With this budget a log writes directly after 512 KiB, and the buffers are used many times.
	nodes := newNodes(t, dirs, "millrace.page.cache.bytes=16777216")
	brokertest.StartAll(nodes...)
	segment, inSync := "4000000", strconv.Itoa(min(len(nodes), 2))
	createTopic(t, nodes, map[string]*string{"segment.bytes": &segment, "min.insync.replicas": &inSync})
	p := newProducerOf(t, nodes, [partitions]int64{}, largeValue, 100)
	for i := range faults {
		hit := r.Perm(len(nodes))[:1+r.IntN(len(nodes))]
		wait.For(t, "direct writes", func() bool { return writesDirectly(nodes[hit[0]]) })
		p.more(1 + r.Int64N(200))
		time.Sleep(time.Duration(r.IntN(2000)) * time.Microsecond) // any moment between two acknowledgements
		// This is true for a kill, a torn power cut and a plain one.
		if i%6 < 3 {
			p.awaitJournals(nodes[hit[0] : hit[0]+1])
			freezeWhileOnlyInJournal(t, nodes[hit[0]])
		}
		cut := i%3 > 0
		for _, j := range hit {
			if cut {
				freeze(nodes[j])
				disks[j].cut(r, i%2 == 1)
			}
		}
		for _, j := range hit {
			nodes[j].Kill()
		}
		if cut {
			reboot(r)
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
	}
	p.end()
	records := verifyValues(t, nodes, p.sent, largeValue)
	brokertest.StopAll(nodes...)
	t.Logf("%d times; %d records acknowledged, each there once and in order", faults, records)
}

// freezeWhileOnlyInJournal stops the process at a moment when its journal has batches that the
// segment files lack.
func freezeWhileOnlyInJournal(t *testing.T, n *node) {
	t.Helper()
	wait.For(t, "batches that only the journal has", func() bool {
		freeze(n)
		if logtest.OnlyInJournal(t, n.Dir) {
			return true
		}
		_ = n.Cmd.Process.Signal(syscall.SIGCONT) // the wait fails if the process has ended
		return false
	})
}

// writesDirectly reports whether the process has a log file open with O_DIRECT.
func writesDirectly(n *node) bool {
	links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", n.Cmd.Process.Pid))
	for _, link := range links {
		if target, _ := os.Readlink(link); !strings.HasSuffix(target, ".log") {
			continue
		}
		info, _ := os.ReadFile(strings.Replace(link, "/fd/", "/fdinfo/", 1))
		var position, flags int64
		if _, err := fmt.Sscanf(string(info), "pos: %d\nflags: %o", &position, &flags); err == nil && flags&syscall.O_DIRECT != 0 {
			return true
		}
	}
	return false
}
