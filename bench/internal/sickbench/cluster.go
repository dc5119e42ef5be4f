//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/tools/brokerproc"
	"github.com/millrace/millrace/internal/tools/sickdisk"
)

const (
	nodes      = 3
	startLimit = 3 * time.Minute
	// kafkaWarmFor is the time for which new JVMs run the load before the first measurement.
	kafkaWarmFor = 40 * time.Second
)

// cluster is three nodes with both roles and default settings.
type cluster struct {
	binary string // "": Kafka
	disks  []*sickdisk.Disk

	dir       string // has the output of the nodes, which must not wait for a sick disk
	nodes     []*brokerproc.Process
	addresses []string
	admin     *kgo.Client
	topics    int
}

func (c *cluster) data(i int) string { return filepath.Join(c.disks[i].Path(), "data") }

func (c *cluster) start(ctx context.Context) error {
	at, err := brokerproc.NewCluster(nodes)
	if err != nil {
		return err
	}
	c.addresses = at.Clients
	if c.dir, err = os.MkdirTemp("", "millrace-bench-sick-"); err != nil {
		return err
	}
	for i := range nodes {
		dir := filepath.Join(c.dir, fmt.Sprint(i+1))
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
		settings := append(at.Settings(i), "millrace.admin.listener=off", "millrace.demotion.enable=true")
		command := append([]string{c.binary, "server", "--data-dir", c.data(i)}, brokerproc.Options(settings...)...)
		if c.binary == "" {
			// The later of two settings applies, so the port of the script is not used.
			command = slices.Concat([]string{"bench/kafka.sh", "start", dir, "1", "log.dirs=" + c.data(i)}, at.KafkaSettings(i))
			command = append(command, "replica.socket.receive.buffer.bytes=-1") // the default of 64 KiB stalls on loopback
		}
		node := brokerproc.Listening(dir, at.Clients[i], command...)
		node.Env = append(os.Environ(), "CLUSTER_ID=bWlsbHJhY2UtYmVuY2ghIQ")
		c.nodes = append(c.nodes, node)
	}
	if err := brokerproc.StartAll(ctx, startLimit, c.nodes...); err != nil {
		return err
	}
	if c.admin, err = kgo.NewClient(kgo.SeedBrokers(c.addresses...), kgo.MetadataMinAge(10*time.Millisecond)); err != nil {
		return err
	}
	if c.binary != "" {
		return nil
	}
	l, err := c.newLoad(ctx)
	if err != nil {
		return err
	}
	defer l.close()
	_, err = l.run(ctx, time.Now(), kafkaWarmFor)
	return err
}

// stop ends the nodes and removes their data.
func (c *cluster) stop() {
	if c.admin != nil {
		c.admin.Close()
	}
	for i, node := range c.nodes {
		node.Kill()
		_ = os.RemoveAll(c.data(i)) // a new node refuses data that is left
	}
	_ = os.RemoveAll(c.dir) // it is in the directory for temporary files
	*c = cluster{binary: c.binary, disks: c.disks}
}

// createTopic waits until all nodes serve, and creates a topic whose partition i is led by node i.
func (c *cluster) createTopic(ctx context.Context) (string, error) {
	err := c.nodes[0].Await(ctx, startLimit, func() bool {
		brokers, err := kadm.NewClient(c.admin).ListBrokers(ctx)
		return err == nil && len(brokers) == nodes
	})
	if err != nil {
		return "", err
	}
	c.topics++
	topic := kmsg.CreateTopicsRequestTopic{Topic: fmt.Sprint("sick-", c.topics), NumPartitions: -1, ReplicationFactor: -1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: kmsg.StringPtr("2")}}}
	for p := range int32(nodes) {
		replicas := []int32{p + 1, (p+1)%nodes + 1, (p+2)%nodes + 1}
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: replicas})
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, topic)
	response, err := request.RequestWith(ctx, c.admin)
	if err != nil {
		return "", err
	}
	return topic.Topic, kerr.ErrorForCode(response.Topics[0].ErrorCode)
}

// controller returns the index of the node that leads the metadata quorum.
func (c *cluster) controller(ctx context.Context) (int, error) {
	request := kmsg.NewPtrDescribeQuorumRequest()
	request.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
	response, err := request.RequestWith(ctx, c.admin)
	if err == nil && len(response.Topics) == 1 && len(response.Topics[0].Partitions) == 1 && response.Topics[0].Partitions[0].LeaderID > 0 {
		return int(response.Topics[0].Partitions[0].LeaderID) - 1, nil
	}
	return 0, cmp.Or(err, fmt.Errorf("the response names no controller: %+v", response))
}
