//go:build linux && !386 && !arm

package servercmd

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/tools/takeover"
)

const recoverLosses = `Decisions that only the lost disks had are lost: recent topics, settings, users and ACLs. No partition directory is deleted.
A surviving node with a more advanced copy loses its later decisions, too, so compare all of them first.`

// NewRecover returns the command `cluster recover`.
func NewRecover() *cobra.Command {
	c := &cobra.Command{
		Use:   "recover DIR",
		Short: "Bring back a cluster that has lost a majority of its voters' disks",
		Long: `Stop all nodes first. Each node has a copy of the metadata, also a broker without a vote. The most advanced copy has the highest
TERM, and then the highest END; the command takes it from DIR or from --from. DIR is the log directory of a voter, and may be empty.
At its next start that node is the only voter. The other voters get their votes back when they have caught up, also with empty disks.

` + cli.ConsentHelp,
		Example: `  millrace cluster recover /var/lib/millrace --dry-run
  millrace cluster recover /var/lib/millrace --from /tmp/copy-of-broker-4 --yes`,
		Args: cli.Needs("DIR"),
	}
	from := c.Flags().StringArray("from", nil, "a copy of the log `directory` of another node; may be repeated")
	discard := c.Flags().Bool("discard", false, "instead, make this node put its metadata aside and fetch that of the cluster")
	consent := cli.AddConsent(c)
	c.MarkFlagsMutuallyExclusive("from", "discard")
	c.RunE = func(_ *cobra.Command, args []string) error {
		if *discard {
			return discardMetadata(args[0], consent)
		}
		return planTakeOver(args[0], *from, consent)
	}
	return c
}

func planTakeOver(dir string, from []string, consent *cli.Consent) error {
	plan, err := takeover.Read(dir, from)
	if err != nil {
		return err
	}
	rows := [][]string{{"DIRECTORY", "NODE", "TERM", "END"}}
	for _, s := range plan.Sources {
		node := "-"
		if s.Node != takeover.NoNode {
			node = fmt.Sprint(s.Node)
		}
		rows = append(rows, []string{s.Dir, node, fmt.Sprint(s.Term), fmt.Sprint(s.End)})
	}
	if err := cli.PrintTable(os.Stdout, rows); err != nil {
		return err
	}
	if err := plan.Check(); err != nil && consent.DryRun { // A dry run also serves to compare the copies of brokers.
		return cli.PrintLine(err.Error())
	} else if err != nil {
		return err
	}
	err = errors.Join(
		cli.PrintLine(fmt.Sprintf("The node of %s will lead with the metadata in %s, until the voters %s are back.",
			dir, plan.Best.Dir, cli.JoinNumbers(plan.Voters))),
		cli.PrintLine(recoverLosses))
	if err != nil {
		return err
	}
	if given, err := consent.Given("text", "changed"); !given {
		return err
	}
	if err := plan.Write(); err != nil {
		return err
	}
	return cli.PrintLine("Start this node and all surviving nodes. When they are ready, start the nodes with empty disks.")
}

func discardMetadata(dir string, consent *cli.Consent) error {
	plan := "The node of " + dir + " will fetch the metadata of the cluster. Decisions that only it has are lost; its partitions stay."
	if err := cli.PrintLine(plan); err != nil {
		return err
	}
	if given, err := consent.Given("text", "changed"); !given {
		return err
	}
	return takeover.Discard(dir)
}
