package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The first node returns with a backup from the time when it ran alone. In its own log it is the only
// voter, but it must not elect itself.
func TestANodeFromABackupBeforeItsClusterGrew(t *testing.T) {
	t.Parallel()
	c := prepareThree(t)
	alone := start(t, c.dirs[0], 0)
	create(t, alone, "kept", 1, nil)
	alone.Stop()
	backup := copyOfDir(t, c.dirs[0])
	// Without a ballot the node cannot tell that it is a copy, as with a snapshot of its volume.
	if err := os.RemoveAll(filepath.Join(backup, "millrace-quorum")); err != nil {
		t.Fatal(err)
	}
	c.Start(0, 1, 2)
	c.until(0, "healthy")
	c.topic(c.Client(), "later", 2, 3, 1)
	c.write("later", "a")
	c.Nodes[0].Stop()
	restoreDir(t, backup, c.dirs[0])
	c.Start(0)
	if said := c.Nodes[0].Log(); !strings.Contains(said, "another node knows voters that this log lacks") {
		t.Errorf("the node does not notice that its cluster has grown:\n%s", said)
	}
	c.until(0, "healthy")
	c.Nodes[1].Kill()
	c.write("later", "b")
	c.expect("later", "a", "b")
}
