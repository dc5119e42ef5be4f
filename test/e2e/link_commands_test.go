package e2e

import (
	"testing"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/linktest"
)

func TestLinkCommands(t *testing.T) {
	t.Parallel()
	source := newLinkCluster(t, effort.Pick(1, 3))
	brokertest.StartAll(source.Nodes...)
	linktest.Commands(t, binary.Path(t), source.Nodes, nil)
}

func TestLinkCommandsNameTheRemedyForAnEarlierRelease(t *testing.T) {
	t.Parallel()
	node := brokertest.NewNode(t, releaseBinary(t, "0.5.0"), "--port", "0", "--data-dir", t.TempDir()).StartAndAwait()
	tool := commands(t, "-b", node.Kafka)
	tool.Expect(1, "link create old --from "+node.Kafka, "earlier release", "upgrade all nodes")
	tool.Until(0, "cluster health")
}
