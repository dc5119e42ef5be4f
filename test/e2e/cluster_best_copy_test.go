package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

// bestCopy is a cluster with the topic t, which has one partition. Node 1 leads it at first.
type bestCopy struct {
	*three
	tool   brokertest.Tool
	values []string // the acknowledged records
}

func newBestCopy(t *testing.T, replicas ...int32) *bestCopy {
	c := &bestCopy{three: prepareThree(t)}
	c.tool = commands(t, "-b", strings.Join(c.At.Clients, ","))
	c.Set("millrace.demotion.enable=false")
	c.Start(0, 1, 2)
	c.topic(c.Client(), "t", replicas...)
	c.add(5, 0)
	c.tool.Until(0, "cluster health")
	return c
}

func (c *bestCopy) add(count, padding int) {
	c.T.Helper()
	client := c.Client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	for range count {
		value := fmt.Sprint("record ", len(c.values), strings.Repeat(".", padding))
		produceValues(c.T, client, "t", value)
		c.values = append(c.values, value)
	}
}

func (c *bestCopy) remove(node int, name string) {
	c.T.Helper()
	if err := os.RemoveAll(filepath.Join(c.dirs[node], name)); err != nil {
		c.T.Fatal(err)
	}
}

func (c *bestCopy) stopInTurn(nodes ...int) {
	for _, i := range nodes {
		c.Nodes[i].Stop()
	}
}

func (c *bestCopy) awaitLeader(id int32) {
	c.T.Helper()
	c.AwaitPartitions(kadm.NewClient(c.Client()), "t", fmt.Sprint("leader ", id), func(p kadm.PartitionDetail) bool { return p.Leader == id })
}

// expectOnDisk checks that a segment in a matching directory of a node has a value.
func (c *bestCopy) expectOnDisk(node int, pattern, value string) (path string) {
	c.T.Helper()
	paths, _ := filepath.Glob(filepath.Join(c.dirs[node], pattern, "*.log")) // the pattern is valid
	for _, path := range paths {
		if b, err := os.ReadFile(path); err == nil && bytes.Contains(b, []byte(value)) {
			return path
		}
	}
	c.T.Fatalf("none of %v has %q", paths, value)
	return ""
}

// expectKept checks that a node keeps a truncated record, and reports it until the loss is accepted.
func (c *bestCopy) expectKept(node int, value string) {
	c.T.Helper()
	finding := fmt.Sprintf("broker %d has truncated records that may have been acknowledged", node+1)
	c.tool.Until(3, "cluster health", finding, "-stray", "accept-loss")
	c.Nodes[node].Stop()
	c.Start(node)
	c.tool.Until(3, "cluster health", finding)
	c.tool.Until(0, "cluster accept-loss --yes")
	c.tool.Until(0, "cluster health")
	commands(c.T).Must(0, "log dump --records "+filepath.Dir(c.expectOnDisk(node, "t-0.*-stray", value)), value)
}

// The steps are those of the manual. Node 3 has all records, but is neither in sync nor eligible.
func TestTheBestCopySurvivesALostMajority(t *testing.T) {
	t.Parallel()
	for _, route := range []string{"setting", "request"} {
		t.Run(route, func(t *testing.T) {
			if route == "setting" {
				effort.OnlyFull(t, "each case starts a cluster twice")
			}
			t.Parallel()
			c := newBestCopy(t, 1, 2, 3)
			c.stopInTurn(2, 1, 0)
			c.remove(0, "")
			c.remove(1, "")
			commands(t).Must(0, "cluster recover --yes "+c.dirs[2])
			c.Start(2)
			c.Start(0, 1)
			c.tool.Until(3, "cluster health", "offline", "cluster elect-unclean")
			if route == "setting" {
				c.tool.Must(0, "config set topic/t unclean.leader.election.enable=true")
			} else {
				results, err := kadm.NewClient(c.Client()).ElectLeaders(bounded(t), kadm.ElectLiveReplica, kadm.TopicsSet{"t": {0: {}}})
				if err != nil || results["t"][0].Err != nil {
					t.Fatal(results, err)
				}
			}
			c.tool.Until(0, "cluster health")
			c.expect("t", c.values...)
		})
	}
}

func TestReplicasWithoutTheirDirectoriesWaitForTheThird(t *testing.T) {
	t.Parallel()
	for _, returns := range []bool{true, false} {
		t.Run(fmt.Sprint("it returns in time: ", returns), func(t *testing.T) {
			if !returns {
				effort.OnlyFull(t, "the election waits for five seconds")
			}
			t.Parallel()
			c := newBestCopy(t, 1, 2, 3)
			c.stopInTurn(2, 1, 0)
			c.remove(0, "t-0")
			c.remove(1, "t-0")
			c.Start(0, 1)
			c.Nodes[0].Kill()
			c.Nodes[1].Kill()
			c.Start(0, 1)
			c.tool.Until(3, "cluster health", "offline", "start broker 3", "cluster elect-unclean")
			if returns {
				c.Start(2)
				c.tool.Until(0, "cluster health")
				c.expect("t", c.values...)
				return
			}
			c.tool.Must(0, "config set topic/t unclean.leader.election.enable=true")
			c.write("t", "new")
			c.Start(2)
			c.expectKept(2, c.values[0])
		})
	}
}

