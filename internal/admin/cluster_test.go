package admin

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/base/tcpport"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
)

// trio is a cluster of three nodes with their admin listeners.
type trio struct {
	t        *testing.T
	clients  [3]string
	voters   []string
	settings []string // settings for all nodes
	dirs     [3]string
	nodes    [3]*broker.Node // nil while a node is down
	servers  [3]*Server
	log      logBuffer
	disk     disk
	client   *kgo.Client
	admin    *kadm.Client
}

// noDemotion keeps leaders and ISRs in place on a busy machine, for tests that count them.
const noDemotion = "millrace.demotion.enable=false"

func startTrio(t *testing.T, settings ...string) *trio {
	c := &trio{t: t, settings: settings, disk: disk{FS: vfs.OS}}
	var held []net.Listener
	// No connection uses these addresses as its source, so none takes the port of a node that is
	// down.
	for i := range 6 {
		l, err := tcpport.Listen(fmt.Sprintf("127.0.0.%d:0", 2+i%3))
		if err != nil {
			t.Fatal(err)
		}
		held = append(held, l)
	}
	for i, l := range held {
		if i < 3 {
			c.clients[i], c.dirs[i] = l.Addr().String(), t.TempDir()
		} else {
			c.voters = append(c.voters, fmt.Sprintf("%d@%s", i-2, l.Addr()))
		}
		_ = l.Close()
	}
	t.Cleanup(func() {
		var all sync.WaitGroup
		for _, n := range c.nodes {
			if n != nil {
				all.Go(n.Kill)
			}
		}
		all.Wait()
	})
	c.start(0, 1, 2)
	client, err := kgo.NewClient(kgo.SeedBrokers(c.clients[:]...), kgo.MetadataMinAge(10*time.Millisecond), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	c.client, c.admin = client, kadm.NewClient(client)
	return c
}

// disk simulates a disk on which no folder can be created below a path.
type disk struct {
	vfs.FS
	lost atomic.Pointer[string]
}

func (d *disk) MkdirAll(name string, perm os.FileMode) error {
	if lost := d.lost.Load(); lost != nil && strings.HasPrefix(name, *lost) {
		return &os.PathError{Op: "mkdir", Path: name, Err: syscall.EIO}
	}
	return d.FS.MkdirAll(name, perm)
}

// start starts nodes at the same time, because each waits for a majority. A node has two log
// directories.
func (c *trio) start(which ...int) {
	c.t.Helper()
	var all sync.WaitGroup
	for _, i := range which {
		all.Go(func() {
			_, at, _ := strings.Cut(c.voters[i], "@")
			cfg, err := config.Load("", append([]string{fmt.Sprint("node.id=", i+1), "controller.quorum.voters=" + strings.Join(c.voters, ","),
				"listeners=PLAINTEXT://" + c.clients[i] + ",CONTROLLER://" + at, "offsets.topic.num.partitions=6",
				"log.dirs=" + filepath.Join(c.dirs[i], "a") + "," + filepath.Join(c.dirs[i], "b")}, c.settings...))
			if err != nil {
				c.t.Error(err)
				return
			}
			n, err := broker.Start(broker.Options{Config: cfg, FS: &c.disk, Version: "test", Fatal: func(err error) { c.t.Errorf("node %d gave up: %v", i+1, err) }})
			if err != nil {
				c.t.Errorf("node %d: %v", i+1, err)
				return
			}
			c.nodes[i] = n
		})
	}
	all.Wait()
	if c.t.Failed() {
		c.t.FailNow()
	}
	for _, i := range which {
		c.servers[i] = listen(c.t, &c.log, Options{})
		c.servers[i].Show(c.nodes[i].View())
	}
}

func (c *trio) kill(i int) {
	c.nodes[i].Kill()
	c.nodes[i] = nil
}

// create creates a topic. A node forwards the request to the controller again if the response is
// lost, as Kafka does. Then the topic may exist already.
func (c *trio) create(topic string, partitions int32, replicas int16, settings map[string]*string) {
	c.t.Helper()
	if _, err := c.admin.CreateTopic(within(c.t), partitions, replicas, settings, topic); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
		c.t.Fatal(err)
	}
}

// sums adds up the series of all running nodes.
func (c *trio) sums(path string) map[string]float64 {
	c.t.Helper()
	all := map[string]float64{}
	for i, n := range c.nodes {
		if n == nil {
			continue
		}
		status, body := get(c.t, c.servers[i], path)
		if status != 200 {
			c.t.Fatalf("node %d: %d %s", i+1, status, body)
		}
		for series, v := range samples(c.t, body) {
			all[series] += v
		}
	}
	return all
}

