//go:build linux

package main

import (
	"context"
	"log"
	"os"
	"slices"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/internal/summary"
	"github.com/millrace/millrace/bench/trial"
)

// sizedLoad is a workload whose CPU time is measured at several rates, without Kafka.
type sizedLoad struct {
	name, label  string
	batchRecords int
	production   bool      // three replicas with TLS, for clients and between the nodes
	rates        []float64 // records a second
}

// The highest rates leave idle time on two cores.
var sizedLoads = []sizedLoad{
	{"batches", "batches of 16 KiB, one replica", 16, false, []float64{5000, 20_000, 50_000}},
	{"batches-production", "the same, three replicas with TLS", 16, true, []float64{5000, 10_000, 20_000}},
	{"single", "single records, one replica", 1, false, []float64{1000, 5000, 10_000}},
	{"single-production", "the same, three replicas with TLS", 1, true, []float64{500, 1000, 2000}},
}

func (s *session) sizingSteps() (steps []step) {
	for _, l := range sizedLoads {
		steps = append(steps, step{summary.SizingTable, l.name, 0, func(ctx context.Context) (summary.Table, error) { return s.measureCores(ctx, l) }})
	}
	// The name of this step makes the run check early that it can create volumes.
	return append(steps, step{summary.SizingTable, "volume", 0, s.measureSizedCluster})
}

// measureCores runs a load at each of its rates on a new cluster.
func (s *session) measureCores(ctx context.Context, sized sizedLoad) (t summary.Table, err error) {
	s.stopAll() // the brokers of earlier steps would disturb the runs
	l := load{secure: sized.production, spec: bench.Spec{BatchRecords: sized.batchRecords, Producers: 3, Partitions: 6, Warmup: time.Second}}
	nodes := 1
	if sized.production {
		nodes = 3
		l.spec.Warmup = trial.ReplicatedWarmup
		l.spec.TopicConfigs = map[string]string{"min.insync.replicas": "2"}
	}
	c := &cluster{name: s.names()[millrace], binary: s.binary, parent: os.TempDir(), secure: sized.production}
	if sized.production {
		c.settings = overloadSettings
	}
	defer c.stop()
	if err := c.start(ctx, nodes); err != nil {
		return t, err
	}
	if l.spec.Topic, _, err = createTopic(ctx, l, c); err != nil { // it ends with the cluster
		return t, err
	}
	l.spec.Duration = pick(s, 4*time.Second, 500*time.Millisecond)
	sizing := summary.Sizing{Label: sized.label, Batches: sized.batchRecords > 1}
	for _, rate := range sized.rates {
		l.spec.Rate = pick(s, rate, rate/20)
		r, err := c.run(ctx, l, bench.Setup{Append: true})
		if err != nil {
			return t, err
		}
		cores := brokerCores(r)
		log.Printf("  %.0f records/s: %.3f cores", rate, cores)
		if brokerBehind(r) {
			log.Print("  the machine did not keep up, so the table leaves this rate out")
			continue
		}
		sizing.Points = append(sizing.Points, summary.SizingPoint{Rate: rate, Cores: cores})
	}
	t.Sizings = []summary.Sizing{sizing}
	return t, nil
}

// The sized cluster has an odd number of runs, so that each figure has a median.
const (
	sizedRuns      = 3
	sizedRunLength = 10 * time.Second
)

// measureSizedCluster measures the latency of three nodes with TLS on the volumes that the formulas
// of the manual give for their load. Kafka is left out, because three JVMs on two cores do not keep
// up with that load.
func (s *session) measureSizedCluster(ctx context.Context) (t summary.Table, err error) {
	const nodes = 3
	s.stopAll() // the brokers of earlier steps would disturb the runs
	c := &cluster{name: s.names()[millrace], binary: s.binary, parent: os.TempDir(), secure: true, settings: overloadSettings}
	for range nodes {
		v, err := s.newVolume("narrow", "-volume-gib=2")
		if err != nil {
			return t, err
		}
		defer closeVolume(v)
		c.disks = append(c.disks, v.Path())
	}
	defer c.stop()
	if err := c.start(ctx, nodes); err != nil {
		return t, err
	}
	l := load{secure: true, spec: s.scaled(bench.Spec{Rate: summary.SizedRate * 1e6 / valueBytes, BatchRecords: 16, Producers: 3, Partitions: 6,
		Groups: 2, Warmup: trial.ReplicatedWarmup, Duration: sizedRunLength, TopicConfigs: map[string]string{"min.insync.replicas": "2"}})}
	if l.spec.Topic, _, err = createTopic(ctx, l, c); err != nil { // it ends with the cluster
		return t, err
	}
	var runs []*bench.Result
	for range sizedRuns {
		r, err := c.run(ctx, l, bench.Setup{Append: true})
		if err != nil {
			return t, err
		}
		log.Printf("  median %.2f ms, p99 %.2f ms, %.2f cores, %.2f idle", median.of(r), p99.of(r), brokerCores(r), idleCores(r))
		runs = append(runs, r)
	}
	t.Effects = map[string]summary.Effect{summary.SizedCluster: {
		Median: medianOfRuns(runs, median.of), P99: medianOfRuns(runs, p99.of), Cores: medianOfRuns(runs, brokerCores), Behind: fellBehind(runs),
	}}
	return t, nil
}

// brokerCores returns the cores that all brokers have used together.
func brokerCores(r *bench.Result) float64 { return r.BrokerCPU().Seconds() / r.Load.Elapsed.Seconds() }

func medianOfRuns(runs []*bench.Result, of func(*bench.Result) float64) float64 {
	var values []float64
	for _, r := range runs {
		values = append(values, of(r))
	}
	slices.Sort(values)
	return values[len(values)/2]
}
