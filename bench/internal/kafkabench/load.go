//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"log"
	"os"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/host"
	"github.com/millrace/millrace/bench/internal/summary"
	"github.com/millrace/millrace/bench/trial"
)

// valueBytes is the size of the values of all workloads.
const valueBytes = 1000

// load is a workload for both brokers.
type load struct {
	label      string // begins the labels of its rows; "": the brokers are idle
	spec       bench.Spec
	durability string // a mode of Millrace, of which fsync also applies to Kafka; "": the defaults
	pairs      int    // pairs of runs beside Kafka, if it needs more than fewPairs
	withOS     bool   // adds runs of Millrace with the durability os
	// everyDurability adds runs of Kafka with fsync and of Millrace with os. Each run has its own
	// topic.
	everyDurability bool
	secure          bool
	java            bool // Kafka's Java clients make the load
	keys            int  // number of different keys of the Java producer; 0: no keys
}

// steady reports whether all runs of a broker append to one topic. Its partitions are then past the
// costs of their first records, and no files are deleted between the runs.
func (l *load) steady() bool { return l.label != "" && l.spec.Rate > 0 && l.spec.Backlog == 0 }

// latencyRun is the length of a run whose latency is compared with Kafka's. For the same total time,
// more runs narrow an interval more than longer ones.
const latencyRun = 6 * time.Second

// scaled gives a workload its usual times, or makes it tiny for a small run.
func (s *session) scaled(spec bench.Spec) bench.Spec {
	if spec.Rate > 0 && s.old == "" {
		spec.Duration = cmp.Or(spec.Duration, latencyRun)
	}
	spec.Duration = cmp.Or(spec.Duration, 1500*time.Millisecond)
	spec.Warmup = cmp.Or(spec.Warmup, 300*time.Millisecond)
	if s.small {
		spec.Warmup = 50 * time.Millisecond
		spec.Duration = 300 * time.Millisecond
		spec.Backlog = min(spec.Backlog, 300e3)
		spec.Rate, spec.BatchRecords = min(spec.Rate, 400), min(spec.BatchRecords, 2)
	}
	return spec
}

// measureLoad warms up both brokers with a workload, and runs it in turns.
func (s *session) measureLoad(ctx context.Context, l load, figures []figure) (t summary.Table, err error) {
	l.spec = s.scaled(l.spec)
	pairs := max(fewPairs, l.pairs)
	if s.old != "" && l.steady() {
		pairs = manyPairsOfBuilds
	}
	if l.steady() {
		free := freeBytes(os.TempDir())
		var remove func() error
		if l.spec.Topic, remove, err = createTopic(ctx, l, s.brokers[:]...); err != nil {
			return t, err
		}
		defer func() { err = errors.Join(err, remove(), awaitDeletion(ctx, os.TempDir(), free)) }()
	}
	if l.java {
		if s.java == nil {
			if s.java, err = startJava(ctx); err != nil {
				return t, err
			}
		}
		defer func() { err = errors.Join(err, s.java.closeClients()) }()
	}
	for _, c := range s.brokers {
		if err := s.warm(ctx, c, l); err != nil {
			return t, err
		}
	}
	variants, osTopic := []variant{{label: l.label}}, ""
	if l.withOS {
		variants = s.andOS(l.label)
	}
	if len(variants) > 1 && l.steady() { // the durability is a setting of the topic
		_, unsynced := contenderLoad(variants, millrace+1, l)
		var remove func() error
		if osTopic, remove, err = createTopic(ctx, unsynced, s.brokers[millrace]); err != nil {
			return t, err
		}
		defer func() { err = errors.Join(err, remove()) }()
		unsynced.spec.Topic = osTopic
		if err := s.warm(ctx, s.brokers[millrace], unsynced); err != nil {
			return t, err
		}
	}
	if l.everyDurability {
		variants = []variant{{label: l.label + ", default"},
			{label: l.label + ", both with fsync", idSuffix: "-fsync", durability: "fsync", ofOther: true},
			{label: l.label + ", both without fsync", idSuffix: summary.OSSuffix, durability: "os"}}
		flushing := l
		flushing.durability = "fsync"
		if _, err := s.runLoad(ctx, s.brokers[other], flushing); err != nil { // warms up the code that flushes
			return t, err
		}
	}
	return s.measure(ctx, variants, pairs, figures, func(contender int) (*bench.Result, error) {
		kind, run := contenderLoad(variants, contender, l)
		if contender > millrace && osTopic != "" {
			run.spec.Topic = osTopic
		}
		return s.runLoad(ctx, s.brokers[kind], run)
	})
}

// runLoad runs a workload once. If the run has a topic of its own, it waits until its files are
// gone.
func (s *session) runLoad(ctx context.Context, c *cluster, l load) (*bench.Result, error) {
	defer func() { c.idleSince = time.Now() }()
	if l.java {
		return s.java.run(c, l.spec, l.keys)
	}
	free := freeBytes(c.firstDisk())
	r, err := c.run(ctx, l, bench.Setup{Append: l.spec.Topic != ""})
	if err == nil && l.spec.Topic == "" {
		err = awaitDeletion(ctx, c.firstDisk(), free)
	}
	return r, err
}

// warmUpLimit is the longest warm-up for a load of a process that has had one before.
const warmUpLimit = 12 * time.Second

// warm runs a workload before it is measured. Kafka repeats it until its JIT compiler is quiet, or
// up to a limit. The first warm-up of a process has a higher limit.
func (s *session) warm(ctx context.Context, c *cluster, l load) error {
	if l.label == "" {
		if c.warm {
			return nil
		}
		l = load{spec: s.scaled(everyday)} // the figures are of brokers that have had load
	}
	if s.small || (!c.isKafka() && c.warm && !l.steady()) {
		return nil
	}
	l.spec.Warmup, l.spec.Duration = 0, 3*time.Second
	if l.spec.Partitions >= 100 { // each partition gets some MB
		l.spec.Duration = 6 * time.Second
	}
	if l.spec.Backlog > 0 {
		l.spec.Duration = time.Second
	}
	if l.spec.ReplicationFactor > 1 {
		l.spec.Duration += trial.ReplicatedWarmup
	}
	runs := int(warmUpLimit / l.spec.Duration)
	if l.spec.Backlog > 0 { // it takes long to write and to delete
		runs = 2
	}
	if !c.warm {
		runs *= 4
	}
	c.warm = true
	for range runs {
		r, err := s.runLoad(ctx, c, l)
		if err != nil || !c.isKafka() {
			return err
		}
		share, _ := r.Compiling()
		log.Printf("  warm-up: Kafka's compiler used %.1f %% of its CPU time", 100*share)
		if share < 0.05 {
			break
		}
	}
	return nil
}

// awaitIdle waits up to a second until the brokers rest. Kafka's compiler goes on after a run, and
// would disturb the next one.
func (c *cluster) awaitIdle() {
	for range 20 {
		sampler, cores := host.StartSampler(c.target().Pids, 0), 0.0
		time.Sleep(50 * time.Millisecond)
		for _, used := range sampler.Stop() {
			cores += used.Cores()
		}
		if cores < 0.5 {
			return
		}
	}
}
