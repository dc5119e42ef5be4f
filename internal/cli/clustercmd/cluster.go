// Package clustercmd has the command cluster, which shows a cluster, moves its partitions and changes
// its nodes.
package clustercmd

import (
	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/disks"
	"github.com/millrace/millrace/internal/cli/clustercmd/status"
)

// New returns the command cluster. more are sub-commands from other packages.
func New(more ...*cobra.Command) *cobra.Command {
	c := cli.Family(&cobra.Command{
		Use:   "cluster",
		Short: "Show a cluster and its health; move partitions; take nodes out",
		Example: `  millrace cluster info
  millrace cluster health
  millrace cluster rebalance --throttle 50MB/s
  millrace cluster decommission 2`,
	}, status.NewInfo(), status.NewHealth(), status.NewSlow(), status.NewEvents(), status.NewPartitions(),
		newMove(), newRebalance(), newDecommission(), newDemote(), newPromote(), disks.New(), newVoter(), newRestartCheck(), newVerify(),
		newLosses(), newAcceptLoss(), newElectUnclean())
	c.AddCommand(more...)
	return c
}
