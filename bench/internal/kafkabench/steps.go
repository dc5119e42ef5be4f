//go:build linux

package main

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/internal/summary"
	"github.com/millrace/millrace/bench/trial"
)

// step measures some rows of a table.
type step struct {
	table, name string
	nodes       int // number of nodes for each kind of broker
	measure     func(context.Context) (summary.Table, error)
}

// is reports whether a name is that of the step or of its table.
func (st step) is(name string) bool { return name == st.table || name == st.table+"-"+st.name }

// everyday is the load of producers that nobody has tuned: batches of 16 KiB, far below the peak.
var everyday = bench.Spec{Rate: 50_000, BatchRecords: 16, Producers: 4, Partitions: 4}

// fullSpeed returns a burst of one second in batches of so many records.
func fullSpeed(records int) bench.Spec {
	return bench.Spec{BatchRecords: records, Producers: 4, Partitions: 4, Consume: "after", Duration: time.Second}
}

// backlog returns a workload whose consumers begin so many bytes behind.
func backlog(bytes int64) bench.Spec {
	return bench.Spec{Rate: 1000, BatchRecords: 250, Producers: 4, Partitions: 4, Consumers: 2, Backlog: bytes, Duration: time.Second}
}

// Each suite has a make target, bench-NAME. volume and vanish need privileges.
const (
	kafkaSuite      = "kafka"
	volumeSuite     = "volume"
	vanishSuite     = "vanish"
	neighboursSuite = "neighbours"
)

// steps returns the steps of the session's suite, in the order of the rows of each table.
func (s *session) steps() []step {
	switch s.suite {
	case volumeSuite:
		return s.volumeSteps()
	case vanishSuite:
		return []step{{"vanish", "leader", 3, s.vanish}}
	case neighboursSuite:
		return s.neighbourSteps()
	}
	return s.kafkaSteps()
}

// kafkaSteps returns the most important steps first, because the page can be written from a part of
// them. Only these compare two builds.
func (s *session) kafkaSteps() []step {
	wide, slower := everyday, everyday
	flushed := everyday
	wide.Partitions = pick(s, 100, 8)
	slower.Rate = 20_000
	flushed.Rate = 5000 // Kafka falls behind at 20 MB/s if it flushes each batch
	java := bench.Spec{Rate: 20_000, Partitions: 12}
	single := bench.Spec{Rate: 5000, Producers: 4, Partitions: 4}
	replicated := func(rate float64, records int) bench.Spec {
		return bench.Spec{Rate: rate, BatchRecords: records, Producers: 3, Partitions: 3, ReplicationFactor: 3}
	}
	// Three JVMs on two cores fall behind at the rate that compares two builds.
	batches := s.load("replicas", "4mb", load{label: "4 MB/s, three replicas", spec: replicated(4000, 16)}, median, p99, cpuPerGB.quoted("replicas"))
	if s.old != "" {
		batches = s.load("replicas", "20mb", load{label: "20 MB/s, three replicas", spec: replicated(20_000, 16)}, median, p99, cpuPerGB)
	}
	first := []step{
		s.load("everyday", "4", load{label: "50 MB/s, 4 partitions", spec: everyday, leading: true},
			median.quoted("median"), p99, cpuPerGB.quoted("cpu"), machinePerGB),
		s.load("everyday", "100", load{label: "50 MB/s, 100 partitions", spec: wide, leading: true}, median, p99, cpuPerGB, machinePerGB),
		s.load("java", "plain", load{label: "Java clients, no keys", spec: java, java: true, leading: true}, median, p99, cpuPerGB),
		s.load("java", "keys", load{label: "Java clients, 1,000 keys", spec: java, java: true, keys: 1000, leading: true}, median, p99, cpuPerGB),
		s.load("loads", "tls", load{label: "20 MB/s over TLS", spec: slower, secure: true}, median, p99, cpuPerGB.quoted("tls")),
		s.load("loads", "single", load{label: "5,000 single records/s", spec: single}, median, p99, cpuPerRecord.quoted("single")),
		s.load("footprint", "memory", load{spec: bench.Spec{Rate: 10, Duration: 300 * time.Millisecond}},
			metric("rss_anon", "private memory when idle, after load").quoted("memory")),
		s.transactions("100", "transactions of 100 KB", 100),
		s.load("bursts", "16k", load{label: "burst in batches of 16 KiB", spec: fullSpeed(16)}, rate, cpuPerGB),
		s.load("bursts", "64k", load{label: "burst in batches of 64 KiB", spec: fullSpeed(64)}, rate, cpuPerGB),
		s.load("loads", "backlog", load{label: "consumers of a backlog", spec: backlog(600e6)}, catchUp, cpuPerGBRead),
		{"peak", "retention", 1, s.sustainedPeak},
		{"footprint", "start", 0, s.starts},
		s.load("replicas", "single", load{label: "300 single records/s, three replicas", spec: replicated(300, 1)}, median, p99, cpuPerRecord),
		batches,
		{"failover", "kill", 3, s.failover},
	}
	if s.old != "" {
		return append(first, step{"peak", "cost", 1, s.costOfRetention})
	}
	if len(s.only) > 0 { // the page has no table for this step, so it runs only on request
		first = append(first, step{"slow", "disk", 0, s.slowDisk})
	}
	return slices.Concat(first, []step{
		s.load("durability", "os", load{label: "50 MB/s, page cache", spec: everyday, durability: "os"}, median, p99, cpuPerGB),
		s.load("durability", "fsync", load{label: "5 MB/s, disk", spec: flushed, durability: "fsync"}, median, p99, cpuPerGB),
		s.transactions("1", "transactions of one record", 1),
		s.load("footprint", "connections", load{spec: bench.Spec{Rate: 10, Idle: pick(s, 10_000, 20), Duration: 300 * time.Millisecond}},
			metric("rss_anon", "private memory with 10,000 idle connections")),
		{"footprint", "partitions", 1, s.partitions},
		{"groups", "rebalance", 1, s.rebalance},
	})
}

