package crash

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/damage"
	"github.com/millrace/millrace/internal/vfs"
)

// One of three nodes gets random damage to its files: while it runs, after a stop or after a kill,
// alone or with all nodes. No acknowledged record, key or committed offset may be lost or changed,
// and the cluster must become healthy.
func TestDamageOnOneOfThree(t *testing.T) {
	if *damages == 0 {
		t.Skip("SKIPPED: files are damaged only for -damages, as `make crash` runs it")
	}
	t.Parallel()
	rounds(t, *damages, 5, func(t *testing.T, _, n int) {
		c := newDamagedCluster(t)
		for range n {
			c.damage()
			c.heal()
			c.checkState()
		}
		c.records.end()
		// A restart shows whether the files are whole, not only the state in memory.
		c.victim.Stop()
		c.heal()
		for _, leader := range c.Nodes {
			c.leadAllBy(leader)
			c.checkState()
			if got, want := verify(t, c.Nodes, c.records.sent), sum(c.records.sent[:]); got != want {
				t.Fatalf("%d of %d records are left on the node in %s", got, want, leader.Dir)
			}
		}
	})
}

func sum(numbers []int64) (total int64) {
	for _, n := range numbers {
		total += n
	}
	return total
}

const compacted = "keys"

type damagedCluster struct {
	*brokertest.Cluster
	r       *rand.Rand
	victim  *node
	tool    brokertest.Tool
	records *producer
	keys    map[string]string // the last value of each key in the compacted topic
	offsets map[string]int64  // the committed offset of each group
	writes  int64
}

func newDamagedCluster(t *testing.T) *damagedCluster {
	c := &damagedCluster{r: random(t), keys: map[string]string{}, offsets: map[string]int64{}}
	c.Cluster = brokertest.NewCluster(t, millrace, make([]string, 3), brokertest.NoDemotion, // the test chooses the leaders
		"offsets.topic.num.partitions=2", "log.cleaner.backoff.ms=200")
	c.victim = c.Nodes[c.r.IntN(3)]
	c.tool = brokertest.Tool{T: t, Program: millrace}.With("-b", strings.Join(c.At.Clients, ","))
	c.Start(0, 1, 2)
	c.tool.Until(0, "cluster health", "3 brokers")
	createTopic(t, c.Nodes, map[string]*string{"segment.bytes": &small})
	c.tool.Must(0, "topic create "+compacted+" -p 1 -c cleanup.policy=compact -c segment.bytes="+small)
	c.records = newProducer(t, c.Nodes, [partitions]int64{})
	c.records.more(2000)
	c.records.slow.Store(true)
	return c
}

