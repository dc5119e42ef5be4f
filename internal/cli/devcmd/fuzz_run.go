//go:build linux && !386 && !arm

package devcmd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/fuzz/checkout"
	"github.com/millrace/millrace/internal/cli"
)

func newFuzzRun() *cobra.Command {
	c := &cobra.Command{
		Use:   "run [TARGET...]",
		Short: "Search for inputs that fail, in a checkout (go test -fuzz)",
		Long: `The last line for each target has the number of inputs and the coverage, in the bits that Go's fuzzer counts. The exit code is 3
if an input fails, or if a target has tried fewer than 10 new inputs a second or fewer than 100 in all.`,
		Example: "  millrace fuzz run Directory --time 10m\n  millrace fuzz run",
		Args:    cobra.ArbitraryArgs,
	}
	var length time.Duration
	cli.AddDuration(c, &length, "time", time.Minute, "duration for each target")
	cli.CompleteNoFiles(c, "time")
	corpus := c.Flags().String("corpus", "", "directory that keeps the interesting inputs (default: in the cache of go)")
	c.ValidArgsFunction = func(c *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		return targetNames(), cobra.ShellCompDirectiveNoFileComp
	}
	c.RunE = func(c *cobra.Command, names []string) error {
		set, err := loadTargets()
		if err != nil {
			return err
		}
		if set.root == "" {
			return cli.Usage(c, errors.New("go test -fuzz needs a checkout of Millrace; list, repro and corpus-add work anywhere"))
		}
		if length <= 0 {
			return cli.Usage(c, fmt.Errorf("--time %v: must be more than 0", length))
		}
		var targets []target
		for _, name := range names {
			t, err := set.find(c, name)
			if err != nil {
				return err
			}
			targets = append(targets, t)
		}
		if len(names) == 0 {
			targets = set.targets
		}
		if *corpus == "" {
			*corpus, err = checkout.Corpus(c.Context())
		} else {
			*corpus, err = filepath.Abs(*corpus)
		}
		if err != nil {
			return err
		}
		builder := set.builder(true)
		defer builder.Close()
		var failure error // the first one; the other targets still run
		for _, t := range targets {
			fmt.Fprintln(os.Stderr, "==", t.Name)
			r, err := builder.Search(c.Context(), t.Target, length, *corpus, os.Stdout)
			if err != nil {
				return cmp.Or(failure, err)
			}
			verdict := "no failure"
			switch {
			case r.Failed && r.File != "":
				verdict = "FAILED"
				err = cli.NewFailure(cli.ExitUnhealthy, "target_failed", t.Name+" has failed",
					"shrink the input with `millrace fuzz repro --shrink "+set.path(r.File)+"`")
			case r.Failed:
				verdict = "FAILED"
				err = cli.NewFailure(cli.ExitUnhealthy, "target_failed", t.Name+" fails before it searches",
					"the output names the seed; files are in "+set.path(t.Seeds()))
			case r.HardlyRan(length):
				verdict = "TOO FEW INPUTS"
				err = cli.NewFailure(cli.ExitUnhealthy,
					"target_hardly_ran", fmt.Sprintf("%s has tried only %s in %v", t.Name, cli.Counted(r.Tried, "new input"), length),
					"the corpus runs first; set a longer --time, or use an idle machine")
			}
			failure = cmp.Or(failure, err)
			fmt.Printf("%s: %s; %s after %d of the corpus; coverage %d bits, %d of them new\n",
				t.Name, verdict, cli.Counted(r.Tried, "new input"), r.Known, r.Coverage, r.Coverage-r.KnownCoverage)
		}
		return failure
	}
	return c
}
