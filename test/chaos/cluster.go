package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/tools/brokerproc"
	"github.com/millrace/millrace/internal/tools/sickdisk"
)

// nodes is the number of brokers, and of separate controllers.
const nodes = 3

// startLimit is the longest wait until a node accepts clients.
const startLimit = 2 * time.Minute

// subject is the kind of cluster under test.
type subject struct {
	binary   string // path of the binary of Millrace
	kafka    bool   // the nodes are those of Apache Kafka
	separate bool   // three brokers and three controllers instead of three nodes with both roles
}

func subjectFlags(f *flag.FlagSet) *subject {
	s := new(subject)
	f.StringVar(&s.binary, "millrace", filepath.Join("bin", "millrace"), "the binary under test")
	f.BoolVar(&s.kafka, "kafka", false, "run Apache Kafka instead, to verify the checker or to compare")
	f.BoolVar(&s.separate, "separate", false, "run three brokers and three controllers; the brokers replicate over a listener of their own")
	return s
}

// A broker of separate controllers advertises one address for each listener, so all other nodes share
// the links to it. These sources stand for them.
const (
	anyNode   = -1 // the link to its controller listener
	anyBroker = -2 // the link to its listener between brokers
)

// cluster consists of three brokers, the separate controllers after them if there are any, and the links
// between these processes.
type cluster struct {
	dir    string
	binary string           // "" with Kafka
	disks  []*sickdisk.Disk // the disk of each node; nil if the data is in plain directories
	at     brokerproc.Cluster
	nodes  []*brokerproc.Process
	links  map[[2]int]*link // links by source and target; nil if the nodes are connected directly
	client *kgo.Client
	admin  *kadm.Client
}

// newCluster starts the nodes. With links, the connections between Millrace nodes can be blocked, and
// with root each node has a disk that can be slowed down. A link to a stopped node resets
// connections instead of refusing them, which the other nodes notice sooner. more contains settings.
func newCluster(dir string, s *subject, links bool, more ...string) (*cluster, error) {
	controllers := 0
	if s.separate && s.kafka {
		return nil, errors.New("-separate works only with Millrace")
	} else if s.separate {
		controllers = nodes
	}
	at, err := brokerproc.NewCluster(nodes + controllers)
	if err != nil {
		return nil, err
	}
	c := &cluster{dir: dir, at: at.Separate(controllers), nodes: make([]*brokerproc.Process, nodes+controllers)}
	if !s.kafka {
		c.binary = s.binary
	}
	if links {
		c.links = map[[2]int]*link{}
		if err := c.mountDisks(); err != nil {
			return nil, err
		}
	}
	for i := range c.nodes {
		if err := os.MkdirAll(c.nodeDir(i), 0o755); err != nil {
			return nil, err
		}
		var argv []string
		if s.kafka {
			argv, err = c.kafka(i, kafkaJars(), more)
		} else {
			argv, err = c.millrace(i, s.binary, more)
		}
		if err != nil {
			return nil, err
		}
		if i < nodes {
			c.nodes[i] = brokerproc.Listening(c.nodeDir(i), at.Clients[i], argv...)
		} else {
			c.nodes[i] = brokerproc.Server(c.nodeDir(i), argv...)
		}
	}
	client, err := c.newClient()
	if err != nil {
		return nil, err
	}
	c.client, c.admin = client, kadm.NewClient(client)
	return c, brokerproc.StartAll(context.Background(), startLimit, c.nodes...)
}

// fastRetries makes a client find new leaders quickly and retry without limit.
func fastRetries() []kgo.Opt {
	return []kgo.Opt{kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
		kgo.RequestRetries(1 << 30), kgo.RetryTimeout(10 * time.Minute),
		kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(50 * time.Millisecond), kgo.ProduceRequestTimeout(3 * time.Second),
		kgo.RequestTimeoutOverhead(2 * time.Second)}
}

