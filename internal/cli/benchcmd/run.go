package benchcmd

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/benchrun"
)

func newRun() *cobra.Command {
	c := &cobra.Command{
		Use:   "run [-b HOST:PORT] [--rate RATE] [--duration LENGTH]",
		Short: "Run one workload against one broker",
		Long: `Run one workload against the broker of -b, or against a temporary broker, and print the result. The run creates its topics and
deletes them at the end.`,
		Example: `  millrace bench run --rate 10k/s
  millrace bench run -b kafka-1:9092 --rate 50k/s --batch-records 16 --duration 1m --html report.html
  millrace bench run -P 4 --batch-records 64 --consume after --server-cpus 0 --client-cpus 1 -o json`,
		Args:              cli.Needs(),
		ValidArgsFunction: cli.CompleteNothing,
	}
	w := addWorkloadFlags(c)
	target := addTargetFlags(c)
	end := cli.BeginFlagGroup(c, groupResult)
	out := addResultFlags(c)
	hlog := c.Flags().String("hlog", "", "write the latencies of each second to this HdrHistogram log")
	name := c.Flags().String("name", "", "name of the result in tables and files")
	keep := c.Flags().Bool("keep", false, "keep the topic of the run")
	live := benchrun.AddLive(c)
	end()
	cli.CompleteFlag(c, "name", cli.CompleteNothing)
	c.RunE = func(c *cobra.Command, args []string) error {
		spec, err := w.workload(c)
		if err != nil {
			return err
		}
		spec.Name = *name
		if err := benchrun.CheckLive(c, *live); err != nil {
			return err
		}
		if err := out.check(c); err != nil {
			return err
		}
		if err := benchrun.CheckFiles(c, map[string]string{"hlog": *hlog}); err != nil {
			return err
		}
		runner := benchrun.Runner{Live: *live, Command: asTyped(c, args), Keep: *keep, Secured: &target.client.Secured}
		var result *bench.Result
		err = target.with(c, func(ctx context.Context, t bench.Target) (err error) {
			result, err = runner.Run(ctx, t, spec)
			return err
		})
		if err == nil && *hlog != "" {
			err = benchrun.WriteFile(*hlog, func(w io.Writer) error { return bench.WriteHlog(w, result) })
		}
		if err != nil {
			return err
		}
		return out.write(result)
	}
	return c
}
