package clustercmd

import (
	"context"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
)

func newDemote() *cobra.Command {
	return withDemotion(true, &cobra.Command{
		Use:   "demote ID",
		Short: "Move all leaderships away from a broker, for maintenance",
		Long: `The broker leads nothing that another replica can take, until millrace cluster promote. A restart does not change that. It keeps
its replicas, and stays in sync. If the node is the controller, another voter takes over.`,
		Example: `  millrace cluster demote 2
  millrace cluster demote 2 -o json | jq .leads`,
	})
}

func newPromote() *cobra.Command {
	return withDemotion(false, &cobra.Command{
		Use:   "promote ID",
		Short: "End the demotion of a broker",
		Long: `The broker leads its preferred partitions again, where it is in sync. The command also ends an automatic demotion, but the cluster
demotes a broker again that is still slow.`,
		Example: `  millrace cluster promote 2
  millrace cluster health && millrace cluster promote 2`,
	})
}

func withDemotion(demote bool, c *cobra.Command) *cobra.Command {
	c.Args = cli.Needs("ID")
	c.ValidArgsFunction = connect.Complete(connect.EveryNode)
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	c.RunE = withNode(flags, func(ctx context.Context, cl *client.Cluster, id int32) error {
		state, err := ops.Demote(ctx, cl, id, demote)
		if err != nil {
			return err
		}
		if *output != "json" {
			return cli.PrintLine(state.Sentence())
		}
		return cli.PrintJSON(os.Stdout, struct {
			Schema string `json:"schema"`
			*ops.Demoted
		}{"millrace.cluster." + c.Name() + "/v1", state})
	})
	return c
}
