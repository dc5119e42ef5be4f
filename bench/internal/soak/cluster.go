package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/bench/host"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// Indexes of the topics.
const (
	streamTopic = iota
	compactedTopic
)

var topicNames = [2]string{"stream", "compacted"}

const (
	partitions = 4 // partitions of each topic
	// waitLimit is the longest wait for a node to start or to stop, and for the last records.
	waitLimit = 2 * time.Minute
	// The sizes of the stream are seconds of its load, so that retention works alike at each rate.
	segmentSeconds, retentionSeconds = 10, 20
	// diskSeconds bounds the disk use of a node. It also covers the active segments, the segments
	// that wait for their deletion, and the time until the first check of retention.
	diskSeconds = 60
)

// cluster is three nodes with the two topics.
type cluster struct {
	nodes     []*brokerproc.Process
	dataDirs  []string
	addresses []string
}

// start starts the nodes and creates the topics. The caller calls stop, also after an error.
func (c *cluster) start(ctx context.Context, o options) error {
	at, err := brokerproc.NewIsolatedCluster(nodeCount)
	if err != nil {
		return err
	}
	c.addresses = at.Clients
	for i := range nodeCount {
		dir := filepath.Join(o.dir, fmt.Sprint("node-", i+1))
		if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
			return err
		}
		settings := append(at.Settings(i), "millrace.admin.listener=127.0.0.1:0", "group.initial.rebalance.delay.ms=0",
			"log.retention.check.interval.ms=5000", "log.segment.delete.delay.ms=5000", fmt.Sprint("log.cleaner.backoff.ms=", o.interval.Milliseconds()/4))
		settings = append(settings, o.settings...)
		data := filepath.Join(dir, "data")
		p := brokerproc.Server(dir, append([]string{o.binary, "server", "--data-dir", data}, brokerproc.Options(settings...)...)...)
		p.Env = []string{} // variables such as GOGC would change the figures
		c.nodes, c.dataDirs = append(c.nodes, p), append(c.dataDirs, data)
	}
	if need, free := nodeCount*diskSeconds*o.rate*1e6, float64(host.ReadRoom(o.dir).Disk); free < need {
		return fmt.Errorf("%s has %.1f GB free, and %g MB/s need %.1f GB: choose another DIR or a lower RATE", o.dir, free/1e9, o.rate, need/1e9)
	}
	if err := brokerproc.StartAll(ctx, waitLimit, c.nodes...); err != nil {
		return err
	}
	return c.createTopics(ctx, o)
}

func (c *cluster) createTopics(ctx context.Context, o options) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(c.addresses...), kgo.MetadataMinAge(20*time.Millisecond))
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	err = c.nodes[0].Await(ctx, waitLimit, func() bool {
		brokers, err := admin.ListBrokers(ctx)
		return err == nil && len(brokers) == nodeCount
	})
	if err != nil {
		return err
	}
	number := func(n int64) *string { return kadm.StringPtr(fmt.Sprint(n)) }
	perSecond := int64(o.rate * 1e6 / partitions)
	for topic, configs := range [2]map[string]*string{
		streamTopic:    {"segment.bytes": number(min(segmentSeconds*perSecond, 1<<30)), "retention.bytes": number(retentionSeconds * perSecond)},
		compactedTopic: {"cleanup.policy": kadm.StringPtr("compact"), "segment.bytes": number(4 << 20), "segment.ms": number(o.interval.Milliseconds() / 3)},
	} {
		configs["min.insync.replicas"] = number(2)
		if _, err := admin.CreateTopic(ctx, partitions, nodeCount, configs, topicNames[topic]); err != nil {
			return fmt.Errorf("create the topic %s: %w", topicNames[topic], err)
		}
	}
	return nil
}

func (c *cluster) pids() (pids []int) {
	for _, p := range c.nodes {
		pids = append(pids, p.Cmd.Process.Pid)
	}
	return pids
}

// stop ends the nodes and removes their data. Their logs stay.
func (c *cluster) stop() (err error) {
	for _, p := range c.nodes {
		p.Kill()
	}
	for _, dir := range c.dataDirs {
		err = errors.Join(err, os.RemoveAll(dir))
	}
	return err
}
