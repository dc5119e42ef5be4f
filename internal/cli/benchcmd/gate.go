//go:build linux && !386 && !arm

package benchcmd

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/bench/report"
	"github.com/millrace/millrace/bench/trial"
	"github.com/millrace/millrace/internal/cli"
)

func newGate() *cobra.Command {
	c := &cobra.Command{
		Use:   "gate GOALS RESULTS",
		Short: "Check results against goals",
		Long: `GOALS is a YAML file with a list of {cell, metric, limit, reason}. With "against" the limit is a ratio to another target.
RESULTS is a directory of bench suite --dir, or results of bench run --json, whose --name is the cell. The exit code is 3 if a goal
is not met, and 4 if the results are not sufficient.

Use --allow-disturbed on machines with other load. It skips time goals without a valid run. Goals for system calls, memory and
CPU still apply, and so do failed requests and the verification.`,
		Example: `  millrace bench suite smoke --dir results && millrace bench gate goals.yaml results
  millrace bench gate goals.yaml results -o json | jq '.judged[] | select(.outcome == "failed")'`,
		Args: cli.Needs("GOALS", "RESULTS"),
	}
	allow := c.Flags().Bool("allow-disturbed", false, "skip time goals without an undisturbed run")
	output := cli.AddOutput(c, "text", "json", "markdown", "junit")
	c.RunE = func(c *cobra.Command, args []string) error {
		goals, err := trial.ReadGoals(args[0])
		if err != nil {
			return cli.NewFailure(cli.ExitUsage, "goals", err.Error(), "")
		}
		suite, err := trial.ReadSuite(args[1])
		if err != nil {
			return cli.NewFailure(cli.ExitFailed, "no_result", err.Error(), "use a directory of `millrace bench suite --dir DIR`")
		}
		gated := trial.Gate(goals, suite, *allow)
		switch *output {
		case "json":
			err = cli.PrintJSON(os.Stdout, gated)
		case "markdown":
			err = report.JudgedMarkdown(os.Stdout, gated.Judged)
		case "junit":
			err = report.JUnit(os.Stdout, gated.Judged)
		default:
			err = printJudged(os.Stdout, gated.Judged, nil)
		}
		if err != nil {
			return err
		}
		return outcome(gated.Judged)
	}
	return c
}
