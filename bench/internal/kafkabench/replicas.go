//go:build linux

package main

import (
	"context"
	"fmt"
	"log"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/internal/summary"
	"github.com/millrace/millrace/bench/trial"
)

// defaultReplicasRate is the number of records a second. It is low, so that three JVMs can leave
// idle time on two cores.
const defaultReplicasRate = 1000

// replicasLoad is the workload that page.txt describes, without its rate and its length.
var replicasLoad = bench.Spec{BatchRecords: 1, Idempotent: true, Producers: 3, Partitions: 3, ReplicationFactor: 3, Warmup: time.Second}

// Kafka's warm-up is shorter if it has already served the peak.
const (
	replicasWarmUp          = 100 * time.Second
	replicasWarmUpAfterPeak = 25 * time.Second
	peakWarmUpRuns          = 8
)

var replicasFigures = []figure{median, p99, p999,
	cpuPer("CPU time", "cores", brokerCPU, func(l *bench.Load) float64 { return l.Elapsed.Seconds() }),
	{Row: summary.Row{ID: summary.IdleID, Label: "idle", Unit: "cores", Higher: true}, of: idleCores},
}

// idleCores is never 0, because a row would take that for a missing figure and leave out the run.
func idleCores(r *bench.Result) float64 {
	return max(0.01, r.Machine.Idle.Seconds()/r.Machine.Elapsed.Seconds())
}

// needProductionClusters selects three nodes with TLS, each on its own uneven volume. Millrace gets
// further settings, for which it may need new nodes. Kafka keeps its warm processes.
func (s *session) needProductionClusters(ctx context.Context, settings []string) error {
	own := ownClusters{name: "production", nodes: 3, profile: "uneven", volumeGiB: 3, configure: func(c *cluster) {
		c.secure = true
		if !c.isKafka() {
			c.settings = settings
		}
	}}
	if err := s.needOwnClusters(ctx, own); err != nil {
		return err
	}
	for _, c := range s.brokers {
		if c.isKafka() || slices.Equal(c.settings, settings) {
			continue
		}
		c.stop()
		c.settings = settings
		if err := c.start(ctx, own.nodes); err != nil {
			return err
		}
	}
	return nil
}

// threeReplicas measures the latency of the production setup. Millrace has a topic for each value of
// millrace.fsync.replicas.
func (s *session) threeReplicas(ctx context.Context) (t summary.Table, err error) {
	if err := s.needProductionClusters(ctx, nil); err != nil {
		return t, err
	}
	loads, err := s.createReplicasTopics(ctx)
	if err != nil {
		return t, err
	}
	if err := s.warmReplicas(ctx, loads); err != nil {
		return t, err
	}
	var variants []variant
	for _, value := range summary.FsyncReplicas {
		variants = append(variants, variant{label: value})
	}
	variants[1].idSuffix = "-" + variants[1].label
	t, err = s.measure(ctx, variants, fewPairs, replicasFigures, func(contender int) (*bench.Result, error) {
		return s.runBesideDisks(ctx, min(contender, millrace), loads[contender])
	})
	for i, note := range t.Notes { // all variants share Kafka's runs, and the note names the first
		t.Notes[i] = strings.Replace(note, fmt.Sprintf("the runs %q", variants[0].label), "these runs", 1)
	}
	t.Notes = append(t.Notes, fmt.Sprintf("The load was %s records a second.", trial.Digits(loads[other].spec.Rate)))
	return t, err
}

// createReplicasTopics returns the load of each contender. The topics end with the volumes.
func (s *session) createReplicasTopics(ctx context.Context) (loads []load, err error) {
	for contender := range 1 + len(summary.FsyncReplicas) {
		spec := replicasLoad
		spec.Rate = float64(s.replicasRate)
		spec.Duration = tailRun(spec)
		l := load{secure: true, spec: s.scaled(spec)}
		l.spec.TopicConfigs = map[string]string{"min.insync.replicas": "2"}
		if contender >= millrace {
			l.spec.TopicConfigs["millrace.fsync.replicas"] = summary.FsyncReplicas[contender-millrace]
		}
		if l.spec.Topic, _, err = createTopic(ctx, l, s.brokers[min(contender, millrace)]); err != nil {
			return nil, err
		}
		loads = append(loads, l)
	}
	return loads, nil
}

// warmReplicas takes each topic past the costs of its first records, and warms up Kafka.
func (s *session) warmReplicas(ctx context.Context, loads []load) error {
	for contender, l := range loads {
		c := s.brokers[min(contender, millrace)]
		l.spec.Duration = trial.ReplicatedWarmup
		if c.isKafka() && !s.small {
			l.spec.Duration = replicasWarmUp
			if c.warm {
				l.spec.Duration = replicasWarmUpAfterPeak
			}
		}
		log.Printf("  warm-up of %s for %v", c.name, l.spec.Duration)
		if _, err := s.runLoad(ctx, c, l); err != nil {
			return err
		}
	}
	return nil
}

// overloadSettings keeps the nodes of Millrace in their roles while a load leaves them too few cores
// to judge each other's speed.
var overloadSettings = []string{"millrace.demotion.enable=false", "broker.session.timeout.ms=20000"}

// productionPeak measures the production setup at its peak, while a consumer reads along. Each run
// has its own topic, so that the volumes can be small.
func (s *session) productionPeak(ctx context.Context) (t summary.Table, err error) {
	if err := s.needProductionClusters(ctx, overloadSettings); err != nil {
		return t, err
	}
	l := load{secure: true, spec: s.scaled(bench.Spec{BatchRecords: 16, Producers: 6, Partitions: 6, ReplicationFactor: 3,
		Warmup: trial.ReplicatedWarmup, Duration: latencyRun, TopicConfigs: map[string]string{"min.insync.replicas": "2"}})}
	for _, c := range s.brokers {
		runs := 1
		if c.isKafka() && !s.small {
			runs = peakWarmUpRuns
		}
		for range runs {
			if _, err := s.runLoad(ctx, c, l); err != nil {
				return t, err
			}
		}
		c.warm = true
	}
	figures := []figure{rate.withID(""), cpuPerGB.withID(summary.ProductionCPUID)}
	return s.measure(ctx, []variant{{label: "peak"}}, fewPairs, figures, func(kind int) (*bench.Result, error) {
		return s.runBesideDisks(ctx, kind, l)
	})
}
