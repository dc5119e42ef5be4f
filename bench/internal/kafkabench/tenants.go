//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/wire/record"
)

const (
	laggingConsumers = 4
	tenantPartitions = 3 // partitions of each idle or short-lived topic
	requestTimeoutMs = 60_000
)

// tenants has the connections and the requests of the neighbours of one broker. Each neighbour has
// its own fields, so all can run at once.
type tenants struct {
	bystanderTopic string

	consumers []*rawConn
	fetches   []frame // one for each consumer

	writer      *rawConn
	largeRecord frame

	tool, exporter       *rawConn
	describing, scraping []frame

	deployer       *rawConn
	topicsPerBurst int
	bursts         int // number of calls of replaceTopics
}

// addTenants creates the topics, groups and records of the neighbours.
func (s *session) addTenants(ctx context.Context, c *cluster) (*tenants, error) {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(c.addresses...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(16<<10),
		kgo.UnknownTopicRetries(-1), kgo.RequestRetries(1000), kgo.RetryTimeout(startLimit), kgo.MetadataMinAge(250*time.Millisecond))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	connect := func() *rawConn { return &rawConn{address: c.addresses[0]} }
	t := &tenants{bystanderTopic: "bystander", writer: connect(), tool: connect(), exporter: connect(), deployer: connect(), topicsPerBurst: pick(s, 10, 2)}
	for range laggingConsumers {
		t.consumers = append(t.consumers, connect())
	}
	if err := t.addIdleTopics(ctx, client, pick(s, 1000, 10)); err != nil {
		return nil, err
	}
	if err := t.addBacklog(ctx, client, pick(s, 50, 1)); err != nil {
		return nil, err
	}
	largeLimit := map[string]*string{"max.message.bytes": kadm.StringPtr("30000000")}
	if err := errors.Join(createWritten(ctx, client, 1, largeLimit, "large"), createWritten(ctx, client, 1, nil, t.bystanderTopic)); err != nil {
		return nil, err
	}
	t.largeRecord, err = produceFrame([]string{"large"}, 1, pick(s, 20_000_000, 2_000_000))
	return t, err
}

// createWritten creates topics, and writes a record to each partition. That also waits for the leaders.
func createWritten(ctx context.Context, client *kgo.Client, partitions int, configs map[string]*string, topics ...string) error {
	admin := kadm.NewClient(client)
	admin.SetTimeoutMillis(requestTimeoutMs)
	created, err := admin.CreateTopics(ctx, int32(partitions), 1, configs, topics...)
	if err := errors.Join(err, created.Error()); err != nil {
		return err
	}
	var records []*kgo.Record
	for _, topic := range topics {
		for p := range partitions {
			records = append(records, &kgo.Record{Topic: topic, Partition: int32(p), Value: []byte("first")})
		}
	}
	return client.ProduceSync(ctx, records...).FirstErr()
}

func numbered(stem string, count int) (names []string) {
	for i := range count {
		names = append(names, fmt.Sprintf("%s-%04d", stem, i))
	}
	return names
}

// addIdleTopics creates topics that nobody writes to any more, and a group with the name of each.
func (t *tenants) addIdleTopics(ctx context.Context, client *kgo.Client, count int) error {
	names := numbered("service", count)
	for some := range slices.Chunk(names, 250) {
		if err := createWritten(ctx, client, tenantPartitions, nil, some...); err != nil {
			return err
		}
	}
	configs := new(kmsg.DescribeConfigsRequest)
	offsets := new(kmsg.OffsetFetchRequest)
	for _, name := range names {
		var positions kadm.Offsets
		for p := range int32(tenantPartitions) {
			positions.AddOffset(name, p, 0, -1)
		}
		if err := kadm.NewClient(client).CommitAllOffsets(ctx, name, positions); err != nil {
			return err
		}
		configs.Resources = append(configs.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name})
		offsets.Groups = append(offsets.Groups, kmsg.OffsetFetchRequestGroup{Group: name})
	}
	// Each of these responses names every topic or group.
	minimum := count * len(names[0])
	topics, groups := encode(new(kmsg.MetadataRequest), minimum), encode(new(kmsg.ListGroupsRequest), minimum)
	t.describing = []frame{topics, encode(configs, 10*minimum), encode(new(kmsg.DescribeLogDirsRequest), minimum),
		groups, encode(&kmsg.DescribeGroupsRequest{Groups: names}, minimum)}
	const latest, earliest = -1, -2
	t.scraping = []frame{topics, encode(listOffsets(names, earliest), minimum), encode(listOffsets(names, latest), minimum), groups, encode(offsets, 2*minimum)}
	return nil
}

