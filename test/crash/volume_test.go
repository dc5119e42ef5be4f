package crash

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/wait"
)

// The volume is lost and mounted again, and the machine keeps running. A topic with the durability os
// loses at most its end. A kill alone loses nothing, and is not reported as a loss.
func TestAVolumeIsMountedAgainWithoutAReboot(t *testing.T) {
	needDisks(t)
	t.Parallel()
	for _, kind := range []string{"xfs", "ext4"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			onOwnMachine(t, func(t *testing.T) { mountAgain(t, kind) })
		})
	}
}

func mountAgain(t *testing.T, kind string) {
	const reported = "the page cache of the last run is gone"
	r, d, mode := random(t), newDisk(t, kind, 512), "os"
	nodes := newNodes(t, []string{filepath.Join(d.at, "data")})
	b := nodes[0]
	b.start()
	createTopic(t, nodes, map[string]*string{"millrace.durability": &mode})
	for round := range 3 {
		p := newProducer(t, nodes, endOffsets(t, nodes))
		p.more(300)
		p.end()
		// The table of logs is on the disk, and the records are not.
		b.awaitTable(p.sent)
		b.freeze()
		if round > 0 {
			d.cut(r, round == 2)
		}
		if b.Kill(); round > 0 {
			d.back()
		}
		b.start()
		ends := endOffsets(t, nodes)
		if round == 0 && ends != p.sent || b.said(reported) != round {
			t.Fatalf("round %d: the logs end at %v of %v, and %d losses are reported", round, ends, p.sent, b.said(reported))
		}
		verify(t, nodes, ends)
	}
}

// awaitTable waits until the table of logs durably has the given ends.
func (n *node) awaitTable(ends [partitions]int64) {
	n.t.Helper()
	path := filepath.Join(n.dir, "millrace-logs")
	wait.For(n.t, "the ends in the table of logs", func() bool {
		out, _ := exec.Command(millrace, "log", "dump", path).Output()
		for _, end := range ends {
			if !strings.Contains(string(out), fmt.Sprintf("written %d,", end)) {
				return false
			}
		}
		return true
	})
	f, err := os.Open(path)
	if err == nil {
		err = errors.Join(f.Sync(), f.Close())
	}
	if err != nil {
		n.t.Fatal(err)
	}
}
