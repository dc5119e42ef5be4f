//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/base/clock"
)

// The producers batch as Kafka's Java producer does by default.
const (
	volumeProducers  = 4
	volumeValueBytes = 4000
	javaBatchBytes   = 16 << 10
	javaLinger       = 5 * time.Millisecond
)

// volumeLoad is one run of a case. Unlike bench.Run it builds the backlog at the rate of the case,
// keeps a live consumer beside the lagging ones, and does not read the records again afterwards.
type volumeLoad struct {
	volumeCase
	cluster *cluster
	topic   string

	clients      sync.WaitGroup
	fail         context.CancelCauseFunc
	acknowledged atomic.Int64 // records
	replayed     atomic.Int64 // records that the lagging consumers have read

	mu        sync.Mutex
	latencies []float64 // ms from the due time of a record to its acknowledgement
}

// volumeResult has the figures of a run.
type volumeResult struct {
	throughput, replayed float64 // MB/s of the producers, and of the lagging consumers
	median, p99          float64 // produce latencies in ms
}

func (l *volumeLoad) run(ctx context.Context) (r volumeResult, err error) {
	ctx, l.fail = context.WithCancelCause(ctx)
	defer l.clients.Wait()
	defer l.fail(nil)
	l.withClient(ctx, l.openPartitions)
	for range volumeProducers {
		l.clients.Go(func() { l.withClient(ctx, l.produce) })
	}
	if l.rate > 0 && l.spike == 0 { // in a spike, a consumer would leave too little CPU time
		l.clients.Go(func() { l.withClient(ctx, l.follow) })
	}
	if clock.Sleep(ctx, l.warmUp) != nil {
		return r, context.Cause(ctx)
	}
	if l.cold {
		if err := l.cluster.evict(l.topic); err != nil {
			return r, err
		}
	}
	l.takeLatencies()
	began := time.Now()
	window, cancel := context.WithTimeout(ctx, l.length)
	defer cancel()
	var lagging sync.WaitGroup
	for range l.lagging {
		lagging.Go(func() { l.withClient(window, l.catchUp) })
	}
	lagging.Wait()
	megabytesPerSecond := func(records int) float64 {
		return float64(records) * volumeValueBytes / 1e6 / time.Since(began).Seconds()
	}
	r.replayed = megabytesPerSecond(int(l.replayed.Load()))
	<-window.Done()
	ms := l.takeLatencies()
	if len(ms) == 0 {
		return r, errors.Join(context.Cause(ctx), fmt.Errorf("no record was acknowledged in %v", l.length))
	}
	r.throughput = megabytesPerSecond(len(ms))
	slices.Sort(ms)
	r.median = ms[len(ms)/2]
	r.p99 = ms[len(ms)*99/100]
	return r, context.Cause(ctx)
}

// takeLatencies returns the latencies since the last call.
func (l *volumeLoad) takeLatencies() []float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	taken := l.latencies
	l.latencies = nil
	return taken
}

// withClient runs work with a new client. An error before the end of the context fails the run.
func (l *volumeLoad) withClient(ctx context.Context, work func(context.Context, *kgo.Client) error) {
	client, err := kgo.NewClient(kgo.WithContext(ctx), kgo.SeedBrokers(l.cluster.addresses...), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.DefaultProduceTopic(l.topic), kgo.UnknownTopicRetries(-1), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(javaLinger), kgo.ProducerBatchMaxBytes(javaBatchBytes), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MaxBufferedBytes(8<<20))
	if err == nil {
		defer client.Close()
		err = work(ctx, client)
	}
	if err != nil && ctx.Err() == nil {
		l.fail(err)
	}
}

// openPartitions writes a record to each partition, so that its files exist before the load.
func (l *volumeLoad) openPartitions(ctx context.Context, client *kgo.Client) error {
	done := make(chan error, l.partitions)
	for partition := range int32(l.partitions) {
		client.Produce(ctx, &kgo.Record{Partition: partition}, func(_ *kgo.Record, err error) { done <- err })
	}
	for range l.partitions {
		if err := awaitResult(ctx, done); err != nil {
			return err
		}
	}
	return nil
}

func (l *volumeLoad) produce(ctx context.Context, client *kgo.Client) error {
	value := make([]byte, volumeValueBytes)
	began := time.Now()
	phase := rand.Float64() // keeps the producers out of step
	var partition int32
	for i := 0; ctx.Err() == nil; i++ {
		due := time.Now()
		if l.rate > 0 {
			seconds := l.secondsFor((float64(i) + phase) * volumeValueBytes * volumeProducers / 1e6)
			due = began.Add(time.Duration(seconds * float64(time.Second)))
			time.Sleep(time.Until(due))
		}
		if l.keys || i%(javaBatchBytes/volumeValueBytes) == 0 {
			partition = rand.Int32N(int32(l.partitions))
		}
		client.Produce(ctx, &kgo.Record{Partition: partition, Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				l.fail(err)
				return
			}
			l.acknowledged.Add(1)
			l.mu.Lock()
			defer l.mu.Unlock()
			l.latencies = append(l.latencies, time.Since(due).Seconds()*1000)
		})
	}
	return nil
}

// follow consumes at the end of the log.
func (l *volumeLoad) follow(ctx context.Context, client *kgo.Client) error {
	client.AddConsumeTopics(l.topic)
	for {
		if err := client.PollFetches(ctx).Err(); err != nil {
			return err
		}
	}
}

// catchUp consumes from the first record until it is a quarter of a second behind the producers.
func (l *volumeLoad) catchUp(ctx context.Context, client *kgo.Client) error {
	client.AddConsumeTopics(l.topic)
	allowedLag := int64(l.rate * 1e6 / volumeValueBytes / 4)
	for read := int64(0); l.acknowledged.Load()-read > allowedLag; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		read += int64(fetches.NumRecords())
		l.replayed.Add(int64(fetches.NumRecords()))
	}
	return nil
}