// write adds acknowledged records, keys and offsets.
func (c *damagedCluster) write() {
	client := newClient(c.T, c.Nodes, kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	for range 10 {
		c.writes++
		key, value := strconv.Itoa(c.r.IntN(60)), strings.Repeat(fmt.Sprintf("%8d", c.writes), 10_000)
		brokertest.Produce(c.T, client, &kgo.Record{Topic: compacted, Key: []byte(key), Value: []byte(value)})
		c.keys[key] = value
		group := fmt.Sprint("group-", c.r.IntN(20))
		var offsets kadm.Offsets
		offsets.AddOffset(topic, 0, c.writes, -1)
		wait.ForNoError(c.T, "a commit", func() error { return kadm.NewClient(client).CommitAllOffsets(bounded(c.T), group, offsets) })
		c.offsets[group] = c.writes
	}
	c.records.more(20)
}

// damage stops some nodes or none, and damages one file or directory of the victim.
func (c *damagedCluster) damage() {
	c.write()
	freeze(c.victim)
	older := damage.Take(vfs.OS, c.victim.Dir)
	_ = c.victim.Cmd.Process.Signal(syscall.SIGCONT) // heal restarts a process that has ended
	c.heal()
	c.write()

	stopping, state := []*node{c.victim}, []string{"running", "stopped", "killed"}[c.r.IntN(3)]
	if state == "running" {
		stopping = nil
	} else if c.r.IntN(2) == 0 {
		stopping = c.shuffled()
	}
	for _, n := range stopping {
		if state == "killed" {
			freeze(n)
		} else {
			n.Stop()
		}
	}
	for _, n := range stopping {
		n.Kill()
	}
	// Nobody replaces a whole volume below a running process.
	d, _ := damage.Choose(c.r, vfs.OS, c.victim.Dir, func(name string) bool { return name != "." || state != "running" })
	c.T.Logf("node %d, %s, %d nodes down: %s", slices.Index(c.Nodes, c.victim)+1, state, len(stopping), d)
	if err := d.Make(vfs.OS, c.victim.Dir, older); err != nil && state != "running" && !errors.Is(err, fs.ErrNotExist) {
		c.T.Fatal(err)
	}
	if d.Path == "." && d.Kind == damage.Removal { // Only an operator can say that a voter's disk is lost for good.
		c.victim.Set("controller.quorum.auto.join.enable=true")
	}
	if len(stopping) > 1 && c.r.IntN(2) == 0 { // The victim starts alone at first, and is killed while it waits.
		before := len(c.victim.Log())
		c.victim.Start()
		wait.For(c.T, "a line in the log", func() bool { return len(c.victim.Log()) > before })
		c.victim.Kill()
	}
}

func (c *damagedCluster) shuffled() []*node {
	nodes := slices.Clone(c.Nodes)
	c.r.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return nodes
}

// heal starts the processes that have ended, until all records are checked and the cluster is
// healthy.
func (c *damagedCluster) heal() {
	wait.ForNoError(c.T, "a healthy cluster", func() error {
		for _, n := range c.shuffled() {
			if n.Ended() {
				n.Kill()
				n.Start()
			}
		}
		for _, line := range []string{"cluster health --timeout 3s", "cluster verify --timeout 3s", "cluster health --timeout 3s"} {
			if _, err := c.tool.Try(0, line); err != nil {
				return err
			}
		}
		return nil
	})
	for _, n := range c.Nodes {
		n.AwaitReady()
	}
}

// leadAllBy makes one node the leader of all partitions.
func (c *damagedCluster) leadAllBy(leader *node) {
	admin, id := kadm.NewClient(newClient(c.T, c.Nodes)), int32(slices.Index(c.Nodes, leader))
	defer admin.Close()
	wait.ForNoError(c.T, "one leader", func() error {
		topics, err := admin.ListTopicsWithInternal(bounded(c.T))
		var order kadm.AlterPartitionAssignmentsReq
		topics.EachPartition(func(p kadm.PartitionDetail) {
			if p.Leader != id+1 {
				order.Assign(p.Topic, p.Partition, []int32{id + 1, (id+1)%3 + 1, (id+2)%3 + 1})
			}
		})
		if err != nil || order == nil {
			return err
		}
		_, err = admin.AlterPartitionAssignments(bounded(c.T), order)
		_, electErr := admin.ElectLeaders(bounded(c.T), kadm.ElectPreferredReplica, nil)
		return errors.Join(fmt.Errorf("other nodes lead %v", order), err, electErr)
	})
}

// checkState reads the compacted topic and the committed offsets.
func (c *damagedCluster) checkState() {
	client := newClient(c.T, c.Nodes, kgo.ConsumeTopics(compacted), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer client.Close()
	got := map[string]string{}
	for last, ctx := int64(-1), bounded(c.T); last < c.writes-1; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			c.T.Fatalf("the compacted topic after offset %d of %d: %v", last, c.writes, err)
		}
		fetches.EachRecord(func(r *kgo.Record) { got[string(r.Key)], last = string(r.Value), r.Offset })
	}
	for key, want := range c.keys {
		if got[key] != want {
			c.T.Fatalf("key %s has the value %.8q, and %.8q was acknowledged", key, got[key], want)
		}
	}
	for group, want := range c.offsets {
		var offsets kadm.OffsetResponses
		wait.ForNoError(c.T, "the offsets of "+group, func() (err error) {
			offsets, err = kadm.NewClient(client).FetchOffsets(bounded(c.T), group)
			return errors.Join(err, offsets.Error())
		})
		if o, _ := offsets.Lookup(topic, 0); o.At != want {
			c.T.Fatalf("%s has the offset %d, and %d was acknowledged", group, o.At, want)
		}
	}
}
