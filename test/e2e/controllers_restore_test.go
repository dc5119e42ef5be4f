package e2e

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/meta"
)

// The broker refuses controllers that return from old copies. With its metadata log they continue
// where the cluster was.
func TestOldControllersTakeTheMetadataLogOfABroker(t *testing.T) {
	t.Parallel()
	c := brokertest.NewSeparateCluster(t, binary.Path(t), 1, 3, "default.replication.factor=1")
	c.Start(0, 1, 2, 3)
	tool := commands(t, "-b", c.At.Clients[0])
	b := c.Nodes[0]
	controllers := c.Controllers()
	brokertest.StopAll(controllers...)
	var copies []string
	for _, n := range controllers {
		copies = append(copies, copyOfDir(t, n.Dir))
	}
	brokertest.StartAll(controllers...)
	tool.Until(0, "topic create new")
	tool.Succeed("acknowledged\n", "produce", "new")
	for i := range 8 { // more entries than the old controllers write by themselves
		tool.Until(0, fmt.Sprint("config set topic/new retention.bytes=", 1_000_000+i))
	}
	restore := func() {
		for _, n := range controllers {
			n.Kill()
		}
		for i, n := range controllers {
			restoreDir(t, copyOfDir(t, copies[i]), n.Dir)
		}
	}

	restore()
	tool.Until(5, "cluster voter list --timeout 500ms", "no controller responds")
	brokertest.StartAll(controllers...)
	awaitLog(b, "the voters were restored from older copies")
	<-b.Exited

	restore()
	const log = meta.MetadataTopic + "-0"
	for _, n := range controllers {
		restoreDir(t, copyOfDir(t, filepath.Join(b.Dir, log)), filepath.Join(n.Dir, log))
		n.Set("millrace.quorum.trust.copy=true")
	}
	c.Start(0, 1, 2, 3)
	tool.Until(0, "consume new -e", "acknowledged")
	tool.Until(0, "topic create after")
}
