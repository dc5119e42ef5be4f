package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
)

// operated is a cluster without TLS that a test operates with commands. They ask node 1.
type operated struct {
	*brokertest.Cluster
	brokertest.Tool
}

// newOperated starts nodes. settings returns the further settings of the node with an id.
func newOperated(t *testing.T, count int, settings func(id int) []string) *operated {
	t.Helper()
	c := brokertest.NewCluster(t, binary.Path(t), make([]string, count), brokertest.NoDemotion,
		"broker.session.timeout.ms=30000", "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")
	for i := 0; settings != nil && i < count; i++ {
		c.Nodes[i].Set(settings(i + 1)...)
	}
	brokertest.StartAll(c.Nodes...)
	return &operated{c, commands(t, "-b", c.At.Clients[0])}
}

// topic creates a topic on some nodes, with about that many MiB in each partition.
func (c *operated) topic(name string, partitions int32, nodes string, mebibytes int) {
	c.Tool.T.Helper()
	c.Until(0, fmt.Sprintf("topic create %s --if-not-exists -r 1 -p %d -c min.insync.replicas=1 -c segment.bytes=1048576", name, partitions))
	c.Until(0, "cluster move "+name+" --to "+nodes)
	client := c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer client.Close()
	value := make([]byte, 256<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // never fails
	for p := range partitions {
		for range 4 * mebibytes {
			brokertest.Produce(c.Tool.T, client, &kgo.Record{Topic: name, Partition: p, Value: value})
		}
	}
}

// twoReplicas are settings with which the internal topics can be created on two nodes.
var twoReplicas = []string{"offsets.topic.replication.factor=2", "transaction.state.log.replication.factor=2", "share.coordinator.state.topic.replication.factor=2"}

// The commands have the rights of User:ANONYMOUS, which the test changes step by step. A topic
// without an ACL is open to everybody.
func TestNoVerdictFromAFilteredList(t *testing.T) {
	t.Parallel()
	c := newOperated(t, 3, func(int) []string {
		return append([]string{"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true"}, twoReplicas...)
	})
	c.topic("open", 1, "1,2,3", 0)
	c.topic("secret", 1, "3", 0)
	c.Until(0, "group seek billing --create --topic secret --to end --yes")
	// change waits until each node applies a change of the ACLs, because the commands ask any node.
	change := func(code int, probe, line string) {
		c.Must(0, "acl "+line)
		for _, address := range c.At.Clients {
			wait.ForNoError(t, probe, func() error {
				out, said, got := commands(t).Run("", append(strings.Fields(probe), "-b", address)...)
				return errorUnless(got == code, "exit code %d: %s%s", got, out, said)
			})
		}
	}
	verdicts := []string{"cluster health", "cluster info", "cluster restart-check 1", "doctor --only cluster", "cluster rebalance --dry-run", "cluster rebalance --cancel",
		"cluster move --leaders", "cluster partitions --offline", "txn abort --hanging --dry-run", "txn list --state hanging",
		"group lag --max-lag 5", "group lag billing --max-lag 5"}

	// The ACLs hide no topic that exists.
	change(6, "topic describe gone", "add --deny ANONYMOUS --operation describe --topic gone")
	c.Until(0, "cluster health", "healthy")
	for _, line := range verdicts {
		c.Until(0, line)
	}
	c.Expect(3, "cluster restart-check 3", "would go offline (secret/0)")

	const deny = "--deny ANONYMOUS --operation describe --topic secret"
	change(6, "topic describe secret", "add "+deny)
	for _, line := range append(verdicts, "cluster restart-check 3", "cluster decommission 3 --yes") {
		c.Expect(6, line, "may not describe 1 topic")
	}
	c.Expect(6, "cluster health -o json", `"healthy": false`)
	c.Expect(6, "doctor --only cluster -o json", `"healthy": false`)
	c.Expect(6, "txn abort --hanging --topic secret --dry-run")
	c.Expect(0, "txn abort --hanging --topic open --dry-run", "no transaction hangs")
	c.Expect(0, "cluster partitions --offline -t open")
	c.Expect(0, "group lag billing --max-lag 5 -t open")
	c.Expect(6, "group lag billing --max-lag 5 -t secret")

	// An ACL for another user hides the topic, too.
	const prefix = "--allow other --operation all --topic sec --prefixed"
	change(0, "topic describe secret", "remove --yes "+deny)
	change(6, "topic describe secret", "add "+prefix)
	c.Expect(6, "cluster restart-check 3", "may not describe 1 topic")
	change(0, "topic describe secret", "remove --yes "+prefix)

	// The user sees each topic, but may neither read it nor its settings.
	change(6, "config get topic/open", "add --allow ANONYMOUS --operation describe --topic open")
	for _, line := range []string{"cluster health", "cluster restart-check 1", "doctor --only cluster", "cluster partitions --under-min-isr"} {
		c.Expect(6, line, "may not read min.insync.replicas of 1 topic")
	}
	c.Expect(3, "cluster restart-check 3", "would go offline (secret/0)", "there may be further effects")
	change(0, "config get topic/open", "add --allow ANONYMOUS --operation describe-configs --topic open")
	c.Until(0, "doctor --only cluster", "0 open, none too long")

	// The only node of a hidden topic is dead, so no log directory has the topic.
	change(6, "topic describe secret", "add "+deny)
	c.Nodes[2].Kill()
	c.Until(6, "cluster decommission 3 --yes", "may not describe every topic")

	c.Until(0, "acl add --allow other --operation all --cluster")
	c.Until(6, "cluster partitions --offline", "may not describe the cluster")
	c.Until(0, "healthcheck", "the controller is not checked")
}

func TestDecommissionLeavesNodesForTheInternalTopics(t *testing.T) {
	t.Parallel()
	c := newOperated(t, 3, nil)
	c.Until(0, "cluster health")
	c.Must(1, "cluster decommission 3 --yes", "groups, transactions, share groups would find no coordinator", strings.Join(twoReplicas, " "))
	restart := func(settings ...string) {
		for _, b := range c.Nodes[:2] {
			b.Set(settings...).Restart()
		}
		c.Until(0, "cluster health")
	}
	if effort.Full() {
		restart(twoReplicas[:2]...)
		c.Must(1, "cluster decommission 3 --yes", "without node 3, share groups would find no coordinator")
	}
	restart(twoReplicas...)
	c.Must(0, "cluster decommission 3 --yes", "node 3 has left the cluster")
	c.topic("orders", 1, "1", 1)
	c.Must(0, "consume orders -g readers -o start -n 1")
	c.Must(0, "doctor --only cluster", "each exists, or has enough brokers")
	c.Must(0, "config set broker/2 cordoned.log.dirs=*")
	c.Until(0, "doctor --only cluster", "transactions, share groups would find no coordinator")
}

func TestAKilledRebalanceWhoseTopicIsDeleted(t *testing.T) {
	t.Parallel()
	c := newOperated(t, 3, nil)
	const rate = "follower.replication.throttled.rate"
	leaveThrottle := func(line string) {
		c.topic("orders", 3, "1", 2)
		process, end := c.Begin(line + " --throttle 1kB/s")
		c.Until(0, "cluster move --list", "orders")
		c.Until(0, "config get brokers", rate)
		if err := process.Kill(); err != nil {
			t.Fatal(err)
		}
		end()
	}
	expectNoRates := func() {
		wait.ForNoError(t, "the end of the throttle", func() error {
			rates, err := c.Try(0, "config get brokers")
			return errorUnless(err == nil && !strings.Contains(rates, "throttled") && !strings.Contains(rates, "io.max"), "%s", rates)
		})
	}
	leaveThrottle("cluster rebalance --yes")
	t.Run("a move is healthy", func(t *testing.T) {
		c := c.Tool
		c.T = t
		c.Until(0, "cluster health", "healthy: ", "is moving to broker")
		c.Expect(0, "cluster health -o json", `"under_replicated": []`, `"adding": [`)
		c.Expect(0, "cluster info", "is moving to broker")
		c.Expect(0, "doctor --only cluster", "all except the new ones of 2 moves")
		c.Expect(0, "cluster partitions", "moving")
		if rows := c.Must(0, "cluster partitions --under-replicated"); strings.Contains(rows, "orders") {
			t.Errorf("a move counts as under-replicated:\n%s", rows)
		}
	})
	c.Must(0, "topic delete orders --yes")
	c.Until(0, "doctor --only cluster", "set, but no partition is moving")
	c.Must(0, "cluster rebalance --cancel", "removed the throttle")
	expectNoRates()

	leaveThrottle("cluster move orders --to 2")
	c.Must(0, "topic delete orders --yes")
	c.Must(0, "cluster move --cancel")
	expectNoRates()

	// The rates of an operator stay, also if they are the same three.
	c.Must(0, "config set brokers leader.replication.throttled.rate=5000 "+rate+"=5000 replica.alter.log.dirs.io.max.bytes.per.second=5000")
	c.Until(0, "cluster rebalance --cancel", "without the mark of these commands")
	c.Must(0, "config get brokers", rate)
}

// smallDisk returns a new file system of that many MiB.
func smallDisk(t *testing.T, mebibytes int) string {
	t.Helper()
	disk := t.TempDir()
	if err := unix.Mount("tmpfs", disk, "tmpfs", 0, fmt.Sprint("size=", mebibytes<<20)); err != nil {
		t.Skipf("a small file system cannot be mounted: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(disk, 0); err != nil {
			t.Error(err)
		}
	})
	return disk
}

