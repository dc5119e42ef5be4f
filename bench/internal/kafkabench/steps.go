package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/internal/summary"
	"github.com/millrace/millrace/bench/trial"
	"github.com/millrace/millrace/internal/base/text"
)

// step measures some rows of a table.
type step struct {
	table, name string
	nodes       int // of each kind of broker
	measure     func(context.Context) (summary.Table, error)
}

// is reports whether a name is that of the step or of its table.
func (st step) is(name string) bool { return name == st.table || name == st.table+"-"+st.name }

// steps returns all steps, in the order of the rows of each table. The steps with one node come
// first, so that Kafka is warmed up only twice.
func (s *session) steps() []step {
	single := bench.Spec{Rate: 5000, Producers: 4, Partitions: 4, Duration: 8 * time.Second}
	bulk := bench.Spec{Rate: 50_000, BatchRecords: 64, Producers: 4, Partitions: 4, Consume: "after"}
	backlog := bench.Spec{Rate: 1000, BatchRecords: 250, Producers: 4, Partitions: 4, Consumers: 2, Backlog: 2e9, Duration: 4 * time.Second}
	smallBacklog, compressed := backlog, bulk
	smallBacklog.Size, smallBacklog.BatchRecords, smallBacklog.Rate, smallBacklog.Backlog = "100", 2500, 10_000, 500e6
	compressed.Codec, compressed.Data = "lz4", "json"
	replicated := bench.Spec{Rate: 20_000, BatchRecords: 64, Producers: 3, Partitions: 3, ReplicationFactor: 3}
	shared := bench.Spec{Mode: "kgo", GroupProtocol: true, GroupType: "share", Rate: 1000, BatchRecords: 100,
		Partitions: 4, Consumers: 4, Backlog: 400e6, Duration: 8 * time.Second}
	latencies := func(id string) []figure {
		return []figure{
			metric("e2e.p50", "5,000 single records/s, produce to consume, p50"),
			metric("e2e.p99", "5,000 single records/s, produce to consume, p99").quoted(id),
			metric("e2e.p99.9", "5,000 single records/s, produce to consume, p99.9"), metric("cpu_per_request", "5,000 single records/s, CPU per record"),
		}
	}
	cpuPerGB := metric("cpu_per_gb", "CPU per GB at 50 MB/s in batches of 64")
	all := []step{
		s.peak("defaults", 1, load{}, true),
		s.load("defaults", "consume", load{spec: backlog}, catchUp("peak consume", "MB/s", 1e6), metric("cpu_per_gb_out", "CPU per GB consumed")),
		s.load("defaults", "consume-small", load{spec: smallBacklog}, catchUp("peak consume, 100 bytes", "records/s", 100)),
		s.load("defaults", "latency", load{spec: single}, latencies("latency")...),
		s.load("defaults", "cpu", load{spec: bulk}, cpuPerGB.quoted("cpu")),
		s.load("defaults", "compressed", load{spec: compressed}, metric("cpu_per_gb", "CPU per GB of JSON at 50 MB/s, with lz4")),
		s.load("defaults", "memory", load{spec: bench.Spec{Rate: 1, Duration: 2 * time.Second}, idle: true},
			metric("rss_anon", "private memory when idle, after load").quoted("memory")),
		{"curve", "rates", 1, s.curve},
		s.peak("cache", 1, load{durability: "os"}, false),
		s.load("cache", "latency", load{spec: single, durability: "os"}, latencies("")...),
		s.load("cache", "cpu", load{spec: bulk, durability: "os"}, cpuPerGB),
		s.peak("disk", 1, load{durability: "fsync"}, false),
	}
	for _, producers := range []int{1, 64} {
		spec := bench.Spec{Producers: producers, Partitions: min(producers, 16), InFlight: 1, Consume: "after"}
		who := "single records, " + text.Counted(producers, "producer")
		all = append(all, s.load("disk", strconv.Itoa(producers), load{spec: spec, durability: "fsync"},
			recordRate(who+", one in flight"), metric("produce.p99", who+", p99")))
	}
	for _, records := range []int{1, 100} {
		spec := bench.Spec{Mode: "kgo", Transactions: records, Partitions: 10, Producers: 8, BatchRecords: max(1, records/10), Consume: "after"}
		what := text.Counted(records, "record") + " a transaction"
		rate := metric("transactions", what+", rate")
		rate.Unit = "commits/s"
		all = append(all, s.load("transactions", strconv.Itoa(records), load{spec: spec}, rate, metric("commit.p99", what+", p99 of a commit")))
	}
	backlog.Backlog = 1e9
	wide := bench.Spec{Rate: 5000, Producers: 4, Partitions: pick(s, 512, 8), Keys: "uniform:1000000", Warmup: 5 * time.Second}
	return slices.Concat(all, []step{
		s.load("tls", "produce", load{spec: bulk, durability: "os", secure: true}, cpuPerGB, metric("produce.p99", "p99 of produce at 50 MB/s")),
		s.load("tls", "consume", load{spec: backlog, durability: "os", secure: true}, metric("cpu_per_gb_out", "CPU per GB consumed")),
		{"groups", "rebalance", 1, s.rebalance},
		s.load("groups", "share", load{spec: shared}, catchUp("share group, 4 members, rate", "records/s", 1000),
			metric("cpu_per_gb_out", "share group, CPU per GB")),
		s.load("growth", "wide", load{spec: wide}, metric("e2e.p99", "5,000 single records/s on 512 partitions, p99"),
			metric("cpu_per_request", "5,000 single records/s on 512 partitions, CPU per record")),
		s.load("growth", "connections", load{spec: bench.Spec{Rate: 1, Idle: pick(s, 10_000, 20), Duration: 2 * time.Second}, idle: true},
			metric("rss_anon", "private memory with 10,000 idle connections")),
		{"growth", "partitions", 1, s.partitions},
		{"defaults", "start", 0, s.starts},
		s.load("replicas", "latency", load{spec: replicated}, metric("e2e.p50", "20 MB/s in batches of 64, produce to consume, p50"),
			metric("e2e.p99", "20 MB/s in batches of 64, produce to consume, p99"), metric("cpu_per_gb", "20 MB/s in batches of 64, CPU per GB")),
		s.peak("replicas", 3, load{spec: bench.Spec{ReplicationFactor: 3}}, false),
		{"failover", "kill", 3, func(ctx context.Context) (summary.Table, error) {
			return s.failover(ctx, "`kill -9` of the leader", true)
		}},
		{"failover", "stop", 3, func(ctx context.Context) (summary.Table, error) {
			return s.failover(ctx, "SIGTERM of the leader", false)
		}},
	})
}

