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
	output := cli.AddOutput(c, "text", "json")
	c.RunE = func(_ *cobra.Command, args []string) error {
		r := &recovery{Schema: "millrace.cluster.recover/v1", Directory: args[0], Copies: []metadataCopy{}, text: *output == "text", consent: consent}
		var err error
		if *discard {
			err = r.discard(*output)
		} else {
			err = r.takeOver(*output, *from)
		}
		if r.text || (err != nil && len(r.Copies) == 0) {
			return err
		}
		return errors.Join(err, cli.PrintJSON(os.Stdout, r))
	}
	return c
}

// recovery is one run of the command, and its result in JSON.
type recovery struct {
	Schema    string         `json:"schema"`
	Applied   bool           `json:"applied"`
	Directory string         `json:"directory"`
	Copies    []metadataCopy `json:"copies"`
	Best      string         `json:"best,omitempty"` // directory of the most advanced copy
	Voters    []int32        `json:"voters,omitempty"`
	Refusal   string         `json:"refusal,omitempty"` // why the plan of a dry run cannot be applied

	text    bool
	consent *cli.Consent
}

type metadataCopy struct {
	Directory string `json:"directory"`
	Node      int32  `json:"node"` // -1: unknown
	Term      uint64 `json:"term"`
	End       int64  `json:"end"`
}

// say prints a line, unless the result is JSON.
func (r *recovery) say(line string) error {
	if !r.text {
		return nil
	}
	return cli.PrintLine(line)
}

func (r *recovery) takeOver(output string, from []string) error {
	plan, err := takeover.Read(r.Directory, from)
	if err != nil {
		return err
	}
	r.Best, r.Voters = plan.Best.Dir, plan.Voters
	rows := [][]string{{"DIRECTORY", "NODE", "TERM", "END"}}
	for _, s := range plan.Sources {
		node := "-"
		if s.Node != takeover.NoNode {
			node = fmt.Sprint(s.Node)
		}
		rows = append(rows, []string{s.Dir, node, fmt.Sprint(s.Term), fmt.Sprint(s.End)})
		r.Copies = append(r.Copies, metadataCopy{s.Dir, s.Node, s.Term, s.End})
	}
	if r.text {
		if err := cli.PrintTable(os.Stdout, rows); err != nil {
			return err
		}
	}
	if err := plan.Check(); err != nil && r.consent.DryRun { // A dry run also serves to compare the copies of brokers.
		r.Refusal = err.Error()
		return r.say(r.Refusal)
	} else if err != nil {
		return err
	}
	err = errors.Join(
		r.say(fmt.Sprintf("The node of %s will lead with the metadata in %s, until the voters %s are back.",
			r.Directory, plan.Best.Dir, cli.JoinNumbers(plan.Voters))),
		r.say(recoverLosses))
	if err != nil {
		return err
	}
	if given, err := r.consent.Given(output, "changed"); !given {
		return err
	}
	if err := plan.Write(); err != nil {
		return err
	}
	r.Applied = true
	return r.say("Start this node and all surviving nodes. When they are ready, start the nodes with empty disks.")
}

func (r *recovery) discard(output string) error {
	plan := "The node of " + r.Directory + " will fetch the metadata of the cluster. Decisions that only it has are lost; its partitions stay."
	if err := r.say(plan); err != nil {
		return err
	}
	if given, err := r.consent.Given(output, "changed"); !given {
		return err
	}
	err := takeover.Discard(r.Directory)
	r.Applied = err == nil
	return err
}
