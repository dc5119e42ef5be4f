//go:build linux && !386 && !arm

package logcmd

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/storage/inspect"
	"github.com/millrace/millrace/internal/vfs"
)

type synthDocument struct {
	Schema     string   `json:"schema"`
	Seed       uint64   `json:"seed"`
	Directory  string   `json:"directory"`
	Partitions []string `json:"partitions"`
}

func newSynth() *cobra.Command {
	classes, _ := inspect.Faults()
	names := make([]string, len(classes))
	for i, class := range classes {
		names[i] = string(class)
	}
	c := &cobra.Command{
		Use:   "synth DIR [--seed N] [--faults FAULT,...]",
		Short: "Write valid and damaged logs for tests",
		Long: `DIR becomes a log directory as after a clean shutdown. It has the partitions plain, transactional and compacted, and one
partition for each fault, with the name of the fault. The logs have several segments and leader epochs, and batches of all
codecs, with and without sequence numbers. The same seed gives the same logs.

Faults, or all of them with --faults all:
` + classHelp(),
		Example: `  millrace log synth ./logs
  millrace log synth ./logs --seed 7 --faults torn-tail,bitflip && millrace log verify ./logs`,
		Args: cli.Needs("DIR"),
	}
	seed := c.Flags().Uint64("seed", 1, "seed of the random content")
	faults := c.Flags().StringSlice("faults", nil, "faults to write, each in its own partition")
	cli.CompleteNoFiles(c, "seed")
	cli.CompleteFlag(c, "faults", cli.CompleteOneOf(append([]string{"all"}, names...)...))
	output := cli.AddOutput(c, "text", "json")
	c.RunE = func(c *cobra.Command, args []string) error {
		wanted := *faults
		if slices.Equal(wanted, []string{"all"}) {
			wanted = names
		}
		var chosen []inspect.Class
		for _, name := range cli.DistinctNames(wanted) {
			if !slices.Contains(names, name) {
				f := cli.Usage(c, fmt.Errorf("--faults %s: unknown fault", name))
				f.Hint = cli.DidYouMean(name, names, f.Hint)
				return f
			}
			chosen = append(chosen, inspect.Class(name))
		}
		if err := inspect.Synth(vfs.OS, args[0], *seed, chosen); err != nil {
			return err
		}
		list, _, err := partitionDirs(args)
		if err != nil {
			return err
		}
		document := synthDocument{Schema: "millrace.log.synth/v1", Seed: *seed, Directory: args[0]}
		for i := range list {
			document.Partitions = append(document.Partitions, list[i].Name)
		}
		if *output == "json" {
			return cli.PrintJSON(os.Stdout, document)
		}
		_, err = fmt.Printf("%s: %s\n", args[0], strings.Join(document.Partitions, " "))
		return err
	}
	return c
}
