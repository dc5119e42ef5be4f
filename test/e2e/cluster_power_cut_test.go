package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/storage/logtable"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/meta"
)

// editTable changes the table of logs of a node that does not run.
func (c *three) editTable(node int, edit func(table []byte, h logtable.Header, slots map[uint64]logtable.Found, sequences []uint32)) {
	c.T.Helper()
	path := filepath.Join(c.dirs[node], "millrace-logs")
	table, err := os.ReadFile(path)
	noError(c.T, err)
	h, slots, sequences, ok := logtable.Parse(table)
	if !ok {
		c.T.Fatalf("%s has no header", path)
	}
	edit(table, h, slots, sequences)
	noError(c.T, os.WriteFile(path, table, 0o644))
}

// cutPower ends nodes before any of them notices the end of another. Their next starts find the ID
// of another boot, and so assume that the page cache is lost.
func (c *three) cutPower(nodes ...int) {
	c.T.Helper()
	for _, i := range nodes {
		noError(c.T, syscall.Kill(c.Nodes[i].Pid(), syscall.SIGSTOP))
	}
	for _, i := range nodes {
		c.Nodes[i].Kill()
		c.changeBootID(i)
	}
}

func (c *three) changeBootID(node int) {
	c.editTable(node, func(table []byte, h logtable.Header, _ map[uint64]logtable.Found, _ []uint32) {
		h.BootID = "an earlier boot"
		copy(table, h.Encode())
		copy(table[logtable.HeaderSize:], h.Encode())
	})
}

func TestASwitchToFsyncLeavesOtherTopicsOnlineAfterAPowerCut(t *testing.T) {
	t.Parallel()
	c := newLostEnd(t)
	tool := commands(t, "-b", strings.Join(c.At.Clients, ","))
	for _, topic := range []string{"tuned", "deleted"} {
		c.topic(c.Client(), topic, 1, 2, 3)
		tool.Until(0, "config set topic/"+topic+" millrace.durability=os")
		tool.Until(0, "config set topic/"+topic+" millrace.durability=fsync")
	}
	tool.Until(0, "topic delete deleted --yes")
	c.cutPower(0, 1, 2)
	c.Start(0, 1, 2)
	c.awaitAllInSync()
	tool.Until(3, "cluster health", "1 partition offline (tuned/0)")
	tool.Until(0, "topic delete tuned --yes")
	c.expectAll()
}

func TestKafkasFlushSettingsKeepATopicOnlineAfterAPowerCut(t *testing.T) {
	t.Parallel()
	c := newBestCopy(t, 1, 2, 3)
	for topic, setting := range map[string]string{"messages": "flush.messages=1", "ms": "flush.ms=0", "switched": "flush.ms=60000"} {
		c.tool.Until(0, "topic create "+topic+" -c millrace.durability=os -c "+setting)
		c.AwaitInSync(kadm.NewClient(c.Client()), topic)
		produceValues(t, c.Client(), topic, "acknowledged")
	}
	c.tool.Until(0, "config set topic/switched flush.messages=1")
	c.cutPower(0, 1, 2)
	c.Start(0, 1, 2)
	c.tool.Until(3, "cluster health", "1 partition offline (switched/0)")
	c.expect("messages", "acknowledged")
	c.expect("ms", "acknowledged")
}

// The leader is paused while the controller starts, so its first heartbeat comes last.
func TestALeaderThatOutlivesTheControllerAndItsFollowersGoesOn(t *testing.T) {
	t.Parallel()
	for name, returning := range map[string][]int{"the followers stay away": {3}, "a follower registers first": {3, 1}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := &bestCopy{three: &three{Cluster: brokertest.NewSeparateCluster(t, millrace, 3, 1, brokertest.NoDemotion, "broker.session.timeout.ms=60000")}}
			c.tool = commands(t, "-b", c.At.Clients[0])
			brokertest.StartAll(c.Nodes...)
			c.topic(c.Client(), "t", 1, 2, 3)
			c.tool.Until(0, "config set topic/t min.insync.replicas=1")
			c.add(5, 0)
			for _, i := range []int{3, 2, 1} {
				c.Nodes[i].Kill()
			}
			signalNode(c.Nodes[0], syscall.SIGSTOP)
			before := metadataLog(t, c.Nodes[3].Dir)
			c.Start(returning...)
			signalNode(c.Nodes[0], syscall.SIGCONT)
			c.add(1, 0)
			c.expect("t", c.values...)
			decisions := strings.TrimPrefix(metadataLog(t, c.Nodes[3].Dir), before)
			if regexp.MustCompile(`pending=\[\d`).MatchString(decisions) {
				t.Errorf("the leader has waited for a second witness:\n%s", decisions)
			}
			if len(returning) == 1 && strings.Contains(decisions, "isr=[]") {
				t.Errorf("the leadership was interrupted:\n%s", decisions)
			}
		})
	}
}

