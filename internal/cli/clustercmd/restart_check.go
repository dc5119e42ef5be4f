package clustercmd

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
)

func newRestartCheck() *cobra.Command {
	c := &cobra.Command{
		Use:   "restart-check ID [--wait DURATION]",
		Short: "Check whether a node can be stopped now",
		Long: `The exit code is 3 if stopping the node would have one of these effects:

  the metadata quorum loses its majority
  a partition goes offline, because no other replica is in sync
  a partition refuses records with acks=all, because fewer than min.insync.replicas stay in sync
  a partition refuses all records, because its other replicas are on full disks
  a partition stalls, because it needs a demoted replica that is over 5 s behind

For a node with only the controller role, only the quorum matters. Such a node counts as running if the leader of the quorum hears from
it during the check.

The command changes nothing. Stop only one node after each check. --wait ends at once if a partition has too few replicas to pass.

` + cli.GapsHelp,
		Example: `  millrace cluster restart-check 2
  millrace cluster restart-check 2 --wait 10m && ssh node2 systemctl restart millrace`,
		Args:              cli.Needs("ID"),
		ValidArgsFunction: connect.Complete(connect.EveryNode),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	var wait time.Duration
	cli.AddDuration(c, &wait, "wait", 0, "repeat the check for this time until it passes")
	cli.CompleteNoFiles(c, "wait")
	c.RunE = withNode(flags, func(ctx context.Context, cl *client.Cluster, id int32) error {
		effects, err := ops.CheckStop(ctx, cl, id, wait)
		switch {
		case err != nil:
		case *output == "json":
			err = cli.PrintJSON(os.Stdout, struct {
				Schema string `json:"schema"`
				*ops.StopEffects
			}{"millrace.cluster.restart-check/v1", effects})
		case effects.Safe:
			err = cli.PrintLine(fmt.Sprintf("node %d can be stopped: %s", id, effects.WhySafe()))
		}
		if err != nil {
			return err
		}
		return effects.Err()
	})
	return c
}