// await scrapes until the sums have the expected values.
func (c *trio) await(what string, want map[string]float64) {
	c.t.Helper()
	wait.ForNoError(c.t, what, func() error {
		got := c.sums("/metrics")
		var wrong []string
		for series, v := range want {
			if got[series] != v {
				wrong = append(wrong, fmt.Sprintf("%s is %v, not %v", series, got[series], v))
			}
		}
		if wrong = append(wrong, c.compare()...); len(wrong) == 0 {
			return nil
		}
		return errors.New(strings.Join(wrong, "\n"))
	})
}

var ofPartition = regexp.MustCompile(`^(kafka_topic_partition_[a-z_]+)\{partition="(\d+)",topic="([^"]+)"\}$`)

// compare returns the differences between the metrics of partitions and the metadata that clients
// get.
func (c *trio) compare() (wrong []string) {
	c.t.Helper()
	topics, err := c.admin.ListTopicsWithInternal(within(c.t))
	if err != nil {
		c.t.Fatal(err)
	}
	want := map[string]float64{}
	for _, t := range topics {
		for _, p := range t.Partitions {
			put := func(name string, v float64) {
				want[fmt.Sprintf(`kafka_topic_partition_%s{partition="%d",topic="%s"}`, name, p.Partition, t.Topic)] = v
			}
			put("replicas", float64(len(p.Replicas)))
			put("in_sync_replica", float64(len(p.ISR)))
			put("under_replicated_partition", truth(len(p.ISR) < len(p.Replicas)))
			put("leader_is_preferred", truth(p.Leader == p.Replicas[0]))
			if p.Leader >= 0 {
				put("leader", float64(p.Leader))
			}
		}
	}
	got := c.sums("/metrics/detail")
	for series, v := range want {
		if g, ok := got[series]; !ok || g != v {
			wrong = append(wrong, fmt.Sprintf("%s is %v (%v), the metadata say %v", series, g, ok, v))
		}
	}
	for series := range got {
		if m := ofPartition.FindStringSubmatch(series); m != nil && !strings.HasSuffix(m[1], "_offset") {
			if _, ok := want[series]; !ok {
				wrong = append(wrong, series+" is of no partition, or nobody leads it")
			}
		}
	}
	return wrong
}

// Dashboards add up the nodes. Each sum is right while nodes, partitions and disks fail and return.
func TestSumsOverThreeNodes(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	c := startTrio(t, noDemotion)
	two := "2"
	c.create("safe", 6, 3, nil)
	c.create("strict", 3, 2, map[string]*string{"min.insync.replicas": &two})
	c.create("single", 3, 1, nil)
	const (
		offline      = "kafka_controller_kafkacontroller_offlinepartitionscount"
		controllers  = "kafka_controller_kafkacontroller_activecontrollercount"
		partitions   = "kafka_server_replicamanager_partitioncount"
		leaders      = "kafka_server_replicamanager_leadercount"
		under        = "kafka_server_replicamanager_underreplicatedpartitions"
		underMinISR  = "kafka_server_replicamanager_underminisrpartitioncount"
		atMinISR     = "kafka_server_replicamanager_atminisrpartitioncount"
		lostReplicas = "kafka_server_replicamanager_offlinereplicacount"
		lostDisks    = "kafka_log_logmanager_offlinelogdirectorycount"
		brokers      = "kafka_brokers" // each node reports this metric
	)
	c.await("healthy", map[string]float64{offline: 0, controllers: 1, partitions: 18 + 6 + 3, leaders: 12, under: 0, underMinISR: 0, atMinISR: 3 + 3, lostReplicas: 0, brokers: 9,
		`millrace_partitions{state="offline"}`: 0, `millrace_partitions{state="leader"}`: 12, `kafka_topic_partitions{topic="safe"}`: 6,
		"millrace_isr_shrinks_total": 0, "millrace_isr_expands_total": 0, "millrace_unclean_elections_total": 0, "millrace_leader_elections_total": 0})

	c.kill(2)
	c.await("a node is down", map[string]float64{offline: 1, controllers: 1, partitions: 12 + 4 + 2, leaders: 11, under: 6 + 2, underMinISR: 2, atMinISR: 1 + 2, brokers: 4,
		`millrace_partitions{state="offline"}`: 1, `kafka_topic_partitions{topic="single"}`: 3, "millrace_isr_shrinks_total": 6 + 2,
		"kafka_server_replicamanager_isrshrinks_total": 0, "millrace_leader_elections_total": 2 + 1})

	c.start(2)
	c.await("it is back", map[string]float64{offline: 0, controllers: 1, partitions: 27, leaders: 12, under: 0, underMinISR: 0, brokers: 9,
		"millrace_isr_expands_total": 6 + 2, "kafka_server_replicamanager_isrexpands_total": 6 + 2,
		"kafka_controller_controllerstats_uncleanleaderelections_total": 0})

	if _, err := c.admin.DeleteTopics(within(t), "strict"); err != nil {
		t.Fatal(err)
	}
	c.await("a topic is deleted", map[string]float64{partitions: 18 + 3, leaders: 9, atMinISR: 3, `kafka_topic_partitions{topic="strict"}`: 0})

	var moves kadm.AlterPartitionAssignmentsReq
	moves.Assign("single", 0, []int32{1, 2, 3})
	if _, err := c.admin.AlterPartitionAssignments(within(t), moves); err != nil {
		t.Fatal(err)
	}
	c.await("replicas are added", map[string]float64{partitions: 18 + 5, leaders: 9, under: 0, atMinISR: 2})

	lost := filepath.Join(c.dirs[0], "b")
	descriptions, err := c.admin.DescribeAllLogDirs(within(t), nil)
	if err != nil {
		t.Fatal(err)
	}
	there := 0
	descriptions[1][lost].Topics.Each(func(kadm.DescribedLogDirPartition) { there++ })
	if there == 0 {
		t.Fatalf("nothing lies in %s: %v", lost, descriptions[1])
	}
	c.disk.lost.Store(&lost)
	for i := range 9 { // a node notices the failure when it writes there
		r := &kgo.Record{Topic: "safe", Partition: int32(i), Value: []byte("v")}
		if i >= 6 {
			r.Topic, r.Partition = "single", r.Partition-6
		}
		c.client.Produce(within(t), r, nil)
	}
	c.await("a disk is gone", map[string]float64{lostDisks: 1, lostReplicas: float64(there), partitions: 18 + 5, controllers: 1})
}

