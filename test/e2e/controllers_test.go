package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

// roleNode prepares a node with its roles, its listeners and the setting that names the quorum.
func roleNode(t *testing.T, id int, dir, roles, listeners, quorum string) *broker {
	b := newBroker(t, "--data-dir", dir)
	b.Dir = dir
	return b.Set(fmt.Sprint("node.id=", id), "process.roles="+roles, "listeners="+listeners, quorum, "millrace.admin.listener=off")
}

func bootstrapServers(addresses ...string) string {
	return "controller.quorum.bootstrap.servers=" + strings.Join(addresses, ",")
}

func awaitLog(b *broker, text string) {
	b.T.Helper()
	b.Await(wait.Limit, func() bool { return strings.Contains(b.Log(), text) })
}

func signalNode(b *broker, s syscall.Signal) {
	b.T.Helper()
	if err := b.Cmd.Process.Signal(s); err != nil {
		b.T.Fatal(err)
	}
}

// A controller returns from a backup, and another one with an empty disk. These two are then the
// majority, also after a restart of the first one.
func TestControllersReturnFromABackupAndWithoutTheirDisk(t *testing.T) {
	t.Parallel()
	c := brokertest.NewSeparateCluster(t, binary.Path(t), 1, 3, "default.replication.factor=1")
	c.Start(0, 1, 2, 3)
	tool := commands(t, "-b", c.At.Clients[0])
	restored := c.Nodes[1]
	wiped := c.Nodes[2]
	third := c.Nodes[3]
	restored.Stop()
	backup := copyOfDir(t, restored.Dir)
	restored.StartAndAwait()
	tool.Until(0, "topic create before")
	restored.Stop()
	restoreDir(t, backup, restored.Dir)
	awaitLog(restored.StartAndAwait(), "the metadata log of this node is complete again")

	wiped.Kill()
	if err := os.RemoveAll(wiped.Dir); err != nil {
		t.Fatal(err)
	}
	refused(wiped, "millrace cluster voter remove 3")
	tool.Until(0, "cluster voter remove 3")
	wiped.StartAndAwait()
	tool.Until(0, "cluster voter add 3", "the voters are 2,3,4")

	restored.Kill()
	third.Kill()
	restored.StartAndAwait()
	tool.Until(0, "topic create after")
	tool.Must(0, "topic list", "before", "after")
}

// All controllers move while the broker is down. Then a copy replaces a paused controller at another
// address, and the original gives up when it continues.
func TestControllersMove(t *testing.T) {
	t.Parallel()
	effort.OnlyFull(t, "waits for several probes of addresses")
	dirs, clients := []string{t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()}, brokertest.Addresses(t, 1).Clients[0]
	var nodes []*broker
	var quorum string
	tool := commands(t, "-b", clients)
	for _, topic := range []string{"before", "after"} {
		brokertest.StopAll(nodes...)
		at := brokertest.Addresses(t, 3).Controllers
		quorum, nodes = bootstrapServers(at...), nil
		nodes = append(nodes, roleNode(t, 1, dirs[0], "broker", "PLAINTEXT://"+clients, quorum).Set("default.replication.factor=1"))
		for i, address := range at {
			nodes = append(nodes, roleNode(t, i+2, dirs[i+1], "controller", "CONTROLLER://"+address, quorum))
		}
		brokertest.StartAll(nodes...)
		tool.Until(0, "topic create "+topic)
	}

	original, address := nodes[3], brokertest.Addresses(t, 1).Controllers[0]
	second := func() *broker {
		return roleNode(t, 4, copyOfDir(t, original.Dir), "controller", "CONTROLLER://"+address, quorum)
	}
	refused(second(), "node 4 already runs at")
	signalNode(original, syscall.SIGSTOP)
	copied := second().StartAndAwait()
	awaitLog(copied, "the metadata log of this node is complete again")
	tool.Until(0, "cluster voter list", address)
	signalNode(original, syscall.SIGCONT)
	awaitLog(original, "another process has replaced it")
	nodes[1].Kill()
	tool.Until(0, "topic create last")
	tool.Must(0, "topic list", "before", "after", "last")
}

// The only controller starts with an empty disk and creates a new cluster. The broker goes on serving,
// and returns to its controller when the disk is back.
func TestABrokerOutlivesTheDiskOfItsOnlyController(t *testing.T) {
	t.Parallel()
	c := brokertest.NewSeparateCluster(t, binary.Path(t), 1, 1)
	c.Start(0, 1)
	b := c.Nodes[0]
	controller := c.Nodes[1]
	tool := commands(t, "-b", c.At.Clients[0])
	tool.Succeed("a\n", "produce", "t")
	controller.Stop()
	away := filepath.Join(t.TempDir(), "away")
	if err := os.Rename(controller.Dir, away); err != nil {
		t.Fatal(err)
	}
	// With these starts the new log is longer than the epoch of the broker.
	controller.StartAndAwait()
	for range 4 {
		controller.Restart()
	}
	awaitLog(b, "belongs to another cluster")
	wantValues(t, b.Kafka, "t", "a")
	controller.Stop()
	restoreDir(t, away, controller.Dir)
	controller.StartAndAwait()
	tool.Until(0, "topic create later")
	if strings.Contains(b.Log(), "removed from the cluster") {
		t.Error("the broker has taken the new cluster for its own")
	}
}

// The leader of the quorum has no bucket. A broker deletes the objects, also after the one with the lowest
// id has died.
func TestBrokersOfSeparateControllersDeleteObjects(t *testing.T) {
	t.Parallel()
	effort.OnlyFull(t, "waits for uploads and deletions; the simulator checks the same")
	c, bucket := brokertest.NewSeparateCluster(t, binary.Path(t), 2, 1), t.TempDir()
	for _, b := range c.Brokers() {
		b.Set("millrace.bucket=file://"+bucket, "millrace.bucket.delete.delay.ms=0")
	}
	c.Start(0, 1, 2)
	client, tool := c.Client(), commands(t, "-b", c.At.Clients[1])
	objects := func() (names []string) {
		_ = filepath.WalkDir(bucket, func(name string, entry os.DirEntry, err error) error { // folders vanish meanwhile
			if err == nil && !entry.IsDir() {
				names = append(names, name)
			}
			return nil
		})
		return names
	}
	for _, topic := range []string{"first", "second"} {
		tool.Until(0, "topic create "+topic+" -p 1 -c segment.ms=1"+makeTiered)
		produceApart(t, client, topic, "a", "b", "c")
		awaitLocalStart(t, client, topic, 2)
		ofTopic := func(name string) bool { return strings.Contains(strings.TrimPrefix(name, bucket), topic) }
		if !slices.ContainsFunc(objects(), ofTopic) {
			t.Fatalf("the bucket has nothing of %s: %q", topic, objects())
		}
		if _, err := kadm.NewClient(client).DeleteTopic(bounded(t), topic); err != nil {
			t.Fatal(err)
		}
		wait.ForNoError(t, "the deletion of the objects", func() error { return errorUnless(!slices.ContainsFunc(objects(), ofTopic), "%q", objects()) })
		c.Nodes[0].Kill()
		tool.Until(3, "cluster health", "fenced")
	}
}

// metadataLog returns the records of the metadata log in a directory as text. The node must be stopped.
func metadataLog(t *testing.T, dir string) string {
	t.Helper()
	out, _ := commands(t).Succeed("", "log", "dump", "--hex", filepath.Join(dir, "__cluster_metadata-0", "00000000000000000000.log"))
	return out
}
