//go:build linux

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/host"
	"github.com/millrace/millrace/bench/internal/summary"
	"github.com/millrace/millrace/bench/trial"
)

// unquotableExit is the exit code of `millrace bench run` after a disturbed or invalid run.
const unquotableExit = 4

// tuningSteps has a step for each command of the how-to about tuning.
func (s *session) tuningSteps() (steps []step) {
	for _, command := range summary.TuningCommands() {
		steps = append(steps, step{summary.TuningTable, command.Name, 0, func(ctx context.Context) (summary.Table, error) {
			effect, err := s.measureEffect(ctx, strings.Fields(command.Flags))
			return summary.Table{Effects: map[string]summary.Effect{command.Name: effect}}, err
		}})
	}
	return steps
}

// A command of the how-to has tuningRuns runs, and up to tuningRepeats more that replace disturbed
// ones.
const (
	tuningRuns    = 3
	tuningRepeats = 2
)

// measureEffect returns the medians of the runs of a command.
func (s *session) measureEffect(ctx context.Context, flags []string) (summary.Effect, error) {
	s.stopAll() // the brokers of earlier steps would disturb the runs
	runs, err := undisturbedRuns(func() (*bench.Result, error) { return s.runCommand(ctx, flags) })
	if err != nil {
		return summary.Effect{}, err
	}
	middle := func(of func(*bench.Result) float64) float64 {
		var values []float64
		for _, r := range runs {
			values = append(values, of(r))
		}
		slices.Sort(values)
		return values[len(values)/2]
	}
	punctual := slices.DeleteFunc(slices.Clone(runs), generatorBehind)
	e := summary.Effect{
		Median: middle(median.of), P99: middle(p99.of),
		Cores:       middle(func(r *bench.Result) float64 { return r.BrokerCPU().Seconds() / r.Load.Elapsed.Seconds() }),
		Compression: middle(func(r *bench.Result) float64 { return max(1, r.Load.Ratio) }),
		Disturbed:   anyDisturbed(runs), Behind: fellBehind(runs), Invalid: 2*len(punctual) < len(runs),
	}
	log.Printf("  %+v", e)
	return e, nil
}

// undisturbedRuns returns tuningRuns runs. While one is disturbed and repeats are left, a new run
// replaces the one that has lost the most CPU time. The figures of a run have no part in that.
func undisturbedRuns(run func() (*bench.Result, error)) (runs []*bench.Result, err error) {
	lost := func(r *bench.Result) float64 { return othersShare(r) + r.Machine.Stolen() }
	for range tuningRuns + tuningRepeats {
		r, err := run()
		if err != nil {
			return nil, err
		}
		runs = append(runs, r)
		slices.SortFunc(runs, func(a, b *bench.Result) int { return cmp.Compare(lost(a), lost(b)) })
		runs = runs[:min(len(runs), tuningRuns)]
		if len(runs) == tuningRuns && !anyDisturbed(runs) {
			break
		}
	}
	return runs, nil
}

// othersShare returns the share of the CPU time that other processes have used in a run.
func othersShare(r *bench.Result) float64 {
	return float64(r.Machine.Others(r.BrokerCPU()+r.Own.CPU())) / float64(r.Machine.Capacity())
}

// anyDisturbed applies the limits of BENCHMARKS.md to each run. Result.Disturbed does not serve
// here, because it also counts the stolen time that the broker's own flushes cause in every run.
func anyDisturbed(runs []*bench.Result) bool {
	var stolen [][2]float64
	for _, r := range runs {
		stolen = append(stolen, [2]float64{millrace: r.Machine.Stolen()})
	}
	return trial.NeighbourStole(stolen) || slices.ContainsFunc(runs, func(r *bench.Result) bool { return othersShare(r) > host.MaxOthers })
}

// runCommand runs `millrace bench run` against a new broker, as a reader of the how-to would.
func (s *session) runCommand(ctx context.Context, flags []string) (*bench.Result, error) {
	c := &cluster{name: s.names()[millrace], binary: s.binary, parent: os.TempDir()}
	defer c.stop()
	if err := c.start(ctx, 1); err != nil {
		return nil, err
	}
	syscall.Sync() // the deletion of the last run's files must not fall into this one
	args := slices.Concat([]string{"bench", "run", "-b", c.addresses[0], "-o", "json", "--live", "off"}, flags,
		pick(s, nil, []string{"--rate", "400/s", "--warmup", "200ms", "--duration", "500ms"}))
	text, err := exec.CommandContext(ctx, s.binary, args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() != unquotableExit {
		return nil, fmt.Errorf("millrace %q: %w: %s", args, err, exit.Stderr)
	}
	r := new(bench.Result)
	if failed := json.Unmarshal(text, r); failed != nil || r.Load.Records == 0 {
		return nil, errors.Join(fmt.Errorf("millrace %q has measured no record", args), err, failed)
	}
	return r, nil
}
