package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/meta"
)

const (
	metadataFolder  = meta.MetadataTopic + "-0"
	metadataSegment = metadataFolder + "/00000000000000000000.log"
)

// rewriting returns a damage that changes the content of a file in a log directory.
func rewriting(name string, change func([]byte) []byte) func(dir string) error {
	return func(dir string) error {
		content, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(dir, name), change(content), 0o644)
	}
}

func removing(names ...string) func(dir string) error {
	return func(dir string) (err error) {
		for _, name := range names {
			if err == nil {
				err = os.RemoveAll(filepath.Join(dir, name))
			}
		}
		return err
	}
}

// flipping changes a bit at a distance from the first occurrence of a text.
func flipping(text string, distance int) func([]byte) []byte {
	return func(content []byte) []byte {
		content[bytes.Index(content, []byte(text))+distance] ^= 1
		return content
	}
}

// Node 1 has the only replica of a partition. Its topic has a name that an earlier topic had. The
// replay of that deletion must not remove it.
func TestANodeGetsDamagedMetadataAgain(t *testing.T) {
	t.Parallel()
	c := brokertest.NewCluster(t, binary.Path(t), []string{"", "", ""})
	c.Start(0, 1, 2)
	n, tool := c.Nodes[0], commands(t, "-b", c.At.Clients[0])
	tool.Until(0, "cluster health")
	tool.Until(0, "topic create only --partitions 3 --replicas 1")
	n.Stop()
	before := copyOfDir(t, n.Dir)
	n.StartAndAwait()
	older := func(names ...string) func(dir string) error {
		return func(dir string) error {
			for _, name := range names {
				restoreDir(t, copyOfDir(t, filepath.Join(before, name)), filepath.Join(dir, name))
			}
			return nil
		}
	}
	tool.Until(0, "topic delete only --yes")
	tool.Until(0, "cluster health")
	tool.Until(0, "topic create only --partitions 3 --replicas 1")
	for _, partition := range []string{"0", "1", "2"} {
		tool.Succeed("record"+partition+"\n", "produce", "only", "--partition", partition)
	}
	zeros := func(content []byte) []byte { return make([]byte, len(content)) }
	damages := []func(dir string) error{
		removing(), // The kill leaves a commit index from the time of the earlier topic.
		rewriting(metadataSegment, flipping("only", 0)),
		rewriting("meta.properties", flipping("directory.id=", 15)),
		rewriting("millrace-quorum", zeros),
		rewriting(metadataSegment, flipping("", 15)), // This is the term of the first entry.
		rewriting(metadataSegment, flipping("", 7)),  // This is its offset.
		rewriting(metadataSegment, zeros),
		rewriting(metadataSegment, func(content []byte) []byte { return content[:100] }),
		removing(metadataSegment),
		removing(metadataFolder),
		removing("millrace-quorum"),
		removing(metadataFolder, "millrace-quorum"),
		rewriting("millrace-quorum", flipping("MRQUORM", 30)),
		removing("meta.properties"),
		rewriting("meta.properties", zeros),
		rewriting("meta.properties", flipping("node.id=", 8)),
		rewriting("meta.properties", flipping("cluster.id=", 15)),
		older(metadataFolder),
		older("millrace-quorum"),
		older(metadataFolder, "millrace-quorum"),
		func(dir string) error {
			_, err := commands(t).Try(0, "cluster recover --discard --yes "+dir)
			return err
		},
	}
	for i, damage := range damages[:effort.Pick(3, len(damages))] {
		for _, stop := range []func(){n.Kill, n.Stop}[:effort.Pick(1, 2)] {
			t.Log("damage", i)
			stop()
			if err := damage(n.Dir); err != nil {
				t.Fatal(err)
			}
			n.StartAndAwait()
			tool.Until(0, "consume only -e", "record0", "record1", "record2")
			tool.Until(0, "cluster health")
		}
	}
	for _, pattern := range []string{metadataFolder + ".*-stray", "millrace-quorum.1.aside", "meta.properties.1.aside"} {
		if kept, _ := filepath.Glob(filepath.Join(n.Dir, pattern)); kept == nil {
			t.Errorf("no file %s was kept", pattern)
		}
	}
}

func awaitThreeVoters(tool brokertest.Tool, topic string) {
	tool.T.Helper()
	tool.Until(0, "consume "+topic+" -e", "acknowledged")
	tool.Until(0, "doctor --only cluster", "3 voters")
	tool.Until(0, "cluster health")
	tool.Until(0, "topic create after")
}

