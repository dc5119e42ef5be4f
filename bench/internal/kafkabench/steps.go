//go:build linux

package main

import (
	"context"
	"fmt"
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

func (st step) String() string { return st.table + "-" + st.name }

// is reports whether a name is that of the step or of its table.
func (st step) is(name string) bool { return name == st.table || name == st.String() }

// needsRoot reports whether the step makes a modelled volume, or changes a disk.
func (st step) needsRoot() bool {
	tables := []string{summary.SickTable, summary.ReplicasTable, summary.CurveTable, sustainedTable, "production"}
	return st.needsVolume() || slices.ContainsFunc(tables, st.is)
}

// needsVolume reports whether the step measures the brokers on the modelled volume.
func (st step) needsVolume() bool { return st.table == "volume" || st.name == "volume" }

// everyday is the load of producers that nobody has tuned: batches of 16 KiB, far below the peak.
var everyday = bench.Spec{Rate: 50_000, BatchRecords: 16, Idempotent: true, Producers: 4, Partitions: 4}

// roomyRate replaces the rate of the everyday load where its latency is compared with Kafka's. At the
// full rate Kafka leaves too little idle time on two cores.
const roomyRate = 25_000

// tailBatches is the number of batches in a run with a p99.9, which then rests on a hundred of them.
const tailBatches = 100_000

// tailRun returns the time in which a workload sends tailBatches.
func tailRun(spec bench.Spec) time.Duration {
	return time.Duration(tailBatches * float64(spec.BatchRecords) / spec.Rate * float64(time.Second))
}

// fullSpeed returns a burst in batches of so many records.
func fullSpeed(records int, length time.Duration) bench.Spec {
	return bench.Spec{BatchRecords: records, Idempotent: true, Producers: 4, Partitions: 4, Consume: "after", Duration: length}
}

// backlog returns a workload whose consumers begin so many bytes behind.
func backlog(bytes int64) bench.Spec {
	return bench.Spec{Rate: 1000, BatchRecords: 250, Producers: 4, Partitions: 4, Consumers: 2, Backlog: bytes, Duration: time.Second}
}

// onRequest has the tables and steps that the documents leave out, because a run has only time for
// those that tell most. Three JVMs on two cores also do not finish compiling in the usual warm-up,
// so the table replicas favours Millrace. The step three-replicas has a long one.
var onRequest = []string{"java", "loads-tls", "loads-single", "transactions", "durability", "peak", "groups", "slow", "replicas",
	"bursts-single", "bursts-900k", "bursts-lone", "perftest-disk", "footprint-connections", "footprint-partitions",
	"volume-keys", "volume-peak", "volume-peak-keys", "volume-wide", neighboursTable, "sick-controller",
	"everyday-100", "sustained-volume"}

// optionalSteps has the tables and steps for which the whole run has no time either, but which the
// documents show if they were measured with the same commit.
var optionalSteps = []string{"restart", "vanish", summary.SickTable}

// buildSteps has the tables and steps that compare two builds by default.
var buildSteps = []string{"everyday", "bursts-single", "bursts-16k", "bursts-900k", "loads", "java", "transactions-100",
	"peak", "footprint-start", "replicas", "failover", "footprint-memory"}

// documentSteps returns the steps from which the documents are written.
func (s *session) documentSteps() []step {
	return slices.DeleteFunc(s.steps(), func(st step) bool { return slices.ContainsFunc(onRequest, st.is) })
}

// steps returns all steps. The short runs of the tuning come first, because a virtual machine is
// slow for many seconds after a step has freed gigabytes of memory. The documents can be written
// from a part of the steps, so those that the README quotes follow, with the steps that share their
// warm Kafka. The single brokers are idle beside the steps on the volume, until their memory is
// read. The restart ends them, because the neighbours leave thousands of topics in their brokers.
// The two steps of the production setup share their Kafka.
func (s *session) steps() []step {
	return slices.Concat(s.tuningSteps(), s.singleBrokerSteps(), s.volumeSteps(),
		[]step{{"footprint", "memory", 1, s.idleMemory}, {"restart", "kill", 1, s.startAfterKill}}, s.neighbourSteps(),
		[]step{{sustainedTable, "disk", 0, s.sustainedOnDisk}, {summary.CurveTable, "narrow", 0, s.latencyAgainstLoad}},
		s.replicatedSteps(),
		[]step{{"production", "peak", 0, s.productionPeak}, {summary.ReplicasTable, "tls", 0, s.threeReplicas}},
		s.sickSteps(), s.sizingSteps())
}

// latencies returns the percentiles of a load, followed by other figures. Only a tailRun has
// enough batches for the p99.9.
func latencies(more ...figure) []figure { return append([]figure{median, p99}, more...) }

func (s *session) singleBrokerSteps() []step {
	narrow, slower := everyday, everyday
	flushed, shared := everyday, everyday
	wide := everyday
	narrowFigures := latencies(cpuPerGB, machinePerGB)
	if s.old == "" {
		wide.Rate = roomyRate
		narrow.Rate = roomyRate
		narrow.Duration = tailRun(narrow)
		narrowFigures = latencies(p999, cpuPerGB, machinePerGB)
	}
	wide.Partitions = pick(s, 100, 8)
	everydayRate := fmt.Sprint(narrow.Rate*valueBytes/1e6, " MB/s")
	shared.Rate, shared.Groups = 10_000, 4
	slower.Rate = 20_000
	flushed.Rate = 5000 // Kafka falls behind at 20 MB/s if it flushes each batch
	lone := fullSpeed(16, burstRun)
	lone.Producers, lone.Partitions = 1, 1
	java := bench.Spec{Rate: 20_000, Partitions: 12}
	single := bench.Spec{Rate: 5000, Producers: 4, Partitions: 4}
	steps := []step{
		s.load("everyday", "4", load{label: everydayRate + ", 4 partitions", spec: narrow, withOS: true}, narrowFigures...),
		s.load("everyday", "100", load{label: everydayRate + ", 100 partitions", spec: wide}, latencies(cpuPerGB)...),
		s.burst("single", load{label: "single records", spec: fullSpeed(1, burstRun), everyDurability: true}),
		s.burst("16k", load{label: "16 KiB", spec: fullSpeed(16, burstRun), pairs: morePairs, everyDurability: true}),
		s.burst("900k", load{label: "900 KB", spec: fullSpeed(900, burstRun)}),
		s.load("bursts", "lone", load{label: "16 KiB, one producer, both with fsync", spec: lone, durability: "fsync"}, rate),
		{perfTestTable, "disk", 1, s.perfTestOnDisk},
		{"footprint", "load", 1, s.loadedMemory},
		{"loads", "backlog", 1, s.readBacklogTwice},
		s.load("readers", "groups", load{label: "four groups", spec: shared}, latencies(cpuPerGB)...),
		s.load("loads", "tls", load{label: "20 MB/s over TLS", spec: slower, secure: true}, latencies(cpuPerGB)...),
		s.load("loads", "single", load{label: "5,000 single records/s", spec: single}, latencies(cpuPerRecord)...),
		s.load("java", "plain", load{label: "Java clients, no keys", spec: java, java: true}, latencies(cpuPerGB)...),
		s.load("java", "keys", load{label: "Java clients, 1,000 keys", spec: java, java: true, keys: 1000}, latencies(cpuPerGB)...),
		s.transactions("100", "transactions of 100 KB", 100),
		s.transactions("1", "transactions of one record", 1),
		s.load("durability", "os", load{label: "50 MB/s, page cache", spec: everyday, durability: "os"}, latencies(cpuPerGB)...),
		s.load("durability", "fsync", load{label: "5 MB/s, disk", spec: flushed, durability: "fsync"}, latencies(cpuPerGB)...),
		{"peak", "retention", 1, s.shortPeak},
	}
	steps = slices.Concat(steps, s.compressedSteps("zstd"), s.compressedSteps("lz4"))
	if s.old != "" {
		steps = append(steps, step{"peak", "cost", 1, s.costOfRetention})
	}
	return append(steps,
		s.load("footprint", "connections", load{spec: bench.Spec{Rate: 10, Idle: pick(s, 10_000, 20), Duration: 300 * time.Millisecond}},
			metric("rss_anon", "private memory with 10,000 idle connections")),
		step{"footprint", "partitions", 1, s.partitions},
		step{"groups", "rebalance", 1, s.rebalance},
		step{"slow", "disk", 0, s.slowDisk},
		step{"footprint", "start", 0, s.starts},
	)
}

// compressedSteps measure the records that most applications send: JSON from idempotent producers.
func (s *session) compressedSteps(codec string) []step {
	steady := bench.Spec{Rate: 100_000, Codec: codec, Data: "json", Size: "500", BatchRecords: 100, Idempotent: true, Producers: 4, Partitions: 6}
	peak := steady
	peak.Rate, peak.Duration = 0, burstRun
	return []step{
		s.load("compressed", codec, load{label: codec + " at 50 MB/s", spec: steady, withOS: codec == "zstd"}, cpuPerGB),
		s.load("compressed", codec+"-peak", load{label: codec + " at the peak", spec: peak}, rate),
	}
}

func (s *session) replicatedSteps() []step {
	replicated := func(name, label string, rate float64, records int, cpu figure) step {
		spec := bench.Spec{Rate: rate, BatchRecords: records, Producers: 3, Partitions: 3, ReplicationFactor: 3}
		return s.load("replicas", name, load{label: label + ", three replicas", spec: spec}, latencies(cpu)...)
	}
	// Three JVMs on two cores fall behind at the rate that compares two builds.
	batches := replicated("4mb", "4 MB/s", 4000, 16, cpuPerGB)
	if s.old != "" {
		batches = replicated("20mb", "20 MB/s", 20_000, 16, cpuPerGB)
	}
	return []step{replicated("single", "300 single records/s", 300, 1, cpuPerRecord), batches,
		{"failover", "kill", 3, s.failover}, {"vanish", "leader", 3, s.vanish}}
}

// burstRun is the length of a run that measures the peak beside Kafka.
const burstRun = 2 * time.Second

// burst returns a step that measures the peak. Two builds are compared only with their default
// durability.
func (s *session) burst(name string, l load) step {
	if s.old != "" {
		return s.load("bursts", name, load{label: "burst of " + l.label, spec: fullSpeed(l.spec.BatchRecords, time.Second)}, rate, cpuPerGB)
	}
	if !l.everyDurability {
		l.label += ", default"
	}
	return s.load("bursts", name, l, rate)
}

// load returns a step with one workload.
func (s *session) load(table, name string, l load, figures ...figure) step {
	return step{table, name, max(1, l.spec.ReplicationFactor), func(ctx context.Context) (summary.Table, error) {
		return s.measureLoad(ctx, l, identified(table+"-"+name, figures))
	}}
}

func (s *session) transactions(name, label string, records int) step {
	spec := bench.Spec{Mode: "kgo", Transactions: records, Partitions: 10, Producers: 8, BatchRecords: max(1, records/10), Consume: "after"}
	commits := metric("transactions", "throughput")
	commits.Unit = "commits/s"
	return s.load("transactions", name, load{label: label, spec: spec}, commits, metric("commit.p99", "p99 of a commit"))
}

// cell measures one of trial's cells without a load.
func (s *session) cell(ctx context.Context, kind trial.Kind, spec bench.Spec, f figure, subject func(kind int) trial.Subject) (summary.Table, error) {
	return s.measure(ctx, []variant{{}}, fewPairs, []figure{f}, func(broker int) (*bench.Result, error) {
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
	return s.cell(ctx, trial.StartKind, bench.Spec{}, metric("first_ack", "process start to the first acknowledged record").withID("footprint-start"),
		func(kind int) trial.Subject {
			command := []string{kafkaScript, "format", "{dir}", "{port}", "--", kafkaScript, "start", "{dir}", "{port}"}
			if binary := s.binaries()[kind]; binary != "" {
				command = []string{binary, "server", "--data-dir", "{dir}", "--port", "{port}"}
			}
			return trial.Subject{Target: bench.Target{Name: s.names()[kind]}, Start: command}
		})
}
