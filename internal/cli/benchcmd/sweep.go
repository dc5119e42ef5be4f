package benchcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/report"
	"github.com/millrace/millrace/bench/trial"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/benchrun"
)

func newSweep() *cobra.Command {
	c := &cobra.Command{
		Use:   "sweep --slo FIGURE=LIMIT [-b HOST:PORT] [workload flags]",
		Short: "Find the highest rate that meets an objective",
		Long: `Double the rate until an objective fails, and then narrow the gap by bisection. The result of a rate needs the same outcome in
two of at most three runs. The search begins at --rate.

The exit code is 0 if a rate was found. It is 3 if no rate meets the objectives or records were lost. It is 4 if the generator
or a disturbed machine ended the search.`,
		Example: `  millrace bench sweep --slo e2e.p99.9=10ms
  millrace bench sweep -b kafka-1:9092 --slo e2e.p99.9=10ms --slo cores=1 --rate 10k/s --duration 20s --html knee.html`,
		Args:              cli.Needs(),
		ValidArgsFunction: cli.CompleteNothing,
	}
	sweep := trial.Sweep{}
	var highest rate
	w := addWorkloadFlags(c)
	end := cli.BeginFlagGroup(c, "Search")
	slos := c.Flags().StringArray("slo", nil, "objective, FIGURE=LIMIT: e2e.p99.9=10ms, cores=0.5; repeatable")
	c.Flags().Float64Var(&sweep.Precision, "precision", 0.05, "largest relative gap between the highest good rate and the lowest bad rate")
	c.Flags().Var(&highest, "highest", "highest rate to try (default 10M/s)")
	cli.AddDuration(c, &sweep.Settle, "settle", time.Second, "pause before each run")
	end()
	target := addTargetFlags(c)
	end = cli.BeginFlagGroup(c, groupResult)
	output := cli.AddOutput(c, "text", "json")
	html := c.Flags().String("html", "", "write a self-contained HTML report to this file")
	live := benchrun.AddLive(c)
	end()
	cli.CompleteFlag(c, "slo", metricNames)
	for _, name := range strings.Fields("precision highest settle") {
		cli.CompleteFlag(c, name, cli.CompleteNothing)
	}
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		if sweep.Spec, err = w.workload(c); err != nil {
			return err
		}
		if err := noTopic(c); err != nil {
			return err
		}
		if err := benchrun.CheckLive(c, *live); err != nil {
			return err
		}
		if err := benchrun.CheckFiles(c, map[string]string{"html": *html}); err != nil {
			return err
		}
		for _, text := range *slos {
			slo, err := trial.ParseSLO(text)
			if err != nil {
				return cli.Usage(c, fmt.Errorf("--slo %w", err))
			}
			sweep.SLOs = append(sweep.SLOs, slo)
		}
		if len(sweep.SLOs) == 0 {
			return cli.Usage(c, fmt.Errorf("--slo is missing: set an objective such as e2e.p99.9=10ms"))
		}
		sweep.Highest = float64(highest)
		runner := benchrun.Runner{Live: *live, Command: asTyped(c, args), Secured: &target.client.Secured}
		sweep.Run, sweep.Progress = runner.Run, runner.Step
		var found *trial.Swept
		err = target.with(c, func(ctx context.Context, t bench.Target) (err error) {
			sweep.Target = t
			found, err = sweep.Do(ctx)
			return err
		})
		if err != nil {
			return trialFailure(c, err)
		}
		found.Command = runner.Command
		if *output == "json" {
			err = cli.PrintJSON(os.Stdout, found)
		} else {
			err = printSwept(os.Stdout, found)
		}
		if err == nil && *html != "" {
			err = benchrun.WriteReport(*html, report.Document{Sweeps: []*trial.Swept{found}})
		}
		if err != nil {
			return err
		}
		return sweptOutcome(found)
	}
	return c
}

// printSwept prints the headline, and then the rates in ascending order.
func printSwept(w io.Writer, s *trial.Swept) error {
	if _, err := fmt.Fprintf(w, "%s\n\n", s.Words); err != nil {
		return err
	}
	rows := [][]string{{"RATE", "ACHIEVED", "MB/S", "P50", "P99", "P99.9", "MAX", "CORES", "HELD", "WHY"}}
	points := slices.Clone(s.Points)
	slices.SortStableFunc(points, func(a, b trial.Point) int { return cmp.Compare(a.Rate, b.Rate) })
	for _, p := range points {
		r := p.Result
		row := []string{cli.Thousands(int64(p.Rate + 0.5)), cli.Thousands(int64(r.Load.Achieved + 0.5)), fmt.Sprintf("%.1f", r.Load.MegabytesASecond), "-", "-", "-", "-", "-", "no", p.Why}
		d := r.Latency[bench.LatencyEndToEnd]
		if d == nil || d.Count == 0 {
			d = r.Latency[bench.LatencyProduce]
		}
		if d != nil {
			for i, ms := range []float64{d.P50, d.P99, d.P999, d.Max} {
				row[3+i] = benchrun.Milliseconds(ms)
			}
		}
		if len(r.Brokers) > 0 {
			var cores float64
			for _, b := range r.Brokers {
				cores += b.Cores()
			}
			row[7] = fmt.Sprintf("%.2f", cores)
		}
		if p.Held {
			row[8] = "yes"
		} else if p.Vain {
			row[8] = "unclear"
		}
		rows = append(rows, row)
	}
	return cli.PrintTable(w, rows)
}

// sweptOutcome returns the failure for a sweep, or nil.
func sweptOutcome(s *trial.Swept) error {
	switch {
	case s.Bounded == "generator" || s.Bounded == "disturbance":
		return cli.NewFailure(cli.ExitUnsound, "unsound", s.Words, "use fewer or larger requests, more processors for the generator, or a machine without other load")
	case s.Highest == 0:
		return cli.NewFailure(cli.ExitUnhealthy, "not_met", s.Words, "begin with a lower --rate, or relax the --slo")
	}
	return nil
}
