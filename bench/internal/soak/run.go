package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/host"
)

const (
	valueBytes = 1000
	// readEvery is the number of seconds between two readings of the nodes. It shares no factor
	// with the periods of retention, so that the readings of a minute fall in different phases.
	readEvery  = 7
	mostErrors = 10 // number of errors that a result keeps
)

// soak is a run in progress.
type soak struct {
	options
	cluster cluster
	updater updater
	groups  [2]group

	result result // belongs to the goroutine of run

	errorsMu sync.Mutex
	errors   []string
}

// run returns a nil result if the load could not begin. Faults of the nodes are in the result.
func run(ctx context.Context, o options) (r *result, err error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	s := &soak{options: o}
	defer func() { err = errors.Join(err, s.cluster.stop()) }()
	if err := s.cluster.start(ctx, o); err != nil {
		return nil, err
	}
	s.result = result{
		Commit: cmp.Or(o.commit, "unknown"), Date: time.Now().UTC().Format(time.DateOnly), Machine: host.Read(o.dir).String(), Command: o.command(),
		Rate: o.rate, Interval: int(o.interval.Seconds()),
	}
	if err := s.save(); err != nil { // replaces the result of an earlier run
		return nil, err
	}
	s.load(ctx)
	return &s.result, s.save()
}

// load runs the three loads, and verifies the records if the run reaches its end.
func (s *soak) load(ctx context.Context) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching, loading sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	for i, p := range s.cluster.nodes {
		watching.Go(func() {
			select {
			case <-p.Exited:
				s.fail(fmt.Errorf("node %d has ended (%v); see its server.log", i+1, p.Cmd.ProcessState))
				cancel(bench.ErrBrokerEnded)
			case <-ctx.Done():
			}
		})
	}
	streaming, endOfStream := context.WithCancel(ctx)
	var errUpdates error
	s.updater.brokers = s.cluster.addresses
	loading.Go(func() {
		errUpdates = s.updater.run(ctx, s.interval, streaming.Done())
		if ctx.Err() == nil {
			s.fail(errUpdates)
		}
	})
	for topic := range s.groups {
		g := &s.groups[topic]
		g.brokers = s.cluster.addresses
		g.topic = topic
		g.fail = s.fail
		loading.Go(func() { g.run(streaming, max(s.interval/12, time.Second)) })
	}
	s.stream(ctx)
	endOfStream()
	loading.Wait()
	if s.result.Stream != nil && errUpdates == nil {
		var err error
		s.result.Keys, err = s.updater.verify(ctx)
		s.fail(err)
	}
}

// stream produces and verifies the stream, and takes the samples meanwhile.
func (s *soak) stream(ctx context.Context) {
	// The channel has room for every second, so that a slow reading does not block the generator.
	seconds := make(chan bench.Second, int(s.length.Seconds()))
	setup := bench.Setup{Target: bench.Target{Brokers: s.cluster.addresses}, Live: func(l bench.Live) {
		if l.Elapsed > 0 && l.Elapsed <= l.Total {
			seconds <- l.Second
		}
	}}
	spec := bench.Spec{
		Topic: topicNames[streamTopic], Partitions: partitions, Producers: partitions, Idempotent: true,
		Rate: s.rate * 1e6 / valueBytes, Size: fmt.Sprint(valueBytes), BatchRecords: 16, Duration: s.length,
	}
	var res *bench.Result
	var err error
	go func() {
		defer close(seconds)
		res, err = bench.Run(ctx, setup, spec)
	}()
	for s.takeSample(ctx, seconds) {
		s.fail(s.save())
		log.Print(s.result.progress())
	}
	for range seconds { // waits for bench.Run
	}
	if err != nil {
		if ctx.Err() == nil {
			s.fail(fmt.Errorf("the stream: %w", err))
		}
		return
	}
	s.result.Stream = &res.Verdict
	if res.Errors > 0 {
		s.fail(fmt.Errorf("%d requests of the stream have failed: %q", res.Errors, res.Verdict.Examples))
	}
	// Live may skip seconds after a stall, and the result has all.
	for i := range s.result.Samples {
		elsewhere := func(second bench.Second) bool { return second.Second/s.result.Interval != i }
		s.result.Samples[i].setStream(slices.DeleteFunc(slices.Clone(res.Series), elsewhere))
	}
}

// takeSample adds the sample of the next interval. It returns false if the stream has ended before.
func (s *soak) takeSample(ctx context.Context, seconds <-chan bench.Second) bool {
	end := (len(s.result.Samples) + 1) * s.result.Interval
	if end > int(s.length.Seconds()) {
		return false
	}
	var next sample
	var seen []bench.Second
	sampler := host.StartSampler(append(s.cluster.pids(), os.Getpid()), readEvery*time.Second)
	for second := range seconds {
		seen = append(seen, second)
		if second.Second+1 >= end {
			break
		}
		if second.Second%readEvery == 0 {
			s.readNodes(ctx, &next)
		}
	}
	s.readNodes(ctx, &next)
	usage := sampler.Stop()
	if len(seen) == 0 || ctx.Err() != nil {
		return false
	}
	next.setStream(seen)
	next.CPU, next.GeneratorMemory = sharesOf(sampler.Machine(), usage), usage[nodeCount].PeakAnon
	next.Written[compactedTopic] = s.updater.written.Swap(0)
	for i := range s.groups {
		next.GroupRecords[i], next.GroupJoins[i] = s.groups[i].records.Swap(0), s.groups[i].joins.Swap(0)
	}
	s.result.Samples = append(s.result.Samples, next)
	return true
}

func (s *soak) readNodes(ctx context.Context, into *sample) {
	for i := range into.Nodes {
		reading, err := s.cluster.read(ctx, i)
		if err != nil && ctx.Err() == nil {
			s.fail(fmt.Errorf("read the figures of node %d: %w", i+1, err))
		}
		into.Nodes[i].add(reading)
	}
}

// fail notes an error, unless it is nil. The run goes on. Any goroutine may call it.
func (s *soak) fail(err error) {
	s.errorsMu.Lock()
	defer s.errorsMu.Unlock()
	if err != nil && len(s.errors) < mostErrors && !slices.Contains(s.errors, err.Error()) {
		log.Print(err)
		s.errors = append(s.errors, err.Error())
	}
}

// save writes the result so far, its chart and its report.
func (s *soak) save() error {
	s.errorsMu.Lock()
	s.result.Errors = slices.Clone(s.errors)
	s.errorsMu.Unlock()
	text, err := s.result.encode()
	if err != nil {
		return err
	}
	path := filepath.Join(s.dir, "soak")
	return errors.Join(replaceFile(path+".json", text), replaceFile(path+".svg", s.result.draw()), replaceFile(path+".md", s.result.report()))
}
