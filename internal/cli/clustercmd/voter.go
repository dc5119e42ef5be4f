package clustercmd

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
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
or five voters are best: an even number survives no more failures than the odd number below it.`, giveVote),
		newVoterChange("remove", "Take the vote from a node, which stays in the cluster",
			`The node may be dead. The command refuses if no majority of the other voters runs. To take the node out of the cluster, use millrace
cluster decommission.`, takeVote))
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
		v, err := surveyVotes(c.Context(), cl)
		if err != nil {
			return err
		}
		if *output == "json" {
			return v.printJSON("millrace.cluster.voter.list/v1")
		}
		rows := [][]string{{"NODE", "ROLE", "STATE", "LAG", "ADDRESS", "BROKER"}}
		for _, m := range slices.Concat(v.Voters, v.Observers) {
			role, state, address := "observer", "down", "-"
			if m.ID == v.Leader {
				role = "leader"
			} else if v.votes(m.ID) {
				role = "voter"
			}
			if v.runs(m) {
				state = "up"
			}
			if len(m.Endpoints) > 0 {
				address = m.Endpoints[0]
			}
			broker := "yes"
			if v.survey.Node(m.ID) == nil {
				broker = "no"
			}
			rows = append(rows, []string{fmt.Sprint(m.ID), role, state, fmt.Sprint(m.Lag), address, broker})
		}
		return cli.PrintTable(os.Stdout, rows)
	})
	return c
}

func (v *votes) printJSON(schema string) error {
	return cli.PrintJSON(os.Stdout, struct {
		Schema string `json:"schema"`
		*client.QuorumState
	}{schema, v.QuorumState})
}

func newVoterChange(verb, short, long string, change func(context.Context, *client.Cluster, *votes, int32) error) *cobra.Command {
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
		v, err := surveyVotes(ctx, cl)
		if err != nil {
			return err
		}
		if err := v.checkExists(id); err != nil {
			return err
		}
		if err := change(ctx, cl, v, id); err != nil {
			return err
		}
		if v, err = readVotes(ctx, cl, v.survey); err != nil {
			return err
		}
		if len(v.Voters) < 3 {
			cli.Tell("note: with %s the metadata quorum survives no failure", cli.Counted(len(v.Voters), "voter"))
		}
		if *output == "json" {
			return v.printJSON("millrace.cluster.voter." + verb + "/v1")
		}
		has := "has no vote"
		if v.votes(id) {
			has = "votes"
		}
		return cli.PrintLine(fmt.Sprintf("node %d %s; the voters are %s", id, has, cli.JoinNumbers(v.VoterIDs())))
	})
	return c
}

func giveVote(ctx context.Context, cl *client.Cluster, v *votes, id int32) error {
	switch n := v.survey.Node(id); {
	case v.votes(id):
		return nil
	case !v.isUp(id):
		return cli.NewFailure(cli.ExitFailed, "broker_away", fmt.Sprintf("node %d is down, and a voter that does not run weakens the quorum", id),
			"start the node first")
	case n != nil && !mayVote(ctx, cl, id):
		return cli.NewFailure(cli.ExitFailed, "not_a_controller", fmt.Sprintf("node %d does not have the controller role", id),
			"restart it with process.roles=broker,controller")
	}
	return addVoter(ctx, cl, v.survey, id, noNode)
}

func takeVote(ctx context.Context, cl *client.Cluster, v *votes, id int32) error {
	const autoJoin = "controller.quorum.auto.join.enable"
	if n := v.survey.Node(id); v.votes(id) && n != nil && n.Up && !n.Cordoned && strings.EqualFold(settingOf(ctx, cl, id, autoJoin), "true") {
		return cli.NewFailure(cli.ExitFailed, "joins_again", fmt.Sprintf("node %d has %s=true, so it would take its vote back at once", id, autoJoin),
			"restart it with "+autoJoin+"=false first")
	}
	if err := removeVoter(ctx, cl, id); err != nil || !v.votes(id) || v.survey.Node(id) != nil || !v.isUp(id) {
		return err
	}
	// Brokers do not tell the settings of a controller, so only its next attempt to join shows this one.
	if err := clock.Sleep(ctx, rejoinWithin); err != nil {
		return err
	}
	v, err := readVotes(ctx, cl, v.survey)
	if err == nil && v.votes(id) {
		return cli.NewFailure(cli.ExitFailed, "joins_again", fmt.Sprintf("node %d has taken its vote back, as %s=true does", id, autoJoin),
			"restart it with "+autoJoin+"=false first, or take it out with millrace cluster decommission")
	}
	return err
}

// rejoinWithin is the time in which a running node with automatic joins has asked for a vote.
const rejoinWithin = time.Second
