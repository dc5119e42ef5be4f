package clustercmd

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/copying"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/moves"
)

func newDecommission() *cobra.Command {
	c := &cobra.Command{
		Use:   "decommission ID [--throttle RATE] [--yes | --dry-run] | ID --cancel",
		Short: "Take a node out of the cluster, whether it runs or is dead",
		Long: `The steps are:

  1. Cordon the node (cordoned.log.dirs=*), so that it gets no new partitions.
  2. If it votes in the metadata quorum, give a vote to an observer and remove its own.
  3. Copy its replicas to other nodes, including those of internal topics.
  4. Unregister it. A node that runs then closes its listeners, and may be switched off.

A node with only the controller role has no replicas, so it needs only the steps 2 and 4. Its vote goes to another such node, if one
runs as an observer. A dead controller must be taken out, too, because it keeps the level of the cluster from rising.

The command refuses if a partition of the node has no leader, if too few nodes or too little space would be left for the replicas, or
if no majority of the remaining voters runs. It also refuses if too few nodes would be left to create an internal topic that does not
exist yet, such as __consumer_offsets before the first group.

` + interruptionHelp + "\n\n" + cli.ConsentHelp,
		Example: `  millrace cluster decommission 2 --dry-run
  millrace cluster decommission 2 --throttle 50MB/s
  millrace cluster decommission 2 --cancel`,
		Args:              cli.Needs("ID"),
		ValidArgsFunction: connect.Complete(connect.EveryNode),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	f := addPlanFlags(c, "keep the node: cancel its moves, and remove the throttle and the cordon")
	c.RunE = withNode(flags, func(ctx context.Context, cl *client.Cluster, id int32) error {
		s, err := ops.SurveyAll(ctx, cl)
		if err != nil {
			return err
		}
		if err := s.CheckExists(id); err != nil {
			return err
		}
		if !f.cancel {
			return f.decommission(ctx, cl, s, id)
		}
		cancelled, err := moves.CancelDeparture(ctx, cl, s, id, f.consent.DryRun, copying.Display())
		if err != nil {
			return err
		}
		return f.printCancellation("millrace.cluster.decommission.cancel/v1", cancelled)
	})
	return c
}

// withNode returns the RunE of a command whose argument is the id of a node.
func withNode(flags *connect.Flags, run func(ctx context.Context, cl *client.Cluster, id int32) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		id, err := strconv.ParseInt(args[0], 10, 32)
		if err != nil || id < 0 {
			return cli.Usage(c, fmt.Errorf("%q is not the id of a node; millrace cluster info shows the ids", args[0]))
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		return run(c.Context(), cl, int32(id))
	}
}

func (f *planFlags) decommission(ctx context.Context, cl *client.Cluster, s *ops.Snapshot, id int32) error {
	departure, err := moves.PlanDeparture(ctx, cl, s, id, f.throttle.Request, copying.Display())
	if err != nil {
		return err
	}
	d := &struct {
		Schema  string `json:"schema"`
		Applied bool   `json:"applied"`
		*moves.Departure
	}{"millrace.cluster.decommission/v1", false, departure}
	if *f.output != "json" {
		if err := printDeparture(departure, s.Node(id) != nil); err != nil {
			return err
		}
	}
	if d.Applied, err = f.consent.Given(*f.output, "changed"); !d.Applied {
		return f.conclude(d, err, "")
	}
	if err := d.CarryOut(ctx); err != nil {
		return err
	}
	if d.Setting != "" {
		cli.Tell("note: a node with an empty disk finds the cluster only through its settings; before their next start, give all nodes %s", d.Setting)
	}
	if !s.Responds(id) {
		return f.conclude(d, nil, fmt.Sprintf("node %d has left the cluster; do not start it again, or it joins as a new node", id))
	}
	return f.conclude(d, nil, fmt.Sprintf("node %d has left the cluster, and may be switched off", id))
}

func printDeparture(d *moves.Departure, isBroker bool) error {
	var lines []string
	if isBroker {
		if err := printPlan(d.Plan); err != nil {
			return err
		}
	} else {
		lines = append(lines, fmt.Sprintf("node %d is a controller and has no replicas", d.Node))
		for _, note := range d.Notes {
			lines = append(lines, "note: "+note)
		}
	}
	switch {
	case len(d.NewVoters) > 0:
		lines = append(lines, fmt.Sprintf("hand the vote of node %d to node %s", d.Node, cli.JoinNumbers(d.NewVoters)))
	case d.Votes:
		lines = append(lines, fmt.Sprintf("remove the vote of node %d", d.Node))
	}
	return cli.PrintLine(strings.Join(append(lines, fmt.Sprintf("unregister node %d", d.Node)), "\n"))
}
