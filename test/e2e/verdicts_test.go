package e2e

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/brokerproc"
	"github.com/millrace/millrace/internal/vfs"
)

// operated is a cluster without TLS that a test operates with commands. nodes is by id minus one.
type operated struct {
	t     *testing.T
	at    brokerproc.Cluster
	nodes []*broker
}

// newOperated starts nodes. settings returns the further settings of the node with an id.
func newOperated(t *testing.T, count int, settings func(id int) []string) *operated {
	t.Helper()
	at, err := brokerproc.NewIsolatedCluster(count)
	if err != nil {
		t.Fatal(err)
	}
	c := &operated{t: t, at: at}
	for i := range count {
		b := newBroker(t)
		b.set(append(at.Settings(i), "log.dirs="+t.TempDir(), "millrace.admin.listener=off", "broker.session.timeout.ms=30000",
			"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")...)
		if settings != nil {
			b.set(settings(i + 1)...)
		}
		b.launch()
		c.nodes = append(c.nodes, b)
	}
	for _, b := range c.nodes {
		b.await()
	}
	return c
}

func (c *operated) arguments(line string) []string {
	return append(strings.Fields(line), "-b", c.at.Clients[0])
}

// attempt runs a command, and returns an error unless it has the exit code and prints all the
// texts.
func (c *operated) attempt(code int, line string, texts ...string) (output string, err error) {
	begin := time.Now()
	got, out, said := command(c.t, "", c.arguments(line)...)
	c.t.Logf("millrace %s: exit code %d after %s", line, got, time.Since(begin).Round(time.Millisecond))
	all := got == code && !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out+said, text) })
	return out + said, errorUnless(all, "millrace %s: exit code %d, want %d and %q:\n%s%s", line, got, code, texts, out, said)
}

func (c *operated) run(code int, line string, texts ...string) string {
	c.t.Helper()
	output, err := c.attempt(code, line, texts...)
	if err != nil {
		c.t.Fatal(err)
	}
	return output
}

// expect is like run, but lets the test go on.
func (c *operated) expect(code int, line string, texts ...string) {
	c.t.Helper()
	if _, err := c.attempt(code, line, texts...); err != nil {
		c.t.Error(err)
	}
}

func (c *operated) until(code int, line string, texts ...string) {
	c.t.Helper()
	wait.ForNoError(c.t, line, func() error {
		_, err := c.attempt(code, line, texts...)
		return err
	})
}

// begin starts a command. end waits for it, and returns its exit code and its output.
func (c *operated) begin(line string) (process *os.Process, end func() (int, string)) {
	c.t.Helper()
	var output strings.Builder
	cmd := exec.CommandContext(bounded(c.t), millrace, c.arguments(line)...)
	cmd.Stdout, cmd.Stderr = &output, &output
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() }) // it has usually ended
	return cmd.Process, func() (int, string) {
		_ = cmd.Wait() // the exit code says the same
		return cmd.ProcessState.ExitCode(), output.String()
	}
}