// scaled gives a workload its usual times, or makes it tiny for a small run.
func (s *session) scaled(spec bench.Spec) bench.Spec {
	spec.Duration = cmp.Or(spec.Duration, 4*time.Second)
	spec.Warmup = cmp.Or(spec.Warmup, time.Second)
	if s.small {
		spec.Warmup, spec.Duration, spec.Backlog = 100*time.Millisecond, 600*time.Millisecond, min(spec.Backlog, 300e3)
		if spec.Rate > 1 {
			spec.Rate, spec.BatchRecords = 400, min(spec.BatchRecords, 2)
		}
		if spec.ReplicationFactor > 1 { // three cold JVMs are slow
			spec.Rate, spec.Duration = 80, 4*time.Second
		}
	}
	return withFollowers(spec)
}

// withFollowers makes the warm-up long enough for the followers of a new topic.
func withFollowers(spec bench.Spec) bench.Spec {
	if spec.ReplicationFactor > 1 {
		spec.Warmup = max(spec.Warmup, trial.ReplicatedWarmup)
	}
	return spec
}

// load returns a step with one workload.
func (s *session) load(table, name string, l load, figures ...figure) step {
	l.spec = s.scaled(l.spec)
	return step{table, name, max(1, l.spec.ReplicationFactor), func(ctx context.Context) (t summary.Table, err error) {
		if err = s.warm(ctx, l); err == nil {
			t.Rows, err = s.measure(ctx, l, [2]bench.Spec{l.spec, l.spec}, figures...)
		}
		return t, err
	}}
}

func recordRate(label string) figure {
	return figure{Row: summary.Row{Label: label, Unit: "records/s", Higher: true}, of: func(r *bench.Result) float64 { return r.Load.Achieved }}
}

// catchUp returns the rate at which the consumers read a backlog, in units of the given bytes.
func catchUp(label, unit string, bytes float64) figure {
	return figure{Row: summary.Row{Label: label, Unit: unit, Higher: true}, of: func(r *bench.Result) float64 {
		if r.Load.CaughtUpAfter <= 0 {
			return 0
		}
		return float64(r.Spec.Backlog) / bytes / r.Load.CaughtUpAfter.Seconds()
	}, limited: func(r *bench.Result) bool {
		// The threads of the consumers work almost only until they have caught up. Busy does not
		// have the consumers of mode kgo.
		return r.Spec.Mode == "raw" && r.Busy*r.Load.Elapsed.Seconds() > 0.95*min(r.Load.CaughtUpAfter, r.Load.Elapsed).Seconds()
	}}
}

