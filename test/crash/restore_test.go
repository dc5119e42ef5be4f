package crash

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/internal/testing/brokertest"
)

// stoppedWithRecords returns a node that has stopped cleanly, and the end offsets of its partitions.
func stoppedWithRecords(t *testing.T, dir string) ([]*node, [partitions]int64) {
	nodes := newNodes(t, []string{dir})
	nodes[0].StartAndAwait()
	createTopic(t, nodes, map[string]*string{"segment.bytes": &small})
	p := newProducer(t, nodes, [partitions]int64{})
	p.more(300)
	p.end()
	nodes[0].Stop()
	return nodes, p.sent
}

// The files that an operator has copied are only in the page cache, until a start syncs them.
func TestAPowerCutAfterTheStartOfRestoredFiles(t *testing.T) {
	needDisks(t)
	t.Parallel()
	const partition = "data/" + topic + "-0"
	const segment = partition + "/00000000000000000000.log"
	for name, script := range map[string]string{
		"a linked partition":    `mv ` + partition + ` "$1/p"; ln -s "$1/p" ` + partition,
		"a linked segment":      `mv ` + segment + ` "$1/s"; ln -s "$1/s" ` + segment,
		"a partition put back":  `mv ` + partition + ` "$1/p"; sync -f .; cp -a "$1/p" ` + partition,
		"a node put back by -r": `mv data "$1/d"; sync -f .; cp -r "$1/d" data`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onOwnMachine(t, func(t *testing.T) {
				r := random(t)
				own, other := newDisk(t, "ext4", 512), newDisk(t, "ext4", 128)
				nodes, sent := stoppedWithRecords(t, filepath.Join(own.at, "data"))
				c := exec.Command("sh", "-ec", script, "sh", other.at)
				c.Dir = own.at
				if out, err := c.CombinedOutput(); err != nil {
					t.Fatalf("%s: %v: %s", script, err, out)
				}
				nodes[0].StartAndAwait()
				freeze(nodes[0])
				other.cut(r, false)
				own.powerCut(r, nodes[0], false)
				other.back()
				nodes[0].StartAndAwait()
				brokertest.Tool{T: t, Program: millrace}.Expect(0, "log verify "+nodes[0].Dir)
				verify(t, nodes, sent)
				nodes[0].Stop()
			})
		})
	}
}

// A sync of the volume would wait for the dirty pages of other programs.
func TestAStartAfterACleanStopDoesNotSyncTheVolume(t *testing.T) {
	t.Parallel()
	nodes, sent := stoppedWithRecords(t, filepath.Join(t.TempDir(), "data"))
	nodes[0].Forbid("syncfs")
	for range 2 {
		nodes[0].StartAndAwait()
		verify(t, nodes, sent)
		nodes[0].Stop()
	}
}