// Each committed offset of each group is in the metrics of one node, with its lag, whichever broker
// leads the partition.
func TestLagsOverThreeNodes(t *testing.T) {
	effort.Costly(t)
	c := startTrio(t, noDemotion)
	const (
		partitions = 6
		records    = 100
		groups     = 12
	)
	c.create("read", partitions, 3, nil)
	for i := range partitions * records {
		c.client.Produce(within(t), &kgo.Record{Topic: "read", Partition: int32(i % partitions), Value: []byte("v")}, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Error(err)
			}
		})
	}
	if err := c.client.Flush(within(t)); err != nil {
		t.Fatal(err)
	}
	want := map[string]float64{}
	for g := range groups {
		group := fmt.Sprint("group-", g)
		var offsets kadm.Offsets
		for p := range int32(partitions) {
			offsets.Add(kadm.Offset{Topic: "read", Partition: p, At: int64(g), LeaderEpoch: -1})
			want[fmt.Sprintf(`kafka_consumergroup_lag{consumergroup="%s",partition="%d",topic="read"}`, group, p)] = float64(records - g)
		}
		if _, err := c.admin.CommitOffsets(within(t), group, offsets); err != nil {
			t.Fatal(err)
		}
		want[fmt.Sprintf(`kafka_consumergroup_lag_sum{consumergroup="%s",topic="read"}`, group)] = float64(partitions * (records - g))
	}
	check := func(what string) {
		t.Helper()
		wait.ForNoError(t, what, func() error {
			got := c.sums("/metrics/detail")
			var wrong []string
			for series, v := range want {
				if g, ok := got[series]; !ok {
					wrong = append(wrong, series+" is missing")
				} else if g != v { // unknown values are left out for a while
					t.Fatalf("%s: %s is %v, not %v", what, series, g, v)
				}
			}
			if len(wrong) == 0 {
				return nil
			}
			return errors.New(strings.Join(wrong, "\n"))
		})
	}
	check("healthy")
	for i := range c.nodes {
		c.kill(i)
		check(fmt.Sprintf("without node %d", i+1))
		c.start(i)
		check(fmt.Sprintf("with node %d again", i+1))
	}
}

func TestFollowersDoNotCountRecordsOfClients(t *testing.T) {
	effort.Costly(t)
	c := startTrio(t, noDemotion)
	c.create("copied", 1, 3, map[string]*string{"min.insync.replicas": new("3")})
	if err := c.client.ProduceSync(within(t), &kgo.Record{Topic: "copied", Value: []byte("once")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if got := c.sums("/metrics")[`millrace_topic_records_total{dir="in",topic="copied"}`]; got != 1 {
		t.Errorf("the nodes count %v records together, and not 1", got)
	}
}
