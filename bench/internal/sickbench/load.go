//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/bench/internal/summary"
)

const (
	rate    = 300 // records a second, to all partitions together
	warmFor = 2 * time.Second
)

// load is an open loop of single records with acks=all. Each partition has a client of its own, so
// that it waits for no other one.
type load struct {
	clients []*kgo.Client
}

// newLoad creates a topic whose partition i is led by node i, and writes a record to each partition.
func (c *cluster) newLoad(ctx context.Context) (*load, error) {
	topic, err := c.createTopic(ctx)
	if err != nil {
		return nil, err
	}
	l := new(load)
	for p := range int32(nodes) {
		client, err := kgo.NewClient(kgo.SeedBrokers(c.addresses...), kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(100*time.Millisecond), kgo.UnknownTopicRetries(-1))
		if err == nil {
			l.clients = append(l.clients, client)
			err = client.ProduceSync(ctx, &kgo.Record{Partition: p}).FirstErr()
		}
		if err != nil {
			l.close()
			return nil, err
		}
	}
	return l, nil
}

func (l *load) close() {
	for _, client := range l.clients {
		client.Close()
	}
}

// run sends records for some time from start. It returns the ms from the due time of each record to its
// acknowledgement. Record i is of the partition i%nodes.
func (l *load) run(ctx context.Context, start time.Time, length time.Duration) ([]float64, error) {
	took := make([]float64, length*rate/time.Second)
	failures := make([]error, len(took))
	value := make([]byte, 1000)
	var waiting sync.WaitGroup
	for i := 0; i < len(took) && ctx.Err() == nil; i++ {
		due := start.Add(time.Duration(i) * time.Second / rate)
		time.Sleep(time.Until(due))
		waiting.Add(1)
		l.clients[i%nodes].Produce(ctx, &kgo.Record{Partition: int32(i % nodes), Value: value}, func(_ *kgo.Record, err error) {
			took[i], failures[i] = time.Since(due).Seconds()*1000, err
			waiting.Done()
		})
	}
	defer context.AfterFunc(ctx, l.close)() // a client does not give up a request that it has sent
	waiting.Wait()
	if i := slices.IndexFunc(failures, func(err error) bool { return err != nil }); i >= 0 {
		return nil, fmt.Errorf("record %d has failed: %w", i, failures[i])
	}
	return took, ctx.Err()
}

// measure runs the load on a new topic while one node has a fault.
func (c *cluster) measure(ctx context.Context, fault string, controller bool) (run summary.SickRun, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	l, err := c.newLoad(ctx)
	if err != nil {
		return run, err
	}
	defer l.close()
	sick, err := c.controller(ctx)
	if err != nil {
		return run, err
	}
	if !controller {
		sick = (sick + 1) % nodes
	}
	start, injected := time.Now(), make(chan error, 1)
	go func() { injected <- c.inject(ctx, fault, sick, start.Add(warmFor)) }()
	took, err := l.run(ctx, start, warmFor+sickFor)
	if err := errors.Join(err, <-injected); err != nil {
		return run, err
	}
	byLeader := map[bool][]float64{}
	for i := int(warmFor * rate / time.Second); i < len(took); i++ {
		byLeader[i%nodes == sick] = append(byLeader[i%nodes == sick], math.Round(took[i]*100)/100)
	}
	return summary.SickRun{Follows: describe(byLeader[false]), Leads: describe(byLeader[true])}, nil
}

func describe(ms []float64) summary.Waits {
	slices.Sort(ms)
	quick, _ := slices.BinarySearch(ms, 50)
	return summary.Waits{Median: ms[len(ms)/2], P99: ms[len(ms)*99/100], Longest: ms[len(ms)-1], Over50: len(ms) - quick}
}