func listOffsets(topics []string, timestamp int64) kmsg.Request {
	var partitions []kmsg.ListOffsetsRequestTopicPartition
	for p := range int32(tenantPartitions) {
		partitions = append(partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: timestamp})
	}
	request := kmsg.NewPtrListOffsetsRequest()
	for _, topic := range topics {
		request.Topics = append(request.Topics, kmsg.ListOffsetsRequestTopic{Topic: topic, Partitions: partitions})
	}
	return request
}

// addBacklog writes 1 MB to each partition of each lagging consumer, in batches of 16 KiB.
func (t *tenants) addBacklog(ctx context.Context, client *kgo.Client, partitionsEach int) error {
	const topic, partitionBytes = "backlog", 1_000_000
	if err := createWritten(ctx, client, laggingConsumers*partitionsEach, nil, topic); err != nil {
		return err
	}
	value := randomBytes(valueBytes)
	for consumer := range laggingConsumers {
		var records []*kgo.Record
		var partitions []kmsg.FetchRequestTopicPartition
		for i := range partitionsEach {
			partition := kmsg.NewFetchRequestTopicPartition()
			partition.Partition = int32(consumer*partitionsEach + i)
			partition.PartitionMaxBytes = 1 << 20
			partitions = append(partitions, partition)
			for range partitionBytes / valueBytes {
				records = append(records, &kgo.Record{Topic: topic, Partition: partition.Partition, Value: value})
			}
		}
		if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return err
		}
		request := kmsg.NewPtrFetchRequest()
		request.MaxBytes = 50 << 20
		request.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: partitions}}
		t.fetches = append(t.fetches, encode(request, partitionsEach*partitionBytes*9/10))
	}
	return nil
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

// produceFrame returns a request with one record for each partition.
func produceFrame(topics []string, partitions, size int) (frame, error) {
	var builder record.Builder
	builder.Add(time.Now().UnixMilli(), nil, randomBytes(size))
	batch, _, err := builder.Build(nil)
	request := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: requestTimeoutMs}
	for _, name := range topics {
		topic := kmsg.ProduceRequestTopic{Topic: name}
		for p := range int32(partitions) {
			topic.Partitions = append(topic.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p, Records: batch})
		}
		request.Topics = append(request.Topics, topic)
	}
	return encode(request, 0), err
}

// catchUp lets all lagging consumers read their backlog at the same time.
func (t *tenants) catchUp() error {
	errs := make([]error, len(t.consumers))
	var running sync.WaitGroup
	for i, consumer := range t.consumers {
		running.Go(func() { errs[i] = consumer.discardResponses(t.fetches[i]) })
	}
	running.Wait()
	return errors.Join(errs...)
}

func (t *tenants) writeLargeRecord() error { return t.writer.change(t.largeRecord) }

func (t *tenants) describeEverything() error { return t.tool.discardResponses(t.describing...) }

func (t *tenants) exportLag() error { return t.exporter.discardResponses(t.scraping...) }

// replaceTopics creates some topics, writes to those of the previous burst, and deletes those of the
// burst before.
func (t *tenants) replaceTopics() error {
	topicsOf := func(burst int) []string { return numbered(fmt.Sprint("short-lived-", burst), t.topicsPerBurst) }
	t.bursts++
	create := &kmsg.CreateTopicsRequest{TimeoutMillis: requestTimeoutMs}
	for _, name := range topicsOf(t.bursts) {
		create.Topics = append(create.Topics, kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: tenantPartitions, ReplicationFactor: 1})
	}
	if err := t.deployer.change(encode(create, 0)); err != nil || t.bursts < 2 {
		return err
	}
	write, err := produceFrame(topicsOf(t.bursts-1), tenantPartitions, valueBytes)
	if err != nil {
		return err
	}
	// A busy broker may not lead the partitions yet.
	if err := t.deployer.change(write); err != nil && !errors.Is(err, kerr.NotLeaderForPartition) && !errors.Is(err, kerr.UnknownTopicOrPartition) {
		return err
	}
	if t.bursts < 3 {
		return nil
	}
	return t.deployer.change(encode(&kmsg.DeleteTopicsRequest{TimeoutMillis: requestTimeoutMs, TopicNames: topicsOf(t.bursts - 2)}, 0))
}

func (t *tenants) close() {
	for _, c := range slices.Concat(t.consumers, []*rawConn{t.writer, t.tool, t.exporter, t.deployer}) {
		c.close()
	}
}
