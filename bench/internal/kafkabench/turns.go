//go:build linux

package main

import (
	"cmp"
	"context"
	"log"
	"syscall"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/host"
	"github.com/millrace/millrace/bench/internal/summary"
	"github.com/millrace/millrace/bench/trial"
)

// sample is one run of one broker.
type sample struct {
	values  []float64    // figures by row; 0: the run does not have the figure
	limited map[int]bool // the rows for which the generator was the limit
}

// Numbers of pairs of runs. An interval needs four.
const (
	manyPairs = 6
	fewPairs  = 4
)

// inTurns measures the brokers in the order A B B A, and fills the rows with their figures. No run
// is repeated or left out, because that would hide delays that a broker causes itself.
func (s *session) inTurns(ctx context.Context, n int, rows []summary.Row, measure func(kind int) (sample, error)) ([]summary.Row, error) {
	pairs := make([][2]sample, cmp.Or(s.pairs, pick(s, n, 1)))
	for i := range pairs {
		for _, kind := range []int{i % 2, 1 - i%2} {
			one, err := measure(kind)
			if err = cmp.Or(err, ctx.Err()); err != nil {
				return nil, err
			}
			log.Printf("  %-8s %.4g", s.names()[kind], one.values)
			pairs[i][kind] = one
		}
	}
	for i := range rows {
		fill(&rows[i], i, pairs)
	}
	return rows, nil
}

// fill gives a row the pairs that have its figure.
func fill(row *summary.Row, index int, pairs [][2]sample) {
	var limited [2]int
	for _, pair := range pairs {
		if a, b := pair[other].values[index], pair[millrace].values[index]; a > 0 && b > 0 {
			row.Pairs = append(row.Pairs, [2]float64{a, b})
		}
		for kind, one := range pair {
			if one.limited[index] {
				limited[kind]++
			}
		}
	}
	row.Invalid = [2]bool{2*limited[other] > len(pairs), 2*limited[millrace] > len(pairs)}
}

// measure runs a workload in turns, and returns its rows and the usage of the processors.
func (s *session) measure(ctx context.Context, label string, pairs int, figures []figure, run func(kind int) (*bench.Result, error)) (summary.Table, error) {
	var rows []summary.Row
	for _, f := range figures {
		if label != "" {
			f.Label = label + ", " + f.Label
		}
		rows = append(rows, f.Row)
	}
	var results [2][]*bench.Result
	rows, err := s.inTurns(ctx, pairs, rows, func(kind int) (one sample, err error) {
		syscall.Sync() // the dirty pages of one broker must not be written in the run of the other
		if label != "" {
			s.brokers[other].awaitIdle()
		}
		r, err := run(kind)
		if err != nil {
			return one, err
		}
		results[kind], one.limited = append(results[kind], r), map[int]bool{}
		for i, f := range figures {
			one.values, one.limited[i] = append(one.values, f.of(r)), f.limited != nil && f.limited(r)
		}
		return one, nil
	})
	if err != nil || label == "" {
		return summary.Table{Rows: rows}, err
	}
	usage, disturbed := usageOf(label, results)
	for i := range rows {
		rows[i].Disturbed = disturbed
		rows[i].Behind = [2]bool{fellBehind(results[other]), fellBehind(results[millrace])}
	}
	return summary.Table{Rows: rows, Usage: []summary.Usage{usage}}, nil
}

// fellBehind reports whether a broker did not keep up in a third of its runs or more. A single such
// run only widens the interval.
func fellBehind(runs []*bench.Result) bool {
	behind := 0
	for _, r := range runs {
		if brokerBehind(r) {
			behind++
		}
	}
	return 3*behind >= len(runs)
}

// usageOf returns the mean usage of the processors in the runs of each broker. disturbed is set if
// other processes or a neighbour on the hypervisor took part of them.
func usageOf(label string, results [2][]*bench.Result) (u summary.Usage, disturbed bool) {
	u.Label = label
	stolen := make([][2]float64, len(results[other]))
	for kind, runs := range results {
		others := 0.0
		for i, r := range runs {
			m := &r.Machine
			all := m.Capacity().Seconds() * float64(len(runs))
			u.Broker[kind] += brokerCPU(r).Seconds() / all
			u.Machine[kind] += machineCPU(r).Seconds() / all
			u.Stolen[kind] += m.Steal.Seconds() / all
			others += m.Others(r.BrokerCPU()+r.Own.CPU()).Seconds() / all
			stolen[i][kind] = m.Stolen()
		}
		disturbed = disturbed || others > host.MaxOthers
	}
	u.Follows = trial.StealFollows(stolen)
	return u, disturbed || trial.NeighbourStole(stolen)
}
