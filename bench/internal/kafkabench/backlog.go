//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/host"
	"github.com/millrace/millrace/bench/internal/summary"
	"github.com/millrace/millrace/internal/base/clock"
)

// backlogLoad writes 600 MB. No consumer reads along, so its CPU time is only that of the write.
var backlogLoad = bench.Spec{Rate: 120_000, BatchRecords: 64, Producers: 4, Partitions: 4, Consume: "after", Warmup: time.Second, Duration: 4 * time.Second}

const (
	// backlogAge exceeds the age from which Millrace verifies a batch before it sends it.
	backlogAge = 3 * time.Second
	// backlogWarmUpReads is the number of reads in which Kafka's JIT compiler gets to know the fetches.
	backlogWarmUpReads = 20
)

// readBacklogTwice measures the first and the second read of a new backlog, and the CPU time
// of its write and first read together, because a broker pays for new pages in one of the two.
func (s *session) readBacklogTwice(ctx context.Context) (t summary.Table, err error) {
	if c := s.brokers[other]; c.isKafka() && !s.small {
		if _, err := s.writeAndRead(ctx, c, backlogWarmUpReads); err != nil {
			return t, err
		}
	}
	var rows []summary.Row
	for _, read := range []string{"backlog, first read", "backlog, second read"} {
		rows = append(rows, summary.Row{Label: read + ", throughput", Unit: "MB/s", Higher: true}, summary.Row{Label: read + ", CPU per GB", Unit: "s"})
	}
	rows = append(rows, summary.Row{Label: "backlog, write and first read, CPU per GB", Unit: "s"})
	t.Rows, err = s.inTurns(ctx, fewPairs, rows, func(kind int) (sample, error) { return s.writeAndRead(ctx, s.brokers[kind], 2) })
	return t, err
}

// writeAndRead writes a backlog to a new topic, and returns the MB/s and the CPU time for a GB of each
// read. The last value is the CPU time for a GB of the write and the first read.
func (s *session) writeAndRead(ctx context.Context, c *cluster, reads int) (one sample, err error) {
	l := load{spec: s.scaled(backlogLoad)}
	free := freeBytes(c.dir)
	var remove func() error
	if l.spec.Topic, remove, err = createTopic(ctx, l, c); err != nil {
		return one, err
	}
	defer func() { err = errors.Join(err, remove(), awaitDeletion(ctx, c.dir, free)) }()
	written, err := s.writeBacklog(ctx, c, l)
	if err != nil {
		return one, err
	}
	var together float64
	for read := range reads {
		sampler := host.StartSampler(c.target().Pids, time.Hour)
		began := time.Now()
		bytes, err := c.readAll(l.spec)
		seconds := time.Since(began).Seconds()
		r := &bench.Result{Brokers: sampler.Stop()}
		if err != nil {
			return one, fmt.Errorf("%s: %w", c.name, err)
		}
		gb := float64(bytes) / 1e9
		one.values = append(one.values, 1000*gb/seconds, brokerCPU(r).Seconds()/gb)
		if read == 0 {
			together = (written + brokerCPU(r)).Seconds() / gb
		}
	}
	one.values = append(one.values, together)
	return one, nil
}

// writeBacklog writes a backlog and lets it age. It returns the broker's CPU time for both, which
// includes the work that follows the acknowledgements.
func (s *session) writeBacklog(ctx context.Context, c *cluster, l load) (time.Duration, error) {
	sampler := host.StartSampler(c.target().Pids, time.Hour)
	_, err := c.run(ctx, l, bench.Setup{Append: true, Unread: true})
	if err == nil {
		syscall.Sync()
		err = clock.Sleep(ctx, pick(s, backlogAge, 0))
	}
	c.idleSince = time.Now()
	return brokerCPU(&bench.Result{Brokers: sampler.Stop()}), err
}

// readAll reads each partition over a connection of its own, and returns the bytes of all batches.
func (c *cluster) readAll(spec bench.Spec) (int64, error) {
	var bytes atomic.Int64
	var consumers sync.WaitGroup
	errs := make([]error, spec.Partitions)
	for partition := range int32(spec.Partitions) {
		consumers.Go(func() {
			conn := &rawConn{address: c.addresses[0]}
			defer conn.close()
			errs[partition] = conn.readPartition(spec.Topic, partition, &bytes)
		})
	}
	consumers.Wait()
	return bytes.Load(), errors.Join(errs...)
}

// readPartition fetches a partition from its start to its end, and decodes only the batch headers.
func (c *rawConn) readPartition(topic string, partition int32, bytes *atomic.Int64) error {
	position := kmsg.NewFetchRequestTopicPartition()
	position.Partition = partition
	position.PartitionMaxBytes = 1 << 20
	request := kmsg.NewPtrFetchRequest()
	request.MinBytes = 1
	request.MaxWaitMillis = 500
	for {
		request.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{position}}}
		response, err := c.request(encode(request, 0))
		if err != nil {
			return err
		}
		fetch := response.(*kmsg.FetchResponse)
		if len(fetch.Topics) == 0 || len(fetch.Topics[0].Partitions) == 0 {
			return fmt.Errorf("a fetch of %s has no partition, and the error code %d", topic, fetch.ErrorCode)
		}
		result := fetch.Topics[0].Partitions[0]
		if err := kerr.ErrorForCode(result.ErrorCode); err != nil {
			return err
		}
		const lengthEnd = 12 // the length of a batch counts from this position
		var batch kmsg.RecordBatch
		for rest := result.RecordBatches; batch.ReadFrom(rest) == nil; rest = rest[lengthEnd+batch.Length:] {
			position.FetchOffset = batch.FirstOffset + int64(batch.LastOffsetDelta) + 1
			bytes.Add(lengthEnd + int64(batch.Length))
		}
		if position.FetchOffset >= result.HighWatermark {
			return nil
		}
	}
}