// peak returns a step that searches the fastest workload of each broker, and then runs them in
// turns. With both it also has a row for records/s with small values.
func (s *session) peak(table string, nodes int, l load, both bool) step {
	return step{table, "peak", nodes, func(ctx context.Context) (t summary.Table, err error) {
		search := trial.Max{Spec: l.spec, Runs: pick(s, 10, 1), Settle: pick(s, 700*time.Millisecond, 0)}
		search.Spec.Consume, search.Spec.Warmup, search.Spec.Duration = "after", pick(s, 300*time.Millisecond, 0), pick(s, time.Second, 100*time.Millisecond)
		if both {
			search.Runs = pick(s, 18, 3)
		} else {
			search.Spec.Size = "1000"
		}
		if s.small {
			search.Spec.BatchRecords, search.Spec.InFlight = 2, 1
		}
		search.Spec = withFollowers(search.Spec)
		l.spec = search.Spec
		l.spec.BatchRecords, l.spec.Producers, l.spec.Partitions = pick(s, 64, 2), 2, 2
		if err := s.warm(ctx, l); err != nil {
			return t, err
		}
		var bytes, records [2]bench.Spec
		for kind, c := range s.brokers {
			search.Target = c.target()
			search.Run = func(ctx context.Context, _ bench.Target, spec bench.Spec) (*bench.Result, error) {
				return c.run(ctx, c.durable(spec, l.durability), false)
			}
			peaks, err := search.Do(ctx)
			if err != nil {
				return t, err
			}
			bytes[kind], records[kind] = peaks.Bytes.Result.Spec, peaks.Records.Result.Spec
			for _, spec := range []*bench.Spec{&bytes[kind], &records[kind]} {
				spec.Warmup, spec.Duration = pick(s, 500*time.Millisecond, 0), pick(s, 3*time.Second, 300*time.Millisecond)
				*spec = withFollowers(*spec)
			}
			best := bytes[kind]
			t.Notes = append(t.Notes, fmt.Sprintf("%s has its peak of produce with batches of %s, %s and %s. The limit: %s.", names[kind],
				text.Counted(best.BatchRecords, "record"), text.Counted(best.Producers,
					"producer"), text.Counted(best.Partitions, "partition"), peaks.Bytes.Limit))
		}
		first := metric("throughput", "peak produce")
		if !both {
			t.Rows, err = s.measure(ctx, l, bytes, first)
			return t, err
		}
		if t.Rows, err = s.measure(ctx, l, bytes, first.quoted("peak")); err != nil {
			return t, err
		}
		rows, err := s.measure(ctx, l, records, recordRate("peak produce, 100 bytes"))
		t.Rows = append(t.Rows, rows...)
		return t, err
	}}
}

func (s *session) curve(ctx context.Context) (t summary.Table, err error) {
	sweep := trial.Sweep{
		Spec: s.scaled(bench.Spec{BatchRecords: pick(s, 16, 1), Producers: 4, Partitions: 4}),
		Rates: pick(s, []float64{5e3, 10e3, 20e3, 50e3, 100e3, 150e3, 200e3, 300e3, 400e3, 600e3},
			[]float64{100, 200, 400}), Settle: pick(s, time.Second, time.Millisecond),
		AllowDisturbed: s.small,
		Run: func(ctx context.Context, target bench.Target, spec bench.Spec) (*bench.Result, error) {
			return s.brokers[slices.Index(names[:], target.Name)].run(ctx, spec, false)
		},
	}
	warm := sweep.Spec
	warm.Rate = sweep.Rates[len(sweep.Rates)/3]
	if err := s.warm(ctx, load{spec: warm}); err != nil {
		return t, err
	}
	all, err := sweep.DoAll(ctx, []bench.Target{s.brokers[kafka].target(), s.brokers[millrace].target()})
	for _, found := range all {
		c := summary.Curve{Knee: found.Knee, Bounded: found.Bounded}
		for _, p := range found.Curve() {
			_, cold := p.Result.Compiling()
			c.Points = append(c.Points, summary.Point{
				Rate: p.Rate, P99: p.Latency().P99, KeptUp: p.Held, Disturbed: cold || len(p.Result.Disturbed) > 0, Invalid: len(p.Result.Invalid) > 0,
			})
		}
		t.Curves = append(t.Curves, c)
	}
	return t, err
}

// cell measures one of trial's cells without a load.
func (s *session) cell(ctx context.Context, kind trial.Kind, spec bench.Spec, f figure, subject func(kind int) trial.Subject) (t summary.Table, err error) {
	t.Rows, err = s.inTurns(ctx, []summary.Row{f.Row}, func(broker int) (sample, error) {
		r, err := trial.Measure(ctx, trial.Cell{Kind: kind}, subject(broker), spec)
		if err != nil {
			return sample{}, err
		}
		return sample{values: []float64{f.of(r)}}, nil
	})
	return t, err
}

func (s *session) partitions(ctx context.Context) (summary.Table, error) {
	return s.cell(ctx, trial.PartitionsKind, bench.Spec{Partitions: pick(s, 1000, 10)}, metric("create", "create a topic with 1,000 partitions"),
		func(kind int) trial.Subject { return trial.Subject{Target: s.brokers[kind].target()} })
}

// starts measures the start of a new broker. Kafka's directory is formatted before the clock
// starts.
func (s *session) starts(ctx context.Context) (summary.Table, error) {
	commands := [2][]string{
		{kafkaScript, "format", "{dir}", "{port}", "--", kafkaScript, "start", "{dir}", "{port}"},
		{s.binary, "server", "--data-dir", "{dir}", "--port", "{port}"},
	}
	return s.cell(ctx, trial.StartKind, bench.Spec{}, metric("first_ack", "process start to the first acknowledged record").quoted("start"),
		func(kind int) trial.Subject {
			return trial.Subject{Target: bench.Target{Name: names[kind]}, Start: commands[kind]}
		})
}
