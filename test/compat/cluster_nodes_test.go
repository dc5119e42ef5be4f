//go:build compat

package compat

import (
	"bytes"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// trio is a cluster of three nodes, of Kafka or of Millrace. Each has two log directories, a and b.
type trio struct {
	t         *testing.T
	kafka     bool
	dirs      [3]string
	addresses []string // addresses for clients
	watch     []string // addresses of JMX or of /metrics
	nodes     [3]*server
	admin     *kadm.Client
	*talk                              // records the observations of clients
	sent      atomic.Int64             // number of records sent to the consumer
	started   time.Time                // start of the last node
	took      map[string]time.Duration // time until each expected change
}

// soonChecks are settings for both brokers. They run periodic tasks every few seconds instead of
// every few minutes.
var soonChecks = []string{
	"auto.create.topics.enable=false",
	"broker.heartbeat.interval.ms=500",
	"broker.session.timeout.ms=4000",
	"default.replication.factor=3",
	"log.segment.delete.delay.ms=1000",
	"group.initial.rebalance.delay.ms=0",
	"leader.imbalance.check.interval.seconds=5",
	"log.retention.check.interval.ms=1000",
	"offsets.topic.num.partitions=4",
	"replica.high.watermark.checkpoint.interval.ms=1000",
}

func newTrio(t *testing.T, kafka bool, settings ...string) *trio {
	c := &trio{t: t, kafka: kafka, talk: &talk{name: "millrace"}, took: map[string]time.Duration{}}
	if kafka {
		c.name = "kafka"
	}
	at, err := brokerproc.NewCluster(3)
	if err != nil {
		t.Fatal(err)
	}
	c.addresses = at.Clients
	c.watch = brokertest.FreeAddresses(t, "127.0.0.1", "127.0.0.1", "127.0.0.1")
	for i := range 3 {
		c.dirs[i] = t.TempDir()
		lines := slices.Concat(at.KafkaSettings(i), []string{"log.dirs=" + c.folder(i, "a") + "," + c.folder(i, "b")}, soonChecks, settings)
		testfile.Write(t, c.config(i), strings.Join(lines, "\n")+"\n")
	}
	return c
}

func (c *trio) config(i int) string              { return filepath.Join(c.dirs[i], "server.properties") }
func (c *trio) folder(i int, name string) string { return filepath.Join(c.dirs[i], name) }

// each calls f for all nodes concurrently.
func (c *trio) each(f func(i int)) {
	var all sync.WaitGroup
	for i := range 3 {
		all.Go(func() { f(i) })
	}
	all.Wait()
}

// found starts the cluster for the first time.
func (c *trio) found() {
	if c.kafka {
		c.each(func(i int) { formatKafka(c.t, c.config(i)) })
	}
	c.each(c.start)
	c.admin = kadm.NewClient(c.client())
}

// client returns a client that knows all nodes.
func (c *trio) client(o ...kgo.Opt) *kgo.Client {
	return connect(c.t, c.addresses[0], append(o, kgo.SeedBrokers(c.addresses...), kgo.MetadataMinAge(100*time.Millisecond), kgo.MetadataMaxAge(2*time.Second))...)
}

func (c *trio) start(i int) {
	if !c.kafka {
		c.nodes[i] = launchMillrace(c.t, "--config", c.config(i), "-o", "millrace.admin.listener="+c.watch[i])
		return
	}
	host, port, _ := net.SplitHostPort(c.watch[i])
	jmx := "-Dcom.sun.management.jmxremote."
	c.nodes[i] = newKafka(c.t, c.config(i), c.addresses[i], "-Djava.rmi.server.hostname="+host, jmx+"host="+host, jmx+"port="+port,
		jmx+"rmi.port="+port, jmx+"authenticate=false", jmx+"ssl=false").StartAndAwait()
}

// beans lists the MBeans that both brokers report, by type and name.
var beans = []string{
	"KafkaController:ActiveControllerCount", "ReplicaManager:LeaderCount", "ReplicaManager:PartitionCount", "ReplicaManager:UnderReplicatedPartitions",
	"ReplicaManager:UnderMinIsrPartitionCount", "ReplicaManager:AtMinIsrPartitionCount", "ReplicaManager:OfflineReplicaCount", "LogManager:OfflineLogDirectoryCount",
	"KafkaController:OfflinePartitionsCount",
}

// lagBehind is the metric for the lag of the group that stays at the beginning. Only Millrace
// reports it.
const lagBehind = `kafka_consumergroup_lag_sum{consumergroup="behind",topic="orders"}`

// values returns the sum of each bean over all nodes. Each of Kafka's controllers reports the
// offline partitions of the whole cluster, so their maximum is used.
func (c *trio) values() (map[string]float64, error) {
	sum := map[string]float64{}
	if c.kafka {
		var out bytes.Buffer
		if err := try(c.t, time.Minute, nil, &out, nil, compatJava(c.t, "Beans", append([]string{strings.Join(c.watch, ",")}, beans...)...)...); err != nil {
			return nil, err
		}
		for line := range strings.Lines(out.String()) {
			for i, field := range strings.Fields(line) {
				v, err := strconv.ParseFloat(field, 64)
				if err != nil {
					return nil, err
				}
				if name := beans[i]; name == "KafkaController:OfflinePartitionsCount" {
					sum[name] = max(sum[name], v)
				} else {
					sum[name] += v
				}
			}
		}
		return sum, nil
	}
	for i := range 3 {
		page, err := brokertest.Page(c.watch[i], "/metrics", 5*time.Second)
		if err != nil {
			return nil, err
		}
		series, err := brokertest.Series(page)
		if err != nil {
			return nil, err
		}
		for _, name := range beans {
			kind, attribute, _ := strings.Cut(strings.ToLower(name), ":")
			domain := map[string]string{"kafkacontroller": "controller", "logmanager": "log", "replicamanager": "server"}[kind]
			v, ok := series["kafka_"+domain+"_"+kind+"_"+attribute]
			if !ok {
				return nil, fmt.Errorf("node %d has no %s", i+1, name)
			}
			sum[name] += v
		}
		sum[lagBehind] += series[lagBehind]
	}
	return sum, nil
}
