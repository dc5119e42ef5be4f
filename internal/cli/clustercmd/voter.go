package clustercmd

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/moves"
)

func newVoter() *cobra.Command {
	c := cli.Family(&cobra.Command{
		Use:   "voter",
		Short: "List, add and remove voters of the metadata quorum",
		Example: `  millrace cluster voter list
  millrace cluster voter add 4
  millrace cluster voter remove 2`,
	})
	c.AddCommand(newVoterList(),
		newVoterChange("add", "Give a vote to a running node",
			`The node must run as an observer, and have the controller role. It gets the vote when it has caught up with the metadata log. Three
or five voters are best: an even number survives no more failures than the odd number below it.`, moves.GiveVote),
		newVoterChange("remove", "Take the vote from a node, which stays in the cluster",
			`The node may be dead. The command refuses if no majority of the other voters runs. To take the node out of the cluster, use millrace
cluster decommission.`, moves.TakeVote))
	return c
}

func newVoterList() *cobra.Command {
	c := &cobra.Command{
		Use:     "list",
		Short:   "List the voters and observers",
		Long:    "LAG is the number of records of the metadata log that the node lacks. BROKER is no for a node with only the controller role.",
		Example: "  millrace cluster voter list\n  millrace cluster voter list -o json | jq '.voters[].id'",
		Args:    cli.Needs(),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "table", "json")
	c.RunE = flags.WithCluster(func(c *cobra.Command, _ []string, cl *client.Cluster) error {
		s, err := ops.SurveyVotes(c.Context(), cl)
		if err != nil {
			return err
		}
		if *output == "json" {
			return printQuorum(s, "millrace.cluster.voter.list/v1")
		}
		rows := [][]string{{"NODE", "ROLE", "STATE", "LAG", "ADDRESS", "BROKER"}}
		for _, m := range slices.Concat(s.Quorum.Voters, s.Quorum.Observers) {
			role := "observer"
			state := "down"
			address := "-"
			if m.ID == s.Quorum.Leader {
				role = "leader"
			} else if s.Votes(m.ID) {
				role = "voter"
			}
			if s.TakesPart(m) {
				state = "up"
			}
			if len(m.Endpoints) > 0 {
				address = m.Endpoints[0]
			}
			broker := "yes"
			if s.Node(m.ID) == nil {
				broker = "no"
			}
			rows = append(rows, []string{fmt.Sprint(m.ID), role, state, fmt.Sprint(m.Lag), address, broker})
		}
		return cli.PrintTable(os.Stdout, rows)
	})
	return c
}

func printQuorum(s *ops.Snapshot, schema string) error {
	return cli.PrintJSON(os.Stdout, struct {
		Schema string `json:"schema"`
		*client.QuorumState
	}{schema, s.Quorum})
}

func newVoterChange(verb, short, long string, change func(context.Context, *client.Cluster, *ops.Snapshot, int32) error) *cobra.Command {
	c := &cobra.Command{
		Use:               verb + " ID",
		Short:             short,
		Long:              long,
		Example:           "  millrace cluster voter " + verb + " 4\n  millrace cluster voter " + verb + " 4 -o json | jq '.voters[].id'",
		Args:              cli.Needs("ID"),
		ValidArgsFunction: connect.Complete(connect.EveryNode),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	c.RunE = withNode(flags, func(ctx context.Context, cl *client.Cluster, id int32) error {
		s, err := ops.SurveyVotes(ctx, cl)
		if err != nil {
			return err
		}
		if err := s.CheckExists(id); err != nil {
			return err
		}
		if err := change(ctx, cl, s, id); err != nil {
			return err
		}
		if s, err = s.WithNewQuorum(ctx, cl); err != nil {
			return err
		}
		if len(s.Quorum.Voters) < 3 {
			cli.Tell("note: with %s the metadata quorum survives no failure", cli.Counted(len(s.Quorum.Voters), "voter"))
		}
		if *output == "json" {
			return printQuorum(s, "millrace.cluster.voter."+verb+"/v1")
		}
		has := "has no vote"
		if s.Votes(id) {
			has = "votes"
		}
		return cli.PrintLine(fmt.Sprintf("node %d %s; the voters are %s", id, has, cli.JoinNumbers(s.Quorum.VoterIDs())))
	})
	return c
}