// load returns a step with one workload.
func (s *session) load(table, name string, l load, figures ...figure) step {
	return step{table, name, max(1, l.spec.ReplicationFactor), func(ctx context.Context) (summary.Table, error) { return s.measureLoad(ctx, l, figures) }}
}

func (s *session) transactions(name, label string, records int) step {
	spec := bench.Spec{Mode: "kgo", Transactions: records, Partitions: 10, Producers: 8, BatchRecords: max(1, records/10), Consume: "after"}
	commits := metric("transactions", "throughput")
	commits.Unit = "commits/s"
	return s.load("transactions", name, load{label: label, spec: spec}, commits, metric("commit.p99", "p99 of a commit"))
}

// cell measures one of trial's cells without a load.
func (s *session) cell(ctx context.Context, kind trial.Kind, spec bench.Spec, f figure, subject func(kind int) trial.Subject) (summary.Table, error) {
	return s.measure(ctx, "", fewPairs, []figure{f}, func(broker int) (*bench.Result, error) {
		return trial.Measure(ctx, trial.Cell{Kind: kind}, subject(broker), spec)
	})
}

func (s *session) partitions(ctx context.Context) (summary.Table, error) {
	return s.cell(ctx, trial.PartitionsKind, bench.Spec{Partitions: pick(s, 1000, 10)}, metric("create", "create a topic with 1,000 partitions"),
		func(kind int) trial.Subject { return trial.Subject{Target: s.brokers[kind].target()} })
}

// starts measures the start of a new broker. Kafka's directory is formatted before the clock
// starts.
func (s *session) starts(ctx context.Context) (summary.Table, error) {
	return s.cell(ctx, trial.StartKind, bench.Spec{}, metric("first_ack", "process start to the first acknowledged record").quoted("start"),
		func(kind int) trial.Subject {
			command := []string{kafkaScript, "format", "{dir}", "{port}", "--", kafkaScript, "start", "{dir}", "{port}"}
			if binary := s.binaries()[kind]; binary != "" {
				command = []string{binary, "server", "--data-dir", "{dir}", "--port", "{port}"}
			}
			return trial.Subject{Target: bench.Target{Name: s.names()[kind]}, Start: command}
		})
}