// fillDisk writes the file "other", which leaves at most that many bytes free. It writes in steps,
// because a broker may allocate space meanwhile, for example for its journal.
func fillDisk(t *testing.T, disk string, left int64) {
	t.Helper()
	file, err := os.Create(filepath.Join(disk, "other"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for step := make([]byte, 256<<10); ; {
		free, err := vfs.OS.FreeBytes(disk)
		if err == nil && free > left {
			_, err = file.Write(step[:min(free-left, int64(len(step)))])
		}
		if err != nil && !errors.Is(err, unix.ENOSPC) {
			t.Fatal(err)
		}
		if err != nil || free <= left {
			return
		}
	}
}

// Node 2 has two small disks. Node 1 has a replica of each topic, so only node 2 can take those of
// node 3.
func TestMovesFitTheDisksOfTheirTarget(t *testing.T) {
	t.Parallel()
	disks := []string{smallDisk(t, 40), smallDisk(t, 40)}
	c := newOperated(t, 3, func(id int) []string {
		if id != 2 {
			return twoReplicas
		}
		return append([]string{"log.dirs=" + filepath.Join(disks[0], "data") + "," + filepath.Join(disks[1], "data")}, twoReplicas...)
	})
	c.topic("large", 1, "3,1", 42)
	c.Must(1, "cluster decommission 3 --dry-run", "large/0 has 42.0 MiB, but no disk of node 2 has room")
	c.Must(1, "cluster move large --to 2,1", "no disk of node 2 has room")
	c.Must(0, "topic delete large --yes")

	// fill leaves a disk a little more space than its broker needs to accept producers.
	fill := func(disk string) { fillDisk(t, disk, 5<<19) }
	free := func(disk string) {
		if err := os.Remove(filepath.Join(disk, "other")); err != nil {
			t.Fatal(err)
		}
	}
	c.topic("orders", 1, "3,1", 4)
	for _, line := range []string{"cluster move orders --to 2,1", "cluster decommission 3 --yes"} {
		_, end := c.Begin(line + " --throttle 1kB/s")
		c.Until(0, "cluster move --list", "orders")
		fill(disks[0])
		fill(disks[1])
		if out, said, code := end(); code != 1 || !regexp.MustCompile("of node 2 (is|would be) nearly full").MatchString(out+said) {
			t.Fatalf("%s: exit code %d:\n%s%s", line, code, out, said)
		}
		c.Until(0, "cluster move --list", "no partition is being moved")
		free(disks[0])
		free(disks[1])
	}

	// The plan takes the disk with room, whichever it is.
	for i, disk := range disks {
		fill(disk)
		c.Must(0, "cluster decommission 3 --dry-run -o json", `"to": "`+disks[1-i])
		free(disk)
	}
	fill(disks[0])
	c.Must(0, "cluster decommission 3 --yes", "node 3 has left the cluster")
}

func TestMovesOfADeletedTopicDoNotCount(t *testing.T) {
	t.Parallel()
	c := newOperated(t, 3, nil)
	for _, test := range []struct {
		line, want, wrong string
		code              int
	}{
		{"cluster rebalance --yes", "the plan is carried out: copied 0 replicas", "is balanced", 0},
		{"cluster move orders --to 2", "deleted the topic", "moved after", 1},
	} {
		c.topic("orders", 3, "1", 2)
		_, end := c.Begin(test.line + " --throttle 1kB/s")
		c.Until(0, "cluster move --list", "orders")
		c.Must(0, "topic delete orders --yes")
		if out, said, code := end(); code != test.code || !strings.Contains(out+said, test.want) || strings.Contains(out+said, test.wrong) {
			t.Errorf("%s: exit code %d:\n%s%s", test.line, code, out, said)
		}
	}
}

// A node with a full disk hands over its leaderships, and the controller refuses to return them.
func TestVerdictsBesideAFullDisk(t *testing.T) {
	t.Parallel()
	disk := smallDisk(t, 40)
	c := newOperated(t, 3, func(id int) []string {
		if id != 2 {
			return nil
		}
		return []string{"log.dirs=" + filepath.Join(disk, "data")}
	})
	c.topic("orders", 3, "1,2,3 -r 2", 0)
	c.Until(0, "cluster move --leaders")
	c.Until(0, "cluster rebalance --yes", "the cluster is balanced")
	c.Until(0, "cluster restart-check 1")
	fillDisk(t, disk, 1<<20)
	c.Until(0, "cluster move --leaders --dry-run", "orders/1")
	c.Expect(3, "cluster restart-check 1", "only replicas on full disks (orders/0)")
	if effort.Full() { // the command repeats the election for 5 s
		c.Expect(1, "cluster rebalance --yes", "the first replica does not lead orders/1")
	}
}

// The listener accepts connections and never answers, like a frozen machine.
func TestCommandsPassOverASilentFirstBroker(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	c := newOperated(t, 1, nil)
	for _, line := range []string{"cluster health", "backup " + t.TempDir()} {
		mustSay(t, append(strings.Fields(line), "-b", silent.Addr().String()+","+c.At.Clients[0]))
	}
}

// The requests of the command go to random brokers, and the controller keeps the node registered.
func TestHealthNamesAFrozenBroker(t *testing.T) {
	effort.OnlyFull(t, "each call waits for several time-outs")
	t.Parallel()
	c := newOperated(t, 3, nil)
	c.topic("orders", 3, "1,2,3", 0)
	c.Until(0, "cluster health")
	if err := c.Nodes[2].Cmd.Process.Signal(unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer c.Nodes[2].Kill()
	for range 3 {
		c.Expect(3, "cluster health --timeout 2s", "1 broker", "(3)")
	}
}