// millrace returns the command line of a node. With links, the node reaches each other voter
// through a link of its own.
func (c *cluster) millrace(i int, binary string, more []string) ([]string, error) {
	view := brokerproc.Cluster{Clients: c.at.Clients, Controllers: slices.Clone(c.at.Controllers)}
	for to, address := range c.at.Controllers {
		if to == i || (c.at.IsSeparate() && to < nodes) {
			continue
		}
		var err error
		if view.Controllers[to], err = c.link(i, to, address); err != nil {
			return nil, err
		}
	}
	settings := append(view.Settings(i), "millrace.admin.listener=off", "group.initial.rebalance.delay.ms=0")
	if c.at.IsSeparate() && i < nodes {
		listeners, err := c.brokerListeners(i)
		if err != nil {
			return nil, err
		}
		settings = append(settings, listeners...)
	}
	return append([]string{binary, "server", "--data-dir", c.data(i)}, brokerproc.Options(append(settings, more...)...)...), nil
}

// link returns the address at which a source reaches the address of a node.
func (c *cluster) link(from, to int, address string) (string, error) {
	if c.links == nil {
		return address, nil
	}
	l, err := newLink(address)
	if err != nil {
		return "", err
	}
	c.links[[2]int{from, to}] = l
	return l.address(), nil
}

// brokerListeners returns the settings that give a broker of separate controllers a listener between brokers.
func (c *cluster) brokerListeners(i int) ([]string, error) {
	inner, err := brokerproc.FreeAddresses(brokerproc.IsolatedHost())
	if err != nil {
		return nil, err
	}
	forBrokers, err := c.link(anyBroker, i, inner[0])
	if err != nil {
		return nil, err
	}
	forNodes, err := c.link(anyNode, i, c.at.Controllers[i])
	const listeners = "listeners=PLAINTEXT://%s,BROKERS://%s,CONTROLLER://%s"
	return []string{
		fmt.Sprintf(listeners, c.at.Clients[i], inner[0], c.at.Controllers[i]), fmt.Sprintf("advertised."+listeners, c.at.Clients[i], forBrokers, forNodes),
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,BROKERS:PLAINTEXT,CONTROLLER:PLAINTEXT", "inter.broker.listener.name=BROKERS",
	}, err
}

// kafka formats the directory of a node and returns the command line.
func (c *cluster) kafka(i int, jars string, more []string) ([]string, error) {
	java := func(class string, args ...string) []string {
		return append([]string{"java", "-Xms512m", "-Xmx512m", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
			"-Djava.awt.headless=true", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", jars, class}, args...)
	}
	config := filepath.Join(c.nodeDir(i), "server.properties")
	settings := append(c.at.KafkaSettings(i), "log.dirs="+c.data(i), "group.initial.rebalance.delay.ms=0")
	if err := os.WriteFile(config, []byte(strings.Join(append(settings, more...), "\n")), 0o644); err != nil {
		return nil, err
	}
	format := java("kafka.tools.StorageTool", "format", "-t", "bWlsbHJhY2UtY2hhb3MhIQ", "-c", config)
	if out, err := exec.CommandContext(context.Background(), format[0], format[1:]...).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("format node %d: %w\n%s", i+1, err, out)
	}
	return java("kafka.Kafka", config), nil
}

// nodeDir has the log, the configuration and the data of a node.
func (c *cluster) nodeDir(i int) string { return filepath.Join(c.dir, fmt.Sprintf("node-%d", i+1)) }

func (c *cluster) data(i int) string {
	if c.disks != nil {
		return filepath.Join(c.disks[i].Path(), "data")
	}
	return filepath.Join(c.nodeDir(i), "data")
}

// stop ends a node with SIGTERM.
func (c *cluster) stop(i int) error { return c.nodes[i].Stop(time.Minute) }

func (c *cluster) signal(i int, s syscall.Signal) error { return c.nodes[i].Cmd.Process.Signal(s) }

// kill ends nodes with SIGKILL, all at the same time.
func (c *cluster) kill(indexes ...int) {
	var all sync.WaitGroup
	for _, i := range indexes {
		all.Go(c.nodes[i].Kill)
	}
	all.Wait()
}

// restart starts nodes after kill or stop.
func (c *cluster) restart(indexes ...int) error {
	var all []*brokerproc.Process
	for _, i := range indexes {
		all = append(all, c.nodes[i])
	}
	return brokerproc.StartAll(context.Background(), startLimit, all...)
}

// close ends all running nodes.
func (c *cluster) close() {
	c.admin.Close()
	for _, n := range c.nodes {
		n.Kill()
	}
	for _, l := range c.links {
		l.close()
	}
	c.unmountDisks()
}

// create creates a topic with three replicas and min.insync.replicas=2.
func (c *cluster) create(topic string, partitions int32) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	two := "2"
	_, err := c.admin.CreateTopic(ctx, partitions, nodes, map[string]*string{"min.insync.replicas": &two}, topic)
	if err != nil {
		return fmt.Errorf("create topic %s: %w", topic, err)
	}
	return c.awaitInSync(topic, time.Minute)
}

