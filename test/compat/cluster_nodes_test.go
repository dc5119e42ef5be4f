//go:build compat

package compat

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// trio is a cluster of three nodes, of Kafka or of Millrace. Each has two log directories, a and b.
type trio struct {
	t         *testing.T
	kafka     bool
	dirs      [3]string
	addresses []string // for clients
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
	if c.watch, err = brokerproc.FreeAddresses("127.0.0.1", "127.0.0.1", "127.0.0.1"); err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		c.dirs[i] = t.TempDir()
		lines := append(append(at.Settings(i),
			"process.roles=broker,controller", "advertised.listeners=PLAINTEXT://"+at.Clients[i], "controller.listener.names=CONTROLLER",
			"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT", "log.dirs="+c.folder(i, "a")+","+c.folder(i, "b"),
		), append(soonChecks, settings...)...)
		if err := os.WriteFile(c.config(i), []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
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
	argv := append([]string{"java", "-Xmx400m", "-Djava.rmi.server.hostname=" + host, jmx + "host=" + host, jmx + "port=" + port, jmx + "rmi.port=" + port,
		jmx + "authenticate=false", jmx + "ssl=false"}, java(kafkaJars, "kafka.Kafka", c.config(i))[2:]...)
	c.nodes[i] = launch(c.t, brokerproc.New(c.t.TempDir(), argv...), brokerproc.Accepts(c.addresses[i]))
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
		series, err := c.scrape(i)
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

// scrape returns the series of /metrics.
func (c *trio) scrape(i int) (map[string]float64, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.watch[i]+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("node %d: %s %w", i+1, resp.Status, err)
	}
	series := map[string]float64{}
	for line := range strings.Lines(string(body)) {
		line = strings.TrimSpace(line)
		at := strings.LastIndexByte(line, ' ')
		if v, err := strconv.ParseFloat(line[at+1:], 64); err == nil && !strings.HasPrefix(line, "#") {
			series[line[:at]] = v
		}
	}
	return series, nil
}
