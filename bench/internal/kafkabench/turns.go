//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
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

// Numbers of pairs of runs. An interval needs three.
const (
	fewPairs  = 3
	morePairs = 4
	// Two builds differ little, so their runs are shorter and more.
	fewPairsOfBuilds  = 4
	manyPairsOfBuilds = 6
)

// pairCount returns the number of pairs of a step that asks for n.
func (s *session) pairCount(n int) int {
	if s.old != "" {
		n = max(n, fewPairsOfBuilds)
	}
	return cmp.Or(s.pairs, pick(s, n, 1))
}

// rounds measures each of the named contenders once in each round. Every other round is in reverse,
// which gives two contenders the order A B B A. No run is repeated or left out, because that would
// hide delays that a broker causes itself.
func (s *session) rounds(ctx context.Context, n int, names []string, measure func(contender int) (sample, error)) ([][]sample, error) {
	rounds := make([][]sample, s.pairCount(n))
	for i := range rounds {
		rounds[i] = make([]sample, len(names))
		for contender := range names {
			if i%2 == 1 {
				contender = len(names) - 1 - contender
			}
			one, err := measure(contender)
			if err = cmp.Or(err, ctx.Err()); err != nil {
				return nil, err
			}
			log.Printf("  %-12s %.4g", names[contender], one.values)
			rounds[i][contender] = one
		}
	}
	return rounds, nil
}

// inTurns measures the two brokers in rounds, and fills the rows with their figures.
func (s *session) inTurns(ctx context.Context, n int, rows []summary.Row, measure func(kind int) (sample, error)) ([]summary.Row, error) {
	names := s.names()
	rounds, err := s.rounds(ctx, n, names[:], measure)
	if err != nil {
		return nil, err
	}
	for i := range rows {
		fill(&rows[i], i, rounds, [2]int{other, millrace})
	}
	return rows, nil
}

// fill gives a row the pairs that have its figure. A pair is the runs of two contenders in a round.
func fill(row *summary.Row, index int, rounds [][]sample, contenders [2]int) {
	var limited [2]int
	for _, round := range rounds {
		pair := [2]sample{round[contenders[other]], round[contenders[millrace]]}
		if a, b := pair[other].values[index], pair[millrace].values[index]; a > 0 && b > 0 {
			row.Pairs = append(row.Pairs, [2]float64{a, b})
		}
		for kind, one := range pair {
			if one.limited[index] {
				limited[kind]++
			}
		}
	}
	row.Invalid = [2]bool{2*limited[other] > len(rounds), 2*limited[millrace] > len(rounds)}
}

// variant is one way in which a broker runs a workload. The first variant is Millrace's. Its
// further variants share the runs of the other broker, and those of the other broker share the
// first variant's.
type variant struct {
	label    string // begins the labels of its rows; "": the brokers are idle
	idSuffix string // tells its rows from those of the first variant

	durability string // replaces that of the load
	ofOther    bool   // the other broker runs the variant
}

// kind returns the broker that runs the variant.
func (v variant) kind() int {
	if v.ofOther {
		return other
	}
	return millrace
}

// andOS returns the variants of Millrace with its default durability and with os, which is Kafka's
// guarantee. Two builds are compared only with their default.
func (s *session) andOS(label string) []variant {
	if s.old != "" {
		return []variant{{label: label}}
	}
	return []variant{{label: label}, {label: label + ", os", idSuffix: summary.OSSuffix, durability: "os"}}
}

// contenderLoad returns the broker of a contender of measure, and the workload with the durability
// of the contender's variant.
func contenderLoad(variants []variant, contender int, l load) (kind int, _ load) {
	if contender == other {
		return other, l
	}
	v := variants[contender-millrace]
	l.durability = cmp.Or(v.durability, l.durability)
	return v.kind(), l
}