func TestTwoOfThreeGoOnAfterAPowerCutWithAMinimumOfOne(t *testing.T) {
	t.Parallel()
	c := newBestCopy(t, 1, 2, 3)
	c.tool.Until(0, "config set topic/t min.insync.replicas=1")
	// A machine without power refuses no connection, so the controller fences it after the others
	// have registered.
	noError(t, syscall.Kill(c.Nodes[2].Pid(), syscall.SIGSTOP))
	c.cutPower(0, 1)
	c.Start(0, 1)
	c.tool = commands(t, "-b", c.At.Clients[0])
	c.tool.Until(3, "cluster health", "fenced")
	c.Nodes[2].Kill()
	c.add(1, 0)
	c.expect("t", c.values...)
	c.Start(2)
	c.tool.Until(0, "cluster health")
}

func TestAStoredHighWatermarkKeepsAShortLogFromLeading(t *testing.T) {
	t.Parallel()
	c := newLostEnd(t)
	c.Nodes[2].Stop()
	c.add(5)
	c.cutPower(0, 1)
	c.rollBackWithJournal()
	c.changeBootID(0)
	c.editTable(0, func(table []byte, _ logtable.Header, slots map[uint64]logtable.Found, sequences []uint32) {
		slot := slots[logtable.KeyOf("t-0")]
		slot.HighWatermark = int64(len(c.values))
		for _, at := range []int{0, logtable.CopySize} {
			slot.Encode((*[logtable.CopySize]byte)(table[logtable.SlotsAt+int(slot.Slot)*logtable.SlotSize+at:]), sequences[slot.Slot])
		}
	})
	tool := commands(t, "-b", c.At.Clients[2])
	c.Start(0, 2)
	tool.Until(3, "cluster health", "waiting for a complete log (t/0) from broker 2: a stored high watermark proves")
	c.cutPower(0, 2)
	c.Start(0, 2)
	tool.Until(3, "cluster health", "waiting for a complete log (t/0) from broker 2: a stored high watermark proves")
	c.Start(1)
	c.expect("t", c.values...)
}

// Node 1 alone has the last five records, and loses its partition directory.
func TestNewRecordsDoNotHideALostEnd(t *testing.T) {
	t.Parallel()
	for _, election := range []string{"after its return", "in its absence"} {
		t.Run(election, func(t *testing.T) {
			t.Parallel()
			c := newBestCopy(t, 1, 2)
			awaitBoth := func() {
				c.AwaitPartitions(kadm.NewClient(c.Client()), "t", "both replicas in sync", func(p kadm.PartitionDetail) bool { return len(p.ISR) == 2 })
			}
			c.tool.Until(0, "config set topic/t min.insync.replicas=1")
			c.add(4, 600_000) // for the throttle
			c.Nodes[1].Stop()
			c.add(5, 0)
			c.Nodes[0].Stop()
			c.remove(0, "t-0")
			c.Start(1)
			if election == "in its absence" {
				c.tool.Until(0, "config set topic/t unclean.leader.election.enable=true")
				c.add(10, 0)
				c.Start(0)
			} else { // the throttle lets the producer come first
				c.tool.Until(0, "config set topic/t leader.replication.throttled.replicas=*")
				c.tool.Until(0, "config set brokers leader.replication.throttled.rate=100000")
				c.Start(0)
				c.add(10, 0)
				c.tool.Until(0, "config set brokers leader.replication.throttled.rate=1000000000")
			}
			awaitBoth()
			c.tool.Until(3, "cluster health", "damaged")
			c.tool.Until(0, "cluster accept-loss --yes", "t-0 on broker 1 has lost offsets 9 to 13")
			c.tool.Until(0, "cluster health")

			// That election is older than the records of a second loss, which the other replica
			// makes up for.
			c.Nodes[0].Stop()
			c.remove(0, "t-0")
			c.Start(0)
			awaitBoth()
			c.tool.Until(0, "cluster health")
		})
	}
}

// The power fails with one and with two upgraded nodes, and just after the last one has raised the
// level.
func TestPowerCutsDuringAnUpgradeLoseNothing(t *testing.T) {
	t.Parallel()
	c := prepareThree(t).withoutDemotion()
	for _, n := range c.Nodes {
		n.Command[0] = releaseBinary(t, "0.9.0")
	}
	c.Start(0, 1, 2)
	tool := commands(t, "-b", strings.Join(c.At.Clients, ","))
	settings := map[string]string{"all": "min.insync.replicas=2", "one": "min.insync.replicas=1", "late": allButOne}
	for topic, setting := range settings {
		c.topic(c.Client(), topic, 1, 2, 3)
		tool.Until(0, "config set topic/"+topic+" "+setting)
	}
	var values []string
	for i, n := range c.Nodes {
		n.Stop()
		n.Command[0] = millrace
		c.Start(i)
		if i == 2 {
			level := fmt.Sprint(meta.LevelFeature, "=", meta.NewestLevel)
			wait.For(t, level, func() bool { return strings.Contains(metadataLog(t, c.dirs[0]), level) })
		}
		values = append(values, fmt.Sprint("before power cut ", i))
		for topic := range settings {
			brokertest.Produce(t, c.Client(), &kgo.Record{Topic: topic, Value: []byte(values[i])})
		}
		c.cutPower(0, 1, 2)
		c.Start(0, 1, 2)
		for topic := range settings {
			c.expect(topic, values...)
		}
		tool.Until(0, "cluster health")
	}
}
