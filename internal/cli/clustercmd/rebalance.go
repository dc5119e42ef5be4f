package clustercmd

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/copying"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/moves"
)

func newRebalance() *cobra.Command {
	c := &cobra.Command{
		Use:   "rebalance [--throttle RATE] [--yes | --dry-run] | --cancel",
		Short: "Spread replicas, leaders and bytes evenly over nodes and disks",
		Long: `Plan for all topics, including the internal ones, and move as few replicas as possible. Each partition keeps its number of replicas,
and gets them in as many racks as possible. As far as the racks allow, the nodes end with the same number of replicas and of leaders,
within one. Large replicas are traded for small ones if the bytes of two nodes differ by more than a tenth and more than 64 MiB.
The disks of each node are evened out in the same way. A cordoned node keeps what it has, and a cordoned disk gets nothing.
The command works on Kafka, too. The exit code is 1 if a replica fits on no disk, or if a planned leader cannot be elected.

` + interruptionHelp + "\n\n" + cli.ConsentHelp,
		Example: `  millrace cluster rebalance --dry-run
  millrace cluster rebalance --throttle 50MB/s
  millrace cluster rebalance --dry-run -o json | jq '.moves[]'
  millrace cluster rebalance --cancel`,
		Args:              cli.Needs(),
		ValidArgsFunction: cli.CompleteNothing,
	}
	flags := connect.AddFlags(c, 15*time.Second)
	f := addPlanFlags(c, "cancel all moves in progress, and remove the throttle")
	c.RunE = flags.WithCluster(func(c *cobra.Command, _ []string, cl *client.Cluster) error {
		if !f.cancel {
			return f.rebalance(c.Context(), cl)
		}
		s, err := ops.Survey(c.Context(), cl)
		if err != nil {
			return err
		}
		cancelled, err := moves.Cancel(c.Context(), cl, s, moves.NoNode, f.consent.DryRun, copying.Display())
		if err != nil {
			return err
		}
		return f.printCancellation("millrace.cluster.rebalance.cancel/v1", cancelled)
	})
	return c
}

func (f *planFlags) rebalance(ctx context.Context, cl *client.Cluster) error {
	r, err := moves.PlanRebalance(ctx, cl, f.throttle.Request, copying.Display())
	if err != nil {
		return err
	}
	d := &struct {
		Schema  string `json:"schema"`
		Applied bool   `json:"applied"`
		*moves.Plan
	}{"millrace.cluster.rebalance/v1", false, r.Plan}
	if *f.output != "json" {
		if err := printPlan(r.Plan); err != nil {
			return err
		}
	}
	if r.Empty() && f.consent.DryRun {
		present := r.Present()
		return f.conclude(d, present.Shortfall, present.Summary)
	}
	if !r.Empty() {
		if d.Applied, err = f.consent.Given(*f.output, "moved"); !d.Applied {
			return f.conclude(d, cmp.Or(err, r.NoRoom), "")
		}
	}
	outcome, err := r.CarryOut(ctx)
	if err != nil {
		return err
	}
	return f.conclude(d, outcome.Shortfall, outcome.Summary)
}