// partitions returns the partitions of a topic as one of the brokers describes them.
func (c *cluster) partitions(topic string) ([]kadm.PartitionDetail, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	topics, err := c.admin.ListTopics(ctx, topic)
	if err != nil {
		return nil, err
	}
	if t, ok := topics[topic]; !ok || t.Err != nil || len(t.Partitions) == 0 {
		return nil, fmt.Errorf("topic %s does not exist: %w", topic, t.Err)
	}
	return topics[topic].Partitions.Sorted(), nil
}

// awaitInSync waits until every node reports a leader and three replicas in sync for every
// partition. All nodes are asked, because a node that was paused may report an old state.
func (c *cluster) awaitInSync(topic string, limit time.Duration) error {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	defer c.keepPromoting()()
	missing := "no response"
	for deadline := time.Now().Add(limit); time.Now().Before(deadline); <-tick.C {
		if missing = c.outOfSync(topic); missing == "" {
			return nil
		}
	}
	return fmt.Errorf("the replicas of %s are not all in sync within %s: %s", topic, limit, missing)
}

// outOfSync describes the first difference from that state, or returns "".
func (c *cluster) outOfSync(topic string) string {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	leaders := map[int32]int32{}
	for i := range nodes {
		req := kmsg.NewPtrMetadataRequest()
		t := kmsg.NewMetadataRequestTopic()
		t.Topic = &topic
		req.Topics = append(req.Topics, t)
		resp, err := req.RequestWith(ctx, c.client.Broker(i+1))
		if err != nil {
			return fmt.Sprintf("node %d: %v", i+1, err)
		}
		if len(resp.Topics) != 1 || resp.Topics[0].ErrorCode != 0 || len(resp.Topics[0].Partitions) == 0 {
			return fmt.Sprintf("node %d does not know the topic", i+1)
		}
		for _, p := range resp.Topics[0].Partitions {
			if p.Leader < 0 || len(p.ISR) != nodes || len(p.Replicas) != nodes {
				return fmt.Sprintf("node %d shows partition %d with leader %d, replicas %v, in sync %v", i+1, p.Partition, p.Leader, p.Replicas, p.ISR)
			}
			if l, ok := leaders[p.Partition]; ok && l != p.Leader {
				return fmt.Sprintf("node %d shows partition %d with leader %d, another node %d", i+1, p.Partition, p.Leader, l)
			}
			leaders[p.Partition] = p.Leader
		}
	}
	return ""
}

// controller returns the leader of the metadata quorum.
func (c *cluster) controller() (int, error) {
	index, _, err := brokertest.QuorumLeader(c.client, 10*time.Second)
	return index, err
}

// newClient returns a client of all nodes that retries quickly.
func (c *cluster) newClient(more ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(slices.Concat(fastRetries(), []kgo.Opt{kgo.SeedBrokers(c.at.Clients...)}, more)...)
}

// endOffsets returns the high watermarks of a topic. It fails if a partition has an error.
func (c *cluster) endOffsets(ctx context.Context, topic string) (kadm.ListedOffsets, error) {
	ends, err := c.admin.ListEndOffsets(ctx, topic)
	if err := cmp.Or(err, ends.Error()); err != nil {
		return nil, fmt.Errorf("list the end offsets: %w", err)
	}
	return ends, nil
}

// replicaDirs returns the directories of a partition on all brokers.
func (c *cluster) replicaDirs(topic string, partition int32) (dirs []string) {
	for i := range nodes {
		dirs = append(dirs, filepath.Join(c.data(i), fmt.Sprintf("%s-%d", topic, partition)))
	}
	return dirs
}