func TestAnAcceptedLossSparesTheOtherReplica(t *testing.T) {
	t.Parallel()
	const first = "t-0/00000000000000000000.log"
	for _, step := range []string{"refused", "forced", "repaired offline", "lost on both"} {
		t.Run(step, func(t *testing.T) {
			if step != "forced" {
				effort.OnlyFull(t, "each case starts a cluster")
			}
			t.Parallel()
			c := newBestCopy(t, 1, 2)
			c.tool.Must(0, "config set topic/t segment.bytes=1048576")
			c.add(3, 600_000)
			c.Nodes[1].Stop()
			c.remove(0, first)
			c.tool.Until(3, "cluster health", "damaged", "start broker 2", "accept-loss --force")
			c.tool.Must(1, "cluster accept-loss --yes", "broker 2 may have the records")
			switch step {
			case "forced":
				c.tool.Must(0, "cluster accept-loss --yes --force")
				c.expect("t", c.values[6:]...)
			case "repaired offline":
				c.Nodes[0].Stop()
				c.remove(0, first)
				commands(t).Must(0, "log repair --yes "+c.dirs[0])
				c.Start(0)
				c.awaitLeader(1)
			case "lost on both":
				c.remove(1, first)
				c.Start(1)
				c.tool.Until(0, "cluster accept-loss --yes", "accepted the loss")
				c.tool.Until(0, "cluster health")
				c.expect("t", c.values[6:]...)
				return
			}
			c.Start(1)
			c.tool.Until(0, "cluster health")
			c.add(1, 0)
			if step == "forced" { // a new replica copies the log with its gap
				c.tool.Must(0, "cluster move t:0 --to 1,2,3")
				c.AwaitPartitions(kadm.NewClient(c.Client()), "t", "three in sync", func(p kadm.PartitionDetail) bool { return len(p.ISR) == 3 })
			}
			if step != "refused" { // node 2 serves its own copy
				c.tool.Must(0, "config set topic/t min.insync.replicas=1")
				c.Nodes[0].Stop()
			}
			c.expect("t", c.values...)
		})
	}
}

// loseLastRecord kills all nodes right after a record, and takes node 1 back to the time before it.
// Only node 2 has the record then. It returns when node 1 leads without node 2.
func (c *bestCopy) loseLastRecord() {
	c.Nodes[2].Stop()
	x := &lostEnd{three: c.three}
	wait.For(c.T, "a journal on node 1", func() bool {
		c.add(10, 0)
		paths, _ := filepath.Glob(filepath.Join(c.dirs[0], "millrace-needed-*")) // the pattern is valid
		return len(paths) > 0
	})
	wait.For(c.T, "a copy of a running node", func() bool {
		x.older = filepath.Join(c.T.TempDir(), "copy")
		return os.CopyFS(x.older, os.DirFS(c.dirs[0])) == nil
	})
	table, err := os.ReadFile(filepath.Join(c.dirs[1], "millrace-logs"))
	c.write("t", "the last record")
	c.Nodes[1].Kill()
	c.Nodes[0].Kill()
	// Node 2 must not have stored a high watermark above the record.
	if err := errors.Join(err, os.WriteFile(filepath.Join(c.dirs[1], "millrace-logs"), table, 0o644)); err != nil {
		c.T.Fatal(err)
	}
	x.takeBack("t-0", "millrace-logs", journalFiles, "millrace-needed-*")
	c.Start(0, 2)
	c.awaitLeader(1)
}

func TestALateWitnessKeepsWhatItTruncates(t *testing.T) {
	t.Parallel()
	effort.OnlyFull(t, "the wait for the second witness takes 15 seconds")
	for _, replicas := range [][]int32{{1, 2}, {1, 2, 3}} {
		t.Run(fmt.Sprint(len(replicas), " replicas"), func(t *testing.T) {
			t.Parallel()
			c := newBestCopy(t, replicas...)
			c.loseLastRecord()
			client := c.Client(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite(), kgo.RecordRetries(0))
			produce := func() error {
				return client.ProduceSync(bounded(t), &kgo.Record{Topic: "t", Value: []byte("new")}).FirstErr()
			}
			wait.For(t, "a refusal of acks=1", func() bool { return errors.Is(produce(), kerr.NotEnoughReplicas) })
			remedy := "min.insync.replicas=1"
			if len(replicas) == 3 { // the third replica restores the minimum after the wait
				remedy = "the running replicas go on by themselves"
			}
			c.tool.Until(3, "cluster health", "start broker 2", remedy)
			wait.ForNoError(t, "the end of the wait", produce)
			c.Start(1)
			c.expectKept(1, "the last record")
			c.expect("t", slices.Concat(c.values, []string{"new"})...)
		})
	}
}