// contenderNames returns the names of the other broker and of the variants for the log.
func (s *session) contenderNames(variants []variant) []string {
	names := []string{s.names()[other]}
	for _, v := range variants {
		names = append(names, s.names()[v.kind()]+v.idSuffix)
	}
	return names
}

// measure runs a workload in turns, and returns its rows and the CPU utilisation. The contenders
// are the other broker and then the variants.
func (s *session) measure(ctx context.Context, variants []variant, pairs int, figures []figure,
	run func(contender int) (*bench.Result, error)) (t summary.Table, err error) {
	names := s.contenderNames(variants)
	loaded := variants[0].label != ""
	results := make([][]*bench.Result, len(names))
	rounds, err := s.rounds(ctx, pairs, names, func(contender int) (one sample, err error) {
		syscall.Sync() // the dirty pages of one broker must not be written in the run of the other
		if loaded {
			s.brokers[other].awaitIdle()
			s.brokers[millrace].awaitIdle()
		}
		r, err := run(contender)
		if err != nil {
			return one, err
		}
		results[contender], one.limited = append(results[contender], r), map[int]bool{}
		for i, f := range figures {
			one.values, one.limited[i] = append(one.values, f.of(r)), f.limited != nil && f.limited(r)
		}
		return one, nil
	})
	if err != nil {
		return t, err
	}
	for i, v := range variants {
		contenders := [2]int{other, millrace}
		contenders[v.kind()] = millrace + i
		compared := [2][]*bench.Result{results[contenders[other]], results[contenders[millrace]]}
		usage, disturbed := usageOf(v.label, compared)
		for index, f := range figures {
			row := f.Row
			fill(&row, index, rounds, contenders)
			if row.ID != "" {
				row.ID += v.idSuffix
			}
			if loaded {
				row.Label = v.label + ", " + row.Label
				row.Disturbed = disturbed
				row.Behind = [2]bool{fellBehind(compared[other]), fellBehind(compared[millrace])}
			}
			if row.Latency && s.old == "" { // two builds compete under the same shortage
				row.Idle = [2]float64{meanIdleCores(compared[other]), meanIdleCores(compared[millrace])}
			}
			t.Rows = append(t.Rows, row)
		}
		if loaded {
			t.Usage = append(t.Usage, usage)
		}
		if i == 0 || v.ofOther {
			t.Notes = append(t.Notes, coldNotes(v.label, compared[other])...)
		}
	}
	return t, nil
}

func meanIdleCores(runs []*bench.Result) (mean float64) {
	for _, r := range runs {
		mean += idleCores(r) / float64(len(runs))
	}
	return mean
}

// coldNotes returns a remark if Kafka's warm-up was too short for half of its runs or more.
func coldNotes(label string, runs []*bench.Result) []string {
	cold, mean := 0, 0.0
	for _, r := range runs {
		share, isCold := r.Compiling()
		mean += share / float64(len(runs))
		if isCold {
			cold++
		}
	}
	if label == "" || 2*cold < len(runs) {
		return nil
	}
	return []string{fmt.Sprintf("In the runs %q, Kafka's JIT compiler still used %.0f %% of its CPU time.", label, 100*mean)}
}

// fellBehind reports whether a broker did not keep up in a third of its runs or more.
func fellBehind(runs []*bench.Result) bool {
	behind := 0
	for _, r := range runs {
		if brokerBehind(r) {
			behind++
		}
	}
	return 3*behind >= len(runs)
}

// usageOf returns the mean CPU utilisation in the runs of each broker. disturbed is set if other
// processes or a neighbour on the hypervisor took CPU time.
func usageOf(label string, results [2][]*bench.Result) (u summary.Usage, disturbed bool) {
	u.Label = label
	stolen := make([][2]float64, len(results[other]))
	for kind, runs := range results {
		others := 0.0
		for i, r := range runs {
			m := &r.Machine
			all := m.Capacity().Seconds() * float64(len(runs))
			if all == 0 { // the start of a broker has no window
				continue
			}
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