func emptyDirs(t *testing.T, nodes ...*brokertest.Node) {
	for _, n := range nodes {
		restoreDir(t, t.TempDir(), n.Dir)
	}
}

func TestRecoverFromTheLastVoter(t *testing.T) {
	t.Parallel()
	c := brokertest.NewCluster(t, binary.Path(t), []string{"", "", ""}, brokertest.NoDemotion)
	c.Start(0, 1, 2)
	last, tool := c.Nodes[2], commands(t, "-b", c.At.Clients[2])
	tool.Until(0, "topic create kept --replicas 3")
	tool.Until(0, "cluster health")
	tool.Succeed("acknowledged\n", "produce", "kept")
	commands(t).Expect(1, "cluster recover "+last.Dir, "stop all nodes")
	for _, i := range []int{2, 1, 0} {
		signalNode(c.Nodes[i], syscall.SIGSTOP)
	}
	for _, n := range c.Nodes {
		n.Kill()
	}
	emptyDirs(t, c.Nodes[:2]...)
	commands(t).Expect(2, "cluster recover "+last.Dir, "are lost", "nothing was changed")
	commands(t).Expect(0, "cluster recover --dry-run -o json "+last.Dir, `"applied": false`, `"term": `)
	commands(t).Expect(0, "cluster recover --yes "+last.Dir, "voters 1,2,3")
	c.Start(2)
	c.Start(0, 1)
	awaitThreeVoters(tool, "kept")
}

// An observer and a separate controller get their metadata again, too. Two of three voters must not,
// because the third one may lack committed entries.
func TestDamagedMetadataOfSeparateRoles(t *testing.T) {
	effort.OnlyFull(t, "it starts four nodes several times")
	t.Parallel()
	c := brokertest.NewSeparateCluster(t, binary.Path(t), 1, 3, "default.replication.factor=1")
	c.Start(0, 1, 2, 3)
	tool := commands(t, "-b", c.At.Clients[0])
	tool.Until(0, "topic create kept")
	tool.Succeed("acknowledged\n", "produce", "kept")
	damage := func(nodes ...*brokertest.Node) {
		for _, n := range nodes {
			n.Kill()
			if err := removing(metadataFolder, "millrace-quorum")(n.Dir); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, n := range c.Nodes {
		damage(n)
		n.StartAndAwait()
		awaitLog(n, "its metadata log was damaged or lost")
		tool.Until(0, "consume kept -e", "acknowledged")
		tool.Until(0, "cluster health")
	}
	damage(c.Nodes[1], c.Nodes[2])
	c.Nodes[3].Kill()
	c.Nodes[1].Set("initial.broker.registration.timeout.ms=5000")
	for _, i := range []int{3, 2, 1} {
		c.Nodes[i].Start()
	}
	select {
	case <-c.Nodes[1].Exited:
	case <-bounded(t).Done():
		t.Fatal("two voters without their logs have helped to elect a leader")
	}
	if log := c.Nodes[1].Log(); !strings.Contains(strings.Join(strings.Fields(log), " "), "millrace cluster recover") {
		t.Fatal(log)
	}
	c.Nodes[1].Set("initial.broker.registration.timeout.ms=60000")
	for _, i := range []int{0, 2, 3} {
		c.Nodes[i].Kill()
	}
	commands(t).Expect(0, fmt.Sprint("cluster recover --yes ", c.Nodes[1].Dir, " --from ", c.Nodes[0].Dir, " --from ", c.Nodes[3].Dir))
	c.Start(0, 1, 2, 3)
	awaitThreeVoters(tool, "kept")
}

func TestRecoverFromABroker(t *testing.T) {
	effort.OnlyFull(t, "it starts four nodes several times")
	t.Parallel()
	c := brokertest.NewSeparateCluster(t, binary.Path(t), 1, 3, "default.replication.factor=1")
	c.Start(0, 1, 2, 3)
	b, tool := c.Nodes[0], commands(t, "-b", c.At.Clients[0])
	tool.Until(0, "topic create kept")
	tool.Succeed("acknowledged\n", "produce", "kept")
	for _, n := range c.Nodes {
		n.Kill()
	}
	emptyDirs(t, c.Controllers()...)
	commands(t).Expect(1, "cluster recover --yes "+b.Dir, "is not one of the voters", "--from")
	commands(t).Expect(0, fmt.Sprint("cluster recover --yes ", c.Nodes[2].Dir, " --from ", b.Dir))
	c.Start(0, 2)
	c.Start(1, 3)
	awaitThreeVoters(tool, "kept")
}
