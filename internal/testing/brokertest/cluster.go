package brokertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// NoDemotion is the setting for a test that relies on certain leaders or ISRs, or that needs a stalled
// node to stay in sync. On a busy machine any node can be late enough to be demoted.
const NoDemotion = "millrace.demotion.enable=false"

// Cluster is some nodes whose addresses stay the same after a restart. The node with the id i+1 has
// index i. A test may replace a node that does not run.
type Cluster struct {
	T     *testing.T
	At    brokerproc.Cluster
	Nodes []*Node
}

// NewCluster prepares a node on each directory, without an admin listener. An empty name stands for
// a new directory.
func NewCluster(t *testing.T, program string, dirs []string, settings ...string) *Cluster {
	t.Helper()
	return newCluster(t, program, Addresses(t, len(dirs)), dirs, settings)
}

// NewSeparateCluster is like NewCluster for nodes with one role, on new directories. The brokers have
// the first indexes. All nodes get the settings.
func NewSeparateCluster(t *testing.T, program string, brokers, controllers int, settings ...string) *Cluster {
	t.Helper()
	return newCluster(t, program, Addresses(t, brokers+controllers).Separate(controllers), make([]string, brokers+controllers), settings)
}

// Brokers returns the nodes that have the broker role.
func (c *Cluster) Brokers() []*Node {
	return slices.Clip(c.Nodes[:min(len(c.At.Clients), len(c.Nodes))])
}

// Controllers returns the nodes that have only the controller role.
func (c *Cluster) Controllers() []*Node { return c.Nodes[len(c.Brokers()):] }

func newCluster(t *testing.T, program string, at brokerproc.Cluster, dirs, settings []string) *Cluster {
	t.Helper()
	c := &Cluster{T: t, At: at}
	for i, dir := range dirs {
		if dir == "" {
			dir = t.TempDir()
		}
		node := NewNode(t, program).Set(c.At.Settings(i)...).Set("log.dirs="+dir, "millrace.admin.listener=off").Set(settings...)
		node.Dir, c.Nodes = dir, append(c.Nodes, node)
	}
	return c
}

// Addresses returns addresses for n nodes. No other test can take their ports while a node is down.
func Addresses(t testing.TB, n int) brokerproc.Cluster {
	t.Helper()
	at, err := brokerproc.NewIsolatedCluster(n)
	if err != nil {
		t.Fatal(err)
	}
	return at
}

// FreeAddresses returns a free address on each of the hosts.
func FreeAddresses(t testing.TB, hosts ...string) []string {
	t.Helper()
	addresses, err := brokerproc.FreeAddresses(hosts...)
	if err != nil {
		t.Fatal(err)
	}
	return addresses
}

// StartAll starts all nodes before it waits for them, because a node needs a quorum to be ready.
func StartAll(nodes ...*Node) {
	for _, n := range nodes {
		n.T.Helper()
		n.Start()
	}
	for _, n := range nodes {
		n.AwaitReady()
	}
}

// StopAll stops the nodes one after the other.
func StopAll(nodes ...*Node) {
	for _, n := range nodes {
		n.T.Helper()
		n.Stop()
	}
}

// Start starts the nodes with these indexes, and waits until all of them are ready.
func (c *Cluster) Start(indexes ...int) {
	c.T.Helper()
	var nodes []*Node
	for _, i := range indexes {
		nodes = append(nodes, c.Nodes[i])
	}
	StartAll(nodes...)
}

// Set adds settings for the next start of each node.
func (c *Cluster) Set(settings ...string) {
	for _, n := range c.Nodes {
		n.Set(settings...)
	}
}

// Seeds returns the option with which a client knows all nodes.
func (c *Cluster) Seeds() kgo.Opt { return kgo.SeedBrokers(c.At.Clients...) }

// Client returns a client with FastRetries that knows all nodes.
func (c *Cluster) Client(options ...kgo.Opt) *kgo.Client {
	c.T.Helper()
	return Connect(c.T, slices.Concat(FastRetries(), []kgo.Opt{c.Seeds()}, options)...)
}

// Controller waits for a leader of the metadata quorum, and returns its index and its epoch.
func (c *Cluster) Controller(client *kgo.Client) (index int, epoch int32) {
	c.T.Helper()
	wait.ForNoError(c.T, "a leader of the metadata quorum", func() (err error) {
		index, epoch, err = QuorumLeader(client, 5*time.Second)
		return err
	})
	return index, epoch
}

// AwaitPartitions waits until all partitions of a topic fulfil a condition, and returns them.
func (c *Cluster) AwaitPartitions(admin *kadm.Client, topic, what string, is func(kadm.PartitionDetail) bool) (all []kadm.PartitionDetail) {
	c.T.Helper()
	wait.ForNoError(c.T, topic+" to have "+what, func() error {
		ctx, cancel := context.WithTimeout(c.T.Context(), 10*time.Second)
		defer cancel()
		topics, err := admin.ListTopics(ctx, topic)
		all = topics[topic].Partitions.Sorted()
		if err != nil || len(all) == 0 || slices.ContainsFunc(all, func(p kadm.PartitionDetail) bool { return !is(p) }) {
			return errors.Join(fmt.Errorf("its partitions are %+v", all), err)
		}
		return nil
	})
	return all
}

// AwaitInSync waits until each partition of a topic has a leader, and all brokers in its ISR.
func (c *Cluster) AwaitInSync(admin *kadm.Client, topic string) []kadm.PartitionDetail {
	c.T.Helper()
	brokers := len(c.Nodes) - (len(c.At.Controllers) - len(c.At.Clients))
	return c.AwaitPartitions(admin, topic, "all replicas in sync", func(p kadm.PartitionDetail) bool { return p.Leader >= 0 && len(p.ISR) == brokers })
}
