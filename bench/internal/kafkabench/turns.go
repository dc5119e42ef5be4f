package main

import (
	"context"
	"log"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/internal/summary"
	"github.com/millrace/millrace/bench/trial"
	"github.com/millrace/millrace/internal/base/clock"
)

// sample is one run of one broker.
type sample struct {
	values             []float64 // by row; 0: the run does not have the figure
	disturbed, invalid bool
	// limited has the rows for which alone the generator was the limit. A repeat would not change
	// that.
	limited map[int]bool
}

// repeats is the number of disturbed or invalid runs of a step that are repeated.
const repeats = 3

// inTurns measures the brokers in the order A B B A, and fills the rows with their figures.
func (s *session) inTurns(ctx context.Context, rows []summary.Row, measure func(kind int) (sample, error)) ([]summary.Row, error) {
	pairs := make([][2]sample, pick(s, 4, 1))
	left := pick(s, repeats, 0)
	for i := range pairs {
		for _, kind := range []int{i % 2, 1 - i%2} {
			for {
				if err := clock.Sleep(ctx, pick(s, time.Second, 0)); err != nil { // for the deletion of the last run's files
					return nil, err
				}
				one, err := measure(kind)
				if err != nil {
					return nil, err
				}
				log.Printf("  %-8s %.4g (disturbed: %v, invalid: %v)", names[kind], one.values, one.disturbed, one.invalid)
				if pairs[i][kind] = one; !one.disturbed && !one.invalid || left == 0 {
					break
				}
				left--
			}
		}
	}
	for i := range rows {
		fill(&rows[i], i, pairs)
	}
	return rows, nil
}

// fill gives a row the valid pairs that have its figure. Without any it takes the invalid ones.
func fill(row *summary.Row, index int, pairs [][2]sample) {
	for _, invalid := range []bool{false, true} {
		for _, pair := range pairs {
			a, b := pair[kafka], pair[millrace]
			a.invalid, b.invalid = a.invalid || a.limited[index], b.invalid || b.limited[index]
			if a.values[index] > 0 && b.values[index] > 0 && (a.invalid || b.invalid) == invalid {
				row.Pairs = append(row.Pairs, [2]float64{a.values[index], b.values[index]})
				row.Disturbed = row.Disturbed || a.disturbed || b.disturbed
				row.Invalid = [2]bool{row.Invalid[kafka] || a.invalid, row.Invalid[millrace] || b.invalid}
			}
		}
		if len(row.Pairs) > 0 {
			return
		}
	}
}

// figure is a row with the way from a result to its value.
type figure struct {
	summary.Row
	of func(*bench.Result) float64
	// limited reports whether the generator was the limit of this figure. It may be nil.
	limited func(*bench.Result) bool
}

// metric returns the figure of one of trial's metrics.
func metric(name, label string) figure {
	m, err := trial.MetricNamed(name)
	if err != nil {
		panic(err)
	}
	return figure{Row: summary.Row{Label: label, Unit: m.Unit, Higher: m.Higher}, of: func(r *bench.Result) float64 {
		v, ok := m.Rough(r)
		if !ok {
			return 0
		}
		return v
	}}
}

// quoted marks a figure as one of the README's.
func (f figure) quoted(id string) figure {
	f.ID = id
	return f
}

// load is a workload for both brokers.
type load struct {
	spec       bench.Spec
	durability string // os or fsync for both; "": the default of each
	secure     bool
	idle       bool // the brokers have nearly no work, so Kafka has nothing to warm up
}

// measure runs the workloads of the two brokers in turns.
func (s *session) measure(ctx context.Context, l load, specs [2]bench.Spec, figures ...figure) ([]summary.Row, error) {
	var rows []summary.Row
	for _, f := range figures {
		rows = append(rows, f.Row)
	}
	return s.inTurns(ctx, rows, func(kind int) (one sample, err error) {
		r, err := s.brokers[kind].run(ctx, s.brokers[kind].durable(specs[kind], l.durability), l.secure)
		if err != nil {
			return one, err
		}
		one.limited = map[int]bool{}
		for i, f := range figures {
			one.values, one.limited[i] = append(one.values, f.of(r)), f.limited != nil && f.limited(r)
		}
		_, cold := r.Compiling()
		// No figure of an idle broker or of a backlog depends on the schedule of the producers.
		one.disturbed, one.invalid = len(r.Disturbed) > 0 || cold && !l.idle, len(r.Invalid) > 0 && !l.idle && r.Spec.Backlog == 0
		// One pause at the end of the window can saturate a run, which then has no latencies.
		one.disturbed = one.disturbed || r.Saturated && !l.idle && r.Spec.Backlog == 0
		return one, nil
	})
}

// warm runs a workload on Kafka until its JIT compiler is quiet. The first warm-up of a process
// needs that for longer, and may take longer.
func (s *session) warm(ctx context.Context, l load) error {
	if (s.small || l.idle) && s.warmedUp {
		return nil
	}
	if l.idle { // a continued run has new brokers, and the rows are about brokers that have had load
		l = load{spec: s.scaled(bench.Spec{Rate: 50_000, BatchRecords: 16, Producers: 4, Partitions: 4})}
		if _, err := s.brokers[millrace].run(ctx, l.spec, false); err != nil {
			return err
		}
	}
	spec := s.brokers[kafka].durable(l.spec, l.durability)
	spec.Warmup, spec.Duration, spec.Backlog = 0, 5*time.Second, min(spec.Backlog, 500e6)
	needed, most := 1, 5
	if !s.warmedUp {
		needed, most = 3, pick(s, 36, 1)
	}
	for quiet := 0; quiet < needed && most > 0; most-- {
		r, err := s.brokers[kafka].run(ctx, spec, l.secure)
		if err != nil {
			return err
		}
		share, _ := r.Compiling()
		log.Printf("  warm-up: Kafka's compiler used %.1f %% of its CPU time", 100*share)
		if quiet++; share >= 0.03 {
			quiet = 0
		}
	}
	s.warmedUp = true
	return nil
}
