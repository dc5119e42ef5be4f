package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

const diskRate = "replica.alter.log.dirs.io.max.bytes.per.second"

// replicasByDisk returns the number of replicas in each log directory, as `cluster disk list` shows it.
func replicasByDisk(tool brokertest.Tool) map[string]int {
	tool.T.Helper()
	var list struct {
		Disks []struct {
			Path     string
			Replicas int
		}
	}
	out, _ := tool.Succeed("", "cluster", "disk", "list", "-o", "json")
	if err := json.Unmarshal([]byte(out), &list); err != nil {
		tool.T.Fatal(err)
	}
	counts := map[string]int{}
	for _, d := range list.Disks {
		counts[d.Path] = d.Replicas
	}
	return counts
}

// removeDisk follows the printed steps for a directory with the metadata log, and returns its copy.
func removeDisk(t *testing.T, dir string) (metadata string) {
	t.Helper()
	metadata = filepath.Join(t.TempDir(), "metadata")
	if said, err := exec.Command("cp", "-a", dir+"/.", metadata).CombinedOutput(); err != nil {
		t.Fatalf("cp: %v: %s", err, said)
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	return metadata
}

// numberedLines returns records with keys, which spread over the partitions.
func numberedLines(count int) string {
	var b strings.Builder
	for i := range count {
		fmt.Fprintf(&b, "%d:%0200d\n", i, i)
	}
	return b.String()
}

func expectRecords(tool brokertest.Tool, topic string, count int) {
	tool.T.Helper()
	out, _ := tool.Succeed("", "consume", topic, "-e")
	if lines := slices.Compact(slices.Sorted(strings.Lines(out))); len(lines) != count || strings.Count(out, "\n") != count {
		tool.T.Errorf("%s has %d records, of which %d differ; want %d", topic, strings.Count(out, "\n"), len(lines), count)
	}
}

func TestDisksLeaveASingleNode(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	a := filepath.Join(root, "a")
	b := filepath.Join(root, "b disk")
	c := filepath.Join(root, "c")
	link := filepath.Join(root, "link")
	if err := os.Symlink(b, link); err != nil {
		t.Fatal(err)
	}
	address := brokertest.Addresses(t, 1).Clients[0]
	startOn := func(settings ...string) *broker {
		return newBroker(t).Set("listeners=PLAINTEXT://"+address, "millrace.admin.listener=off", "offsets.topic.num.partitions=3").Set(settings...).StartAndAwait()
	}
	node, tool := startOn("log.dirs="+a+","+b+","+c), commands(t, "-b", address)
	tool.Must(0, "topic create orders -p 6 -c compression.type=uncompressed")
	tool.Must(0, "topic create unused -p 3")
	tool.Succeed(numberedLines(3000), "produce", "orders", "-K", ":")
	tool.Must(0, "consume orders -e -g billing")

	drain := "cluster disk drain 1 " + link + "/"
	tool.Must(1, "cluster disk drain 1 /nowhere", "not a log directory of node 1", b)
	tool.Must(1, "cluster disk drain 2 "+a, "node 2 is not in the cluster")
	tool.Must(0, drain+" --dry-run", "4 -> 0", "move 4 replicas", "nothing was changed")
	tool.Must(2, drain+" -o json", `"applied": false`, "confirmation_needed")
	if out := tool.Must(0, "cluster disk list", "metadata log"); strings.Contains(out, "cordoned") {
		t.Errorf("a plan has cordoned a disk:\n%s", out)
	}

	// interrupt ends a drain while its moves run.
	interrupt := func(s syscall.Signal) int {
		process, end := tool.Begin(drain + " --yes --throttle 1kB/s")
		tool.Until(0, "config get broker/1", diskRate, "999")
		wait.For(t, "a move", func() bool { copies, _ := filepath.Glob(root + "/*/orders-*-future"); return len(copies) > 0 })
		if err := process.Signal(s); err != nil {
			t.Fatal(err)
		}
		_, _, code := end()
		return code
	}
	expectQuiet := func() {
		t.Helper()
		tool.Must(0, "cluster rebalance --cancel --dry-run", "no move is in progress")
		tool.Must(0, drain+" --cancel --dry-run -o json", `"throttle_removed": false`)
	}
	if code := interrupt(syscall.SIGINT); code != 130 {
		t.Errorf("after Ctrl-C: exit code %d", code)
	}
	expectQuiet()
	tool.Must(0, "cluster health", b+" of broker 1 is cordoned")
	tool.Must(0, "cluster info", "1 disk cordoned")
	interrupt(syscall.SIGKILL)
	tool.Must(0, drain+" --cancel", "cancelled", "removed the throttle", "removed the cordon")
	expectQuiet()
	interrupt(syscall.SIGKILL)
	node.KillAndRestart()
	tool.Must(0, drain+" --dry-run", "as an earlier command has set")
	tool.Must(0, drain+" --yes --throttle off", "has no replicas", "remove "+b+" from log.dirs", "uncordon 1 '"+b+"'")
	expectQuiet()
	tool.Must(0, "topic create later -p 4")
	tool.Must(0, drain+" -o json", `"empty": true`, `"metadata_log": false`)

	// The disk leaves after a crash, which keeps its journal.
	node.Kill()
	if err := errors.Join(os.RemoveAll(b), os.Remove(link)); err != nil {
		t.Fatal(err)
	}
	node = startOn("log.dirs=" + a + "," + c)
	expectRecords(tool, "orders", 3000)
	tool.Succeed("", "cluster", "disk", "uncordon", "1", b+"/")
	if out := tool.Must(0, "config get broker/1"); strings.Contains(out, b) {
		t.Errorf("the cordon stays:\n%s", out)
	}

	tool.Must(0, "cluster disk cordon 1 "+c, "is cordoned, and keeps its")
	tool.Must(1, "cluster disk drain 1 "+a+" --yes", "no other working log directory")
	tool.Must(0, "cluster disk cordon 1 "+a, "gets no new replicas")
	tool.Must(0, "cluster disk uncordon 1 "+c+" -o json", a)
	tool.Succeed("3000:last\n", "produce", "orders", "-K", ":")
	tool.Must(0, "cluster disk drain 1 "+a+" --yes", "the metadata log stays", "cp -a "+a+"/. NEW", "metadata.log.dir=NEW")
	node.Stop()
	startOn("log.dirs="+c, "metadata.log.dir="+removeDisk(t, a))
	tool.Must(0, "cluster health", "healthy")
	expectRecords(tool, "orders", 3001)
	if out, _ := tool.Succeed("", "consume", "orders", "-e", "-g", "billing"); out != "last\n" {
		t.Errorf("the group reads %.100q", out)
	}
	tool.Succeed("first\n", "produce", "unused")
}

func TestADiskLeavesACluster(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	disk := func(id int, name string) string { return filepath.Join(root, fmt.Sprint(id, name)) }
	c := newOperated(t, 3, func(id int) []string {
		return []string{"log.dirs=" + disk(id, "a") + "," + disk(id, "b") + "," + disk(id, "c")}
	})
	c.Until(0, "topic create copies -r 3 -p 3")
	c.topic("only", 6, "2", 0)
	for _, topic := range []string{"copies", "only"} {
		c.Succeed(numberedLines(300), "produce", topic, "-K", ":")
	}
	c.Must(0, "cluster disk drain 2 "+disk(2, "a")+" --yes --throttle 50MB/s", "the metadata log stays")
	c.Nodes[1].Stop()
	c.Nodes[1].Set("log.dirs="+disk(2, "b")+","+disk(2, "c"), "metadata.log.dir="+removeDisk(t, disk(2, "a"))).StartAndAwait()
	c.Until(0, "cluster health", "healthy")
	c.Until(0, "cluster disk uncordon 2 "+disk(2, "a")) // another broker may still list node 2 as fenced
	if out := c.Must(0, "cluster voter list"); strings.Contains(out, "observer") {
		t.Errorf("the node has lost its vote:\n%s", out)
	}

	// A rebalance gives nothing to a cordoned disk, although it has the fewest replicas.
	c.Must(0, "cluster disk drain 1 "+disk(1, "c")+" --yes")
	c.Must(0, "cluster disk drain 3 "+disk(3, "b")+" --yes")
	c.Must(0, "cluster disk drain 3 "+disk(3, "c")+" --yes")
	c.Until(0, "cluster rebalance --yes", "balanced")
	if counts := replicasByDisk(c.Tool); counts[disk(1, "c")]+counts[disk(3, "b")]+counts[disk(3, "c")] != 0 || counts[disk(3, "a")] != 5 {
		t.Errorf("replicas: %v", counts)
	}
	expectRecords(c.Tool, "copies", 300)
	expectRecords(c.Tool, "only", 300)
}

func TestCommandsOverrideACordonOfTheFile(t *testing.T) {
	t.Parallel()
	a := t.TempDir()
	b := t.TempDir()
	address := brokertest.Addresses(t, 1).Clients[0]
	node := newBroker(t).Set("listeners=PLAINTEXT://"+address, "millrace.admin.listener=off", "log.dirs="+a+","+b, "cordoned.log.dirs=*").StartAndAwait()
	tool := commands(t, "-b", address)
	tool.Must(0, "cluster decommission 1 --cancel", "still shows a cordon")
	tool.Must(0, "cluster disk uncordon 1 "+a, "overrides cordoned.log.dirs=*")
	node.Restart()
	tool.Must(0, "topic create orders -p 2")
	if counts := replicasByDisk(tool); counts[a] != 2 {
		t.Errorf("replicas: %v", counts)
	}
}

// The first disk of a secure node has its certificates, and the settings that it remembers.
func TestTheFirstDiskLeavesASecureNode(t *testing.T) {
	effort.OnlyFull(t, "it starts a secure cluster")
	t.Parallel()
	f := newFleet(t)
	first, second := f.disks(3)[0], f.disks(3)[1]
	f.Until(0, "topic create orders -r 3 -p 4")
	f.Succeed(numberedLines(300), "produce", "orders", "-K", ":")
	f.Must(0, "cluster disk drain 3 "+first+" --yes", "the certificates of the node stay", first+"/millrace-secure-*")
	f.nodes[3].Stop()
	files, _ := filepath.Glob(first + "/millrace-secure-*")
	for _, name := range files {
		if err := os.Rename(name, filepath.Join(second, filepath.Base(name))); err != nil {
			t.Fatal(err)
		}
	}
	f.restart(3, "log.dirs="+second, "metadata.log.dir="+removeDisk(t, first))
	f.Until(0, "cluster health", "healthy")
	f.expectEven(3, 1, 2, 3)
	expectRecords(f.Tool, "orders", 300)
}

// Beside a node of 0.3.0, * works as before, and a cordon in a file works on its own node.
func TestCordonsDuringAnUpgrade(t *testing.T) {
	t.Parallel()
	a, b := t.TempDir(), t.TempDir()
	cluster := brokertest.NewCluster(t, releaseBinary(t, "0.3.0"), []string{"", a + "," + b, ""})
	brokertest.StartAll(cluster.Nodes...)
	upgrade := func(i int, settings ...string) {
		cluster.Nodes[i].Stop()
		cluster.Nodes[i].Command[0] = binary.Path(t)
		cluster.Nodes[i].Set(settings...).StartAndAwait()
	}
	upgrade(1, "cordoned.log.dirs="+a)
	tool := commands(t, "-b", cluster.At.Clients[1])
	tool.Until(0, "topic create orders -r 3 -p 4 --if-not-exists")
	wait.For(t, "four replicas beside the cordon", func() bool { return replicasByDisk(tool)[b] == 4 })
	tool.Must(1, "cluster disk cordon 2 "+b, "only *")
	tool.Must(0, "config set broker/2 cordoned.log.dirs=*")
	tool.Must(1, "topic create wide -r 3", "cordoned")
	tool.Must(0, "config set broker/2 --delete cordoned.log.dirs")
	upgrade(0)
	upgrade(2)
	tool.Until(0, "cluster disk cordon 2 "+b, "gets no new replicas")
	tool.Must(1, "topic create wide -r 3", "cordoned")
}
