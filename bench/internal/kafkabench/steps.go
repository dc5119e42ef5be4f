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

// steps returns all steps, in the order of the rows of each table. The most important ones come
// first, because the page can be written from a part of them. Only these compare two builds.
func (s *session) steps() []step {
	wide, slower := everyday, everyday
	wide.Partitions, slower.Rate = pick(s, 100, 8), 20_000
	java := bench.Spec{Rate: 20_000, Partitions: 12}
	single := bench.Spec{Rate: 5000, Producers: 4, Partitions: 4}
	backlog := bench.Spec{Rate: 1000, BatchRecords: 250, Producers: 4, Partitions: 4, Consumers: 2, Backlog: 600e6, Duration: time.Second}
	replicated := bench.Spec{Rate: 20_000, BatchRecords: 16, Producers: 3, Partitions: 3, ReplicationFactor: 3}
	fullSpeed := func(records int) bench.Spec {
		return bench.Spec{BatchRecords: records, Producers: 4, Partitions: 4, Consume: "after", Duration: time.Second}
	}
	first := []step{
		s.load("everyday", "4", load{label: "50 MB/s, 4 partitions", spec: everyday},
			median.quoted("median"), p99.quoted("p99"), cpuPerGB.quoted("cpu"), machinePerGB),
		s.load("everyday", "100", load{label: "50 MB/s, 100 partitions", spec: wide}, median, p99, cpuPerGB, machinePerGB),
		s.load("java", "plain", load{label: "Java clients, no keys", spec: java, java: true}, median, p99, cpuPerGB),
		s.load("java", "keys", load{label: "Java clients, 1,000 keys", spec: java, java: true, keys: 1000}, median, p99, cpuPerGB),
		s.load("loads", "tls", load{label: "20 MB/s over TLS", spec: slower, secure: true}, median, p99, cpuPerGB),
		s.load("loads", "single", load{label: "5,000 single records/s", spec: single}, median, p99, cpuPerRecord),
		s.load("footprint", "memory", load{spec: bench.Spec{Rate: 10, Duration: 300 * time.Millisecond}},
			metric("rss_anon", "private memory when idle, after load").quoted("memory")),
		s.transactions("100", "transactions of 100 KB", 100),
		s.load("bursts", "16k", load{label: "burst in batches of 16 KiB", spec: fullSpeed(16)}, rate, cpuPerGB),
		s.load("bursts", "64k", load{label: "burst in batches of 64 KiB", spec: fullSpeed(64)}, rate, cpuPerGB),
		s.load("loads", "backlog", load{label: "consumers of a backlog", spec: backlog}, cpuPerGBRead),
		{"peak", "retention", 1, s.sustainedPeak},
		{"footprint", "start", 0, s.starts},
		s.load("replicas", "20mb", load{label: "20 MB/s, three replicas", spec: replicated}, median, p99, cpuPerGB),
		{"failover", "kill", 3, s.failover},
	}
	if s.old != "" {
		return append(first, step{"peak", "cost", 1, s.costOfRetention})
	}
	return slices.Concat(first, []step{
		s.load("durability", "os", load{label: "50 MB/s, page cache", spec: everyday, durability: "os"}, median, p99, cpuPerGB),
		s.load("durability", "fsync", load{label: "20 MB/s, disk", spec: slower, durability: "fsync"}, median, p99, cpuPerGB),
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
	commits := metric("transactions", "rate")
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
