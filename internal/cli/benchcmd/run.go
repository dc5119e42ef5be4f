package benchcmd

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/trial"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/benchcmd/workloadflags"
	"github.com/millrace/millrace/internal/cli/benchrun"
)

func newRun() *cobra.Command {
	c := &cobra.Command{
		Use:   "run [-b HOST:PORT] [--rate RATE] [--duration LENGTH] [--workload FILE [--driver FILE]]",
		Short: "Run one workload against one broker",
		Long: `Run one workload against the broker of -b, or against a temporary broker, and print the result. The run creates its topics and
deletes them at the end. After Ctrl-C it prints what it has measured so far, marked as interrupted.

--workload and --driver take the files of the OpenMessaging Benchmark unchanged. Settings of producers and consumers in a driver
or in --command-config take effect, and a note names those that do not. With --shard several machines run one workload together,
and bench merge adds their results.`,
		Example: `  millrace bench run --rate 10k/s
  millrace bench run -b kafka-1:9092 --rate 50k/s --batch-records 16 --duration 1m --html report.html
  millrace bench run -b kafka-1:9092 --workload workloads/1-topic-16-partitions-1kb.yaml --driver kafka-latency.yaml
  millrace bench run --payload-file orders.jsonl -z zstd --batch-records 50 --rate 5MB/s --slo e2e.p99=10ms`,
		Args:              cli.Needs(),
		ValidArgsFunction: cli.CompleteNothing,
	}
	w := workloadflags.Add(c, workloadflags.UsualSpec())
	target := addTargetFlags(c)
	shards := addShardFlags(c)
	end := cli.BeginFlagGroup(c, workloadflags.GroupResult)
	out := addResultFlags(c)
	hlog := c.Flags().String("hlog", "", "write the latencies of each second to this HdrHistogram log")
	name := c.Flags().String("name", "", "name of the result in tables and files")
	keep := c.Flags().Bool("keep", false, "keep the topic of the run")
	slos := addSLOs(c, "objective, FIGURE=LIMIT: e2e.p99=10ms; the exit code is 3 if it is not met; repeatable")
	var warm bool
	addWarm(c, &warm)
	live := benchrun.AddLive(c)
	end()
	cli.CompleteNoFiles(c, "name")
	c.RunE = func(c *cobra.Command, args []string) error {
		var startAt time.Time
		var err error
		if w.Shard, startAt, err = shards.read(time.Now()); err != nil {
			return cli.Usage(c, err)
		}
		w.CanSearch = startAt.IsZero()
		spec, err := w.Workload(c, &target.client.Security)
		if err != nil {
			return err
		}
		spec.Name = cmp.Or(*name, spec.Name)
		objectives, err := parseSLOs(c, *slos)
		if err != nil {
			return err
		}
		if err := target.client.ReadBrokers(); err != nil {
			return err
		}
		switch {
		case w.Shard.Count > 1 && len(target.client.Brokers) == 0 && !w.DryRun:
			return cli.Usage(c, errors.New("--shard needs the brokers of all shards: add -b HOST:PORT"))
		case w.Shard.Count > 1 && len(objectives) > 0:
			return cli.Usage(c, errors.New("--slo applies to all shards together: give it to bench merge"))
		case warm && (!startAt.IsZero() || spec.Topic != ""):
			return cli.Usage(c, errors.New("--warm cannot be used with --start-at or --topic: use a longer --warmup"))
		}
		if err := benchrun.CheckLive(c, *live); err != nil {
			return err
		}
		if err := out.check(c); err != nil {
			return err
		}
		if err := benchrun.CheckFiles(c, map[string]string{"hlog": *hlog}); err != nil {
			return err
		}
		if run, err := w.Begin(spec, *out.output); !run {
			return err
		}
		runner := benchrun.Runner{
			Live: *live, Command: asTyped(c, args), Keep: *keep, Secured: &target.client.Secured, Notes: w.Notes, Shard: w.Shard, StartAt: startAt,
		}
		run := w.WithRoom(runOf(&runner, warm))
		if w.Rate.Highest {
			run = trial.Sustaining(run, runner.Step)
		}
		if !startAt.IsZero() && *live != "off" { // shows a wrong time zone
			cli.Tell("note: the run starts at %s, in %v", startAt.UTC().Format(time.RFC3339), time.Until(startAt).Round(time.Second))
		}
		target.three = spec.ReplicationFactor > 1
		var result, partial *bench.Result
		runner.Interrupted = func(r *bench.Result) {
			if r.Spec.Name == spec.Name { // the runs of --warm and of the search for a rate have other names
				partial = r
			}
		}
		err = target.with(c, func(ctx context.Context, t bench.Target) (err error) {
			result, err = run(ctx, t, spec)
			return err
		})
		switch {
		case err == nil || c.Context().Err() == nil:
		case partial == nil:
			cli.Tell("interrupted before the measurement began, so there is no result")
		default:
			return cmp.Or(out.store([]*bench.Result{partial}), err)
		}
		if err == nil && *hlog != "" {
			err = benchrun.WriteFile(*hlog, func(w io.Writer) error { return bench.WriteHlog(w, result) })
		}
		if err != nil {
			return trialFailure(err)
		}
		return out.writeJudged(result, objectives)
	}
	return c
}

// runOf returns the function that runs a workload, with a warm-up of each target if warm is set.
func runOf(runner *benchrun.Runner, warm bool) trial.Run {
	if warm {
		return trial.Warming(runner.Run, runner.Step)
	}
	return runner.Run
}
