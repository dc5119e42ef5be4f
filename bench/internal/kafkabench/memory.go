//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/host"
	"github.com/millrace/millrace/bench/internal/summary"
	"github.com/millrace/millrace/internal/base/clock"
)

// memoryLoad has larger batches than the everyday load, so that Kafka keeps up on two cores.
var memoryLoad = bench.Spec{Rate: 100_000, BatchRecords: 64, Producers: 4, Partitions: 4, Duration: 3 * time.Second}

// The lagging consumer reads and pauses in turns. Its pause makes Millrace's write buffers grow to
// their full size, which takes a few seconds.
const (
	laggingRun   = 8 * time.Second
	laggingRead  = time.Second
	laggingPause = 2 * time.Second
)

// loadedMemory measures the highest private memory under a steady load, first with a consumer that
// keeps up, and then also with one that lags. Each run of Millrace has a new process, because the
// buffers of earlier loads would count otherwise. Kafka's heap has a fixed size.
func (s *session) loadedMemory(ctx context.Context) (t summary.Table, err error) {
	variants := s.andOS("private memory at 100 MB/s")
	names := s.contenderNames(variants)
	results := make([][2][]*bench.Result, len(names)) // by contender, without and with lag
	rounds, err := s.rounds(ctx, fewPairs, names, func(contender int) (one sample, err error) {
		kind, l := contenderLoad(variants, contender, load{spec: s.scaled(memoryLoad)})
		c := s.brokers[kind]
		if c.isKafka() {
			err = s.warm(ctx, c, load{})
		} else {
			c = s.newClusters(os.TempDir())[kind]
			defer c.stop()
			err = c.start(ctx, 1)
		}
		if err != nil {
			return one, err
		}
		runs, err := s.runWithAndWithoutLag(ctx, c, l)
		for i, r := range runs {
			results[contender][i] = append(results[contender][i], r)
			one.values = append(one.values, float64(r.Brokers[0].PeakAnon))
		}
		return one, err
	})
	if err != nil {
		return t, err
	}
	for n, v := range variants {
		for i, row := range []summary.Row{
			{ID: summary.LoadedMemoryID + v.idSuffix, Label: v.label, Unit: "bytes"},
			{ID: summary.LaggingMemoryID + v.idSuffix, Label: v.label + ", if a consumer lags", Unit: "bytes"},
		} {
			fill(&row, i, rounds, [2]int{other, millrace + n})
			row.Behind = [2]bool{missedRate(results[other][i]), missedRate(results[millrace+n][i])}
			t.Rows = append(t.Rows, row)
		}
	}
	return t, nil
}

// missedRate reports whether a broker took less than nine tenths of the load. Its latency does not
// matter here, which the bursts of the lagging consumer raise.
func missedRate(runs []*bench.Result) bool {
	var taken, due float64
	for _, r := range runs {
		taken += float64(r.Load.Records)
		due += r.Spec.Rate * r.Load.Elapsed.Seconds()
	}
	return taken < 0.9*due
}

// runWithAndWithoutLag returns a run of a workload, and a second one beside a lagging consumer.
func (s *session) runWithAndWithoutLag(ctx context.Context, c *cluster, l load) (runs []*bench.Result, err error) {
	free := freeBytes(os.TempDir())
	var remove func() error
	if l.spec.Topic, remove, err = createTopic(ctx, l, c); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, remove(), awaitDeletion(ctx, os.TempDir(), free)) }()
	without, err := s.runLoad(ctx, c, l)
	if err != nil {
		return nil, err
	}
	reading, stopReading := context.WithCancel(ctx)
	readErr := make(chan error, 1)
	go func() { readErr <- c.readWithPauses(reading, l.spec.Topic) }()
	l.spec.Duration = pick(s, laggingRun, l.spec.Duration)
	with, err := s.runLoad(ctx, c, l)
	stopReading()
	if err := errors.Join(err, <-readErr); err != nil {
		return nil, err
	}
	return []*bench.Result{without, with}, nil
}

// readWithPauses consumes the new records of a topic until the context ends.
func (c *cluster) readWithPauses(ctx context.Context, topic string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(c.addresses...), kgo.ConsumeTopics(topic), kgo.ConsumeStartOffset(kgo.NewOffset().AtEnd()))
	if err != nil {
		return err
	}
	defer client.Close()
	for clock.Sleep(ctx, laggingPause) == nil {
		for began := time.Now(); time.Since(began) < laggingRead && ctx.Err() == nil; {
			if err := client.PollFetches(ctx).Err(); err != nil && ctx.Err() == nil {
				return fmt.Errorf("%s: the lagging consumer: %w", c.name, err)
			}
		}
	}
	return nil
}

// idleTime is how long the brokers rest before their memory is read. Millrace frees its write
// buffers within a minute, and Go's runtime collects garbage after two minutes without an
// allocation.
const idleTime = 150 * time.Second

// idleMemory reads the private memory of brokers that have had load and have then rested. It does
// so once, because further readings of the same processes would not be independent.
func (s *session) idleMemory(ctx context.Context) (summary.Table, error) {
	for _, c := range s.brokers {
		if err := s.warm(ctx, c, load{}); err != nil {
			return summary.Table{}, err
		}
	}
	var pair [2]float64
	for kind, c := range s.brokers {
		if err := clock.Sleep(ctx, pick(s, idleTime, 0)-time.Since(c.idleSince)); err != nil {
			return summary.Table{}, err
		}
		for _, used := range host.StartSampler(c.target().Pids, 0).Stop() {
			pair[kind] += float64(used.Anon)
		}
		if pair[kind] == 0 {
			return summary.Table{}, fmt.Errorf("the process of %s has ended", c.name)
		}
	}
	row := summary.Row{ID: "footprint-memory", Label: "private memory when idle, after load", Unit: "bytes", Pairs: [][2]float64{pair}}
	return summary.Table{Rows: []summary.Row{row}}, nil
}