// topic creates a topic on some nodes, with about that many MiB in each partition.
func (c *operated) topic(name string, partitions int32, nodes string, mebibytes int) {
	c.t.Helper()
	c.until(0, fmt.Sprintf("topic create %s --if-not-exists -r 1 -p %d -c min.insync.replicas=1 -c segment.bytes=1048576", name, partitions))
	c.until(0, "cluster move "+name+" --to "+nodes)
	client, err := kgo.NewClient(append(quick(), kgo.SeedBrokers(c.at.Clients...), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	if err != nil {
		c.t.Fatal(err)
	}
	defer client.Close()
	value := make([]byte, 256<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // never fails
	for p := range partitions {
		for range 4 * mebibytes {
			if err := client.ProduceSync(bounded(c.t), &kgo.Record{Topic: name, Partition: p, Value: value}).FirstErr(); err != nil {
				c.t.Fatal(err)
			}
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
	c.until(0, "group seek billing --create --topic secret --to end --yes")
	// change waits until each node applies a change of the ACLs, because the commands ask any node.
	change := func(code int, probe, line string) {
		c.run(0, "acl "+line)
		for _, address := range c.at.Clients {
			wait.ForNoError(t, probe, func() error {
				got, out, said := command(t, "", append(strings.Fields(probe), "-b", address)...)
				return errorUnless(got == code, "exit code %d: %s%s", got, out, said)
			})
		}
	}
	verdicts := []string{"cluster health", "cluster info", "cluster restart-check 1", "doctor --only cluster", "cluster rebalance --dry-run", "cluster rebalance --cancel",
		"cluster move --leaders", "cluster partitions --offline", "txn abort --hanging --dry-run", "txn list --state hanging",
		"group lag --max-lag 5", "group lag billing --max-lag 5"}

	// The ACLs hide no topic that exists.
	change(6, "topic describe gone", "add --deny ANONYMOUS --operation describe --topic gone")
	c.until(0, "cluster health", "healthy")
	for _, line := range verdicts {
		c.until(0, line)
	}
	c.expect(3, "cluster restart-check 3", "would go offline (secret/0)")

	const deny = "--deny ANONYMOUS --operation describe --topic secret"
	change(6, "topic describe secret", "add "+deny)
	for _, line := range append(verdicts, "cluster restart-check 3", "cluster decommission 3 --yes") {
		c.expect(6, line, "may not describe 1 topic")
	}
	c.expect(6, "cluster health -o json", `"healthy": false`)
	c.expect(6, "doctor --only cluster -o json", `"healthy": false`)
	c.expect(6, "txn abort --hanging --topic secret --dry-run")
	c.expect(0, "txn abort --hanging --topic open --dry-run", "no transaction hangs")
	c.expect(0, "cluster partitions --offline -t open")
	c.expect(0, "group lag billing --max-lag 5 -t open")
	c.expect(6, "group lag billing --max-lag 5 -t secret")

	// An ACL for another user hides the topic, too.
	const prefix = "--allow other --operation all --topic sec --prefixed"
	change(0, "topic describe secret", "remove --yes "+deny)
	change(6, "topic describe secret", "add "+prefix)
	c.expect(6, "cluster restart-check 3", "may not describe 1 topic")
	change(0, "topic describe secret", "remove --yes "+prefix)

	// The user sees each topic, but may neither read it nor its settings.
	change(6, "config get topic/open", "add --allow ANONYMOUS --operation describe --topic open")
	for _, line := range []string{"cluster health", "cluster restart-check 1", "doctor --only cluster", "cluster partitions --under-min-isr"} {
		c.expect(6, line, "may not read min.insync.replicas of 1 topic")
	}
	c.expect(3, "cluster restart-check 3", "would go offline (secret/0)", "there may be further effects")
	change(0, "config get topic/open", "add --allow ANONYMOUS --operation describe-configs --topic open")
	c.until(0, "doctor --only cluster", "0 open, none too long")

	// The only node of a hidden topic is dead, so no log directory has the topic.
	change(6, "topic describe secret", "add "+deny)
	c.nodes[2].Kill()
	c.until(6, "cluster decommission 3 --yes", "may not describe every topic")

	c.until(0, "acl add --allow other --operation all --cluster")
	c.until(6, "cluster partitions --offline", "may not describe the cluster")
	c.until(0, "healthcheck", "the controller is not checked")
}

func TestDecommissionLeavesNodesForTheInternalTopics(t *testing.T) {
	t.Parallel()
	c := newOperated(t, 3, nil)
	c.until(0, "cluster health")
	c.run(1, "cluster decommission 3 --yes", "groups, transactions, share groups would find no coordinator", strings.Join(twoReplicas, " "))
	restart := func(settings ...string) {
		for _, b := range c.nodes[:2] {
			b.stop()
			b.set(settings...)
			b.launch()
			b.await()
		}
		c.until(0, "cluster health")
	}
	if effort.Full() {
		restart(twoReplicas[:2]...)
		c.run(1, "cluster decommission 3 --yes", "without node 3, share groups would find no coordinator")
	}
	restart(twoReplicas...)
	c.run(0, "cluster decommission 3 --yes", "node 3 has left the cluster")
	c.topic("orders", 1, "1", 1)
	c.run(0, "consume orders -g readers -o start -n 1")
	c.run(0, "doctor --only cluster", "each exists, or has enough brokers")
	c.run(0, "config set broker/2 cordoned.log.dirs=*")
	c.until(0, "doctor --only cluster", "transactions, share groups would find no coordinator")
}

func TestAKilledRebalanceWhoseTopicIsDeleted(t *testing.T) {
	t.Parallel()
	c := newOperated(t, 3, nil)
	const rate = "follower.replication.throttled.rate"
	leaveThrottle := func(line string) {
		c.topic("orders", 3, "1", 2)
		process, end := c.begin(line + " --throttle 1kB/s")
		c.until(0, "cluster move --list", "orders")
		c.until(0, "config get brokers", rate)
		if err := process.Kill(); err != nil {
			t.Fatal(err)
		}
		end()
	}
	expectNoRates := func() {
		wait.ForNoError(t, "the end of the throttle", func() error {
			rates, err := c.attempt(0, "config get brokers")
			return errorUnless(err == nil && !strings.Contains(rates, "throttled") && !strings.Contains(rates, "io.max"), "%s", rates)
		})
	}
	leaveThrottle("cluster rebalance --yes")
	t.Run("a move is healthy", func(t *testing.T) {
		c := &operated{t, c.at, c.nodes}
		c.until(0, "cluster health", "healthy: ", "is moving to broker")
		c.expect(0, "cluster health -o json", `"under_replicated": []`, `"adding": [`)
		c.expect(0, "cluster info", "is moving to broker")
		c.expect(0, "doctor --only cluster", "all except the new ones of 2 moves")
		c.expect(0, "cluster partitions", "moving")
		if rows := c.run(0, "cluster partitions --under-replicated"); strings.Contains(rows, "orders") {
			t.Errorf("a move counts as under-replicated:\n%s", rows)
		}
	})
	c.run(0, "topic delete orders --yes")
	c.until(0, "doctor --only cluster", "set, but no partition is moving")
	c.run(0, "cluster rebalance --cancel", "removed the throttle")
	expectNoRates()

	leaveThrottle("cluster move orders --to 2")
	c.run(0, "topic delete orders --yes")
	c.run(0, "cluster move --cancel")
	expectNoRates()

	// The rates of an operator stay, also if they are the same three.
	c.run(0, "config set brokers leader.replication.throttled.rate=5000 "+rate+"=5000 replica.alter.log.dirs.io.max.bytes.per.second=5000")
	c.until(0, "cluster rebalance --cancel", "without the mark of these commands")
	c.run(0, "config get brokers", rate)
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

// fillDisk writes the file "other", which leaves that many bytes free.
func fillDisk(t *testing.T, disk string, left int64) {
	t.Helper()
	free, err := vfs.OS.FreeBytes(disk)
	if err == nil {
		err = os.WriteFile(filepath.Join(disk, "other"), make([]byte, free-left), 0o600)
	}
	if err != nil {
		t.Fatal(err)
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
	c.run(1, "cluster decommission 3 --dry-run", "large/0 has 42.0 MiB, but no disk of node 2 has room")
	c.run(1, "cluster move large --to 2,1", "no disk of node 2 has room")
	c.run(0, "topic delete large --yes")

	// fill leaves a disk a little more space than its broker needs to accept producers.
	fill := func(disk string) { fillDisk(t, disk, 5<<19) }
	free := func(disk string) {
		if err := os.Remove(filepath.Join(disk, "other")); err != nil {
			t.Fatal(err)
		}
	}
	c.topic("orders", 1, "3,1", 4)
	for _, line := range []string{"cluster move orders --to 2,1", "cluster decommission 3 --yes"} {
		_, end := c.begin(line + " --throttle 1kB/s")
		c.until(0, "cluster move --list", "orders")
		fill(disks[0])
		fill(disks[1])
		if code, output := end(); code != 1 || !strings.Contains(output, "of node 2 is nearly full") && !strings.Contains(output, "of node 2 would be nearly full") {
			t.Fatalf("%s: exit code %d:\n%s", line, code, output)
		}
		c.until(0, "cluster move --list", "no partition is being moved")
		free(disks[0])
		free(disks[1])
	}

	// The plan takes the disk with room, whichever it is.
	for i, disk := range disks {
		fill(disk)
		c.run(0, "cluster decommission 3 --dry-run -o json", `"to": "`+disks[1-i])
		free(disk)
	}
	fill(disks[0])
	c.run(0, "cluster decommission 3 --yes", "node 3 has left the cluster")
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
		_, end := c.begin(test.line + " --throttle 1kB/s")
		c.until(0, "cluster move --list", "orders")
		c.run(0, "topic delete orders --yes")
		if code, output := end(); code != test.code || !strings.Contains(output, test.want) || strings.Contains(output, test.wrong) {
			t.Errorf("%s: exit code %d:\n%s", test.line, code, output)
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
	c.until(0, "cluster move --leaders")
	c.until(0, "cluster rebalance --yes", "the cluster is balanced")
	c.until(0, "cluster restart-check 1")
	fillDisk(t, disk, 1<<20)
	c.until(0, "cluster move --leaders --dry-run", "orders/1")
	c.expect(3, "cluster restart-check 1", "only replicas on full disks (orders/0)")
	if effort.Full() { // the command repeats the election for 5 s
		c.expect(1, "cluster rebalance --yes", "the first replica does not lead orders/1")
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
		mustSay(t, append(strings.Fields(line), "-b", silent.Addr().String()+","+c.at.Clients[0]))
	}
}

// The requests of the command go to random brokers, and the controller keeps the node registered.
func TestHealthNamesAFrozenBroker(t *testing.T) {
	effort.OnlyFull(t, "each call waits for several time-outs")
	t.Parallel()
	c := newOperated(t, 3, nil)
	c.topic("orders", 3, "1,2,3", 0)
	c.until(0, "cluster health")
	if err := c.nodes[2].Cmd.Process.Signal(unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer c.nodes[2].Kill()
	for range 3 {
		c.expect(3, "cluster health --timeout 2s", "1 broker", "(3)")
	}
}
