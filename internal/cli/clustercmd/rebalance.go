package clustercmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/diskmove"
	"github.com/millrace/millrace/internal/cli/clustercmd/retry"
	"github.com/millrace/millrace/internal/cli/clustercmd/survey"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
)

// planFlags are the flags of the commands that carry out a plan.
type planFlags struct {
	consent  *cli.Consent
	output   *string
	throttle throttleFlag
	cancel   bool
}

func addPlanFlags(c *cobra.Command, cancelHelp string) *planFlags {
	f := &planFlags{output: cli.AddOutput(c, "text", "json"), consent: cli.AddConsent(c)}
	f.throttle.AddTo(c, throttleHelp)
	c.Flags().BoolVar(&f.cancel, "cancel", false, cancelHelp)
	return f
}

const interruptionHelp = `The replicas are copied in waves, and an old replica is removed only when the new one is in sync. Ctrl-C cancels the present wave
and removes the throttle. If the command is killed, the wave ends under its throttle. In both cases the same command continues. It
waits four times --timeout for a node that goes down meanwhile, or for copies that stand still. It cancels the wave when a disk that
gets a copy is nearly full. The user must be allowed to describe each topic; otherwise the command refuses with exit code 6.`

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
		s, err := survey.Take(c.Context(), cl)
		if err != nil {
			return err
		}
		if f.cancel {
			d, err := f.cancelMoves(c.Context(), cl, s, noNode)
			if err != nil {
				return err
			}
			return d.print(*f.output, "millrace.cluster.rebalance.cancel/v1")
		}
		return f.rebalance(c.Context(), cl, s)
	})
	return c
}

// planDocument is the result of a command with a plan.
type planDocument struct {
	Schema  string `json:"schema"`
	Applied bool   `json:"applied"`
	*plan
}

func (f *planFlags) rebalance(ctx context.Context, cl *client.Cluster, s *survey.Cluster) error {
	if err := cli.NoVerdict("a plan for the whole cluster needs all topics", cl.HiddenTopics(ctx)); err != nil {
		return err
	}
	for _, n := range s.Nodes {
		if !n.Up {
			return cli.NewFailure(cli.ExitFailed, "broker_away", fmt.Sprintf("node %d is down, and a plan for the whole cluster needs all nodes", n.ID),
				fmt.Sprintf("start it, or take it out with millrace cluster decommission %d", n.ID))
		}
	}
	if name, n := lostReplica(s); n != nil {
		return cli.NewFailure(cli.ExitFailed, "disk_failed",
			fmt.Sprintf("a log directory of node %d has failed with the replica of %s, and a plan for the whole cluster needs all replicas", n.ID, name),
			fmt.Sprintf("replace the disk and restart the node, or take it out with millrace cluster decommission %d", n.ID))
	}
	p, err := makePlan(s, noNode)
	if err != nil {
		return err
	}
	if offline := offlineCopies(s, p); len(offline) > 0 {
		return cli.NewFailure(cli.ExitFailed, "offline", "partitions without a leader cannot be copied: "+client.FormatPartitions(offline),
			"millrace doctor --only cluster shows the cause")
	}
	e, err := f.throttle.newExecutor(ctx, cl, s, p)
	if err != nil {
		return err
	}
	d := &planDocument{Schema: "millrace.cluster.rebalance/v1", plan: p}
	if *f.output != "json" {
		if err := p.print(e.rate); err != nil {
			return err
		}
	}
	if p.empty() {
		if !f.consent.DryRun {
			if err := retry.Do(ctx, cl, e.throttle.Remove); err != nil {
				return err
			}
		}
		return f.conclude(d, cmp.Or(p.noRoom, unevenLeaders(s.Partitions, p.preferred)), "the cluster is balanced; nothing has to move")
	}
	if d.Applied, err = f.consent.Given(*f.output, "moved"); !d.Applied {
		return f.conclude(d, cmp.Or(err, p.noRoom), "")
	}
	begin := time.Now()
	if err := e.run(ctx, p); err != nil {
		return err
	}
	replicas, bytes := e.progress.Done()
	copied := fmt.Sprintf("copied %s with %s in %s", cli.Counted(replicas, "replica"), cli.SizeOf(bytes), time.Since(begin).Round(100*time.Millisecond))
	after, uneven, err := awaitLeaders(ctx, cl, p.preferred)
	if err != nil {
		return f.conclude(d, cli.NoVerdict("the moves have ended, but it is unknown whether the cluster is balanced", client.Gap("the partitions", err)), "")
	}
	verdict := "the cluster is balanced"
	if !slices.EqualFunc(s.Partitions, after, func(a, b client.PartitionState) bool { return a.PartitionName == b.PartitionName }) {
		const note = "partitions were created or deleted since the plan, so another run may move more"
		verdict, p.Notes = "the plan is carried out", append(p.Notes, note)
		cli.Tell("note: %s", note)
	}
	return f.conclude(d, cmp.Or(p.noRoom, uneven), verdict+": "+copied)
}

// awaitLeaders returns all partitions, and the result of unevenLeaders for them. A broker may report
// the earlier leaders for a moment.
func awaitLeaders(ctx context.Context, cl *client.Cluster, preferred []client.PartitionName) (all []client.PartitionState, uneven, err error) {
	for begin := time.Now(); ; {
		all, err = retry.Get(ctx, cl, func(ctx context.Context) ([]client.PartitionState, error) { return cl.Partitions(ctx) })
		if err != nil {
			return nil, nil, err
		}
		if uneven = unevenLeaders(all, preferred); uneven == nil || time.Since(begin) > metadataLag {
			return all, uneven, nil
		}
		if err := clock.Sleep(ctx, 100*time.Millisecond); err != nil {
			return nil, nil, err
		}
	}
}

// unevenLeaders returns an error unless the first replica leads each of the preferred partitions,
// as a plan counts on. preferred is sorted.
func unevenLeaders(all []client.PartitionState, preferred []client.PartitionName) error {
	var names []client.PartitionName
	for _, p := range all {
		if _, planned := slices.BinarySearchFunc(preferred, p.PartitionName, client.PartitionName.Compare); planned && p.Leader != p.Replicas[0] {
			names = append(names, p.PartitionName)
		}
	}
	if names == nil {
		return nil
	}
	return cli.NewFailure(cli.ExitFailed,
		"leaders_uneven", "the replicas are in place, but the leaders are not balanced: the first replica does not lead "+client.FormatPartitions(names),
		"millrace cluster move --leaders tries again and names the reason, such as a full disk or a replica that is not in sync")
}

// conclude prints the document, or the last line if err is nil. It returns err.
func (f *planFlags) conclude(document any, err error, line string) error {
	if *f.output == "json" {
		return cmp.Or(err, cli.PrintJSON(os.Stdout, document))
	}
	if err != nil || line == "" {
		return err
	}
	return cli.PrintLine(line)
}

// offlineCopies returns the partitions without a leader that the plan would copy.
func offlineCopies(s *survey.Cluster, p *plan) (names []client.PartitionName) {
	for _, m := range slices.Concat(p.Continued, p.Moves) {
		at, _ := slices.BinarySearchFunc(s.Partitions, m.PartitionName, func(s client.PartitionState, n client.PartitionName) int { return s.Compare(n) })
		if s.Partitions[at].Offline() && len(m.added()) > 0 {
			names = append(names, m.PartitionName)
		}
	}
	return names
}

// cancelDocument is the result of --cancel.
type cancelDocument struct {
	Schema    string          `json:"schema"`
	Applied   bool            `json:"applied"`
	Moves     []plannedMove   `json:"moves"`
	DiskMoves []diskmove.Move `json:"disk_moves"`
	Throttle  bool            `json:"throttle_removed"`
	Cordon    bool            `json:"cordon_removed"`

	gaps []error
}

// cancelMoves cancels all moves in progress, or those away from a leaving node. It removes the
// throttle if no move is left.
func (f *planFlags) cancelMoves(ctx context.Context, cl *client.Cluster, s *survey.Cluster, leaving int32) (*cancelDocument, error) {
	d := &cancelDocument{Applied: !f.consent.DryRun, Moves: []plannedMove{}, DiskMoves: []diskmove.Move{}}
	others := false
	for _, state := range s.Partitions {
		name := state.PartitionName
		if m, moving := s.Moving[name]; moving && (leaving == noNode || slices.Contains(m.Removing, leaving)) {
			d.Moves = append(d.Moves, plannedMove{name, without(m.Replicas, m.Adding...), without(m.Replicas, m.Removing...), s.Size(name, m.Replicas)})
		} else if moving {
			others = true
		}
		for _, id := range state.Replicas {
			n := s.Node(id)
			if future, moving := n.Futures[name]; moving && leaving == noNode {
				now := n.Replicas[name]
				d.DiskMoves = append(d.DiskMoves, diskmove.Move{PartitionName: name, Broker: id, From: now.Dir, To: future.Dir, Size: now.Size})
			}
		}
	}
	t, err := readThrottle(ctx, cl, s)
	if err != nil {
		return nil, err
	}
	d.gaps = []error{cl.HiddenTopics(ctx), t.Unread}
	if t.HasForeignRates() {
		cli.Tell("note: all brokers have a throttle without the mark of these commands, which stays; millrace config get brokers shows it")
	}
	for _, n := range s.Nodes {
		if !n.Up && leaving == noNode {
			cli.Tell("note: node %d is down; it continues its moves between disks, if it has any, when it starts", n.ID)
		}
	}
	if d.Throttle = t.IsSet() && !others; !d.Applied {
		return d, nil
	}
	if err := cancelAll(ctx, cl, d.Moves, d.DiskMoves); err != nil || !d.Throttle {
		return d, err
	}
	return d, retry.Do(ctx, cl, t.Remove)
}

func (d *cancelDocument) print(output, schema string) error {
	unknown := cli.NoVerdict("moves between disks or a throttle may be left", d.gaps...)
	if d.Schema = schema; output == "json" {
		return cmp.Or(cli.PrintJSON(os.Stdout, d), unknown)
	}
	cancel, remove := "cancelled", "removed"
	if !d.Applied {
		cancel, remove = "would cancel", "would remove"
	}
	line := "no move is in progress"
	if n := len(d.Moves) + len(d.DiskMoves); n > 0 {
		line = cancel + " " + cli.Counted(n, "move")
	}
	if d.Throttle {
		line += "; " + remove + " the throttle"
	}
	if d.Cordon {
		line += "; " + remove + " the cordon"
	}
	return cmp.Or(cli.PrintLine(line), unknown)
}

// lostReplica returns a replica in a log directory that has failed. The node is nil without one.
func lostReplica(s *survey.Cluster) (client.PartitionName, *survey.Node) {
	for i := range s.Partitions {
		p := &s.Partitions[i]
		for _, id := range without(p.Replicas, s.Moving[p.PartitionName].Adding...) {
			if n := s.Node(id); n.Lacks(p.PartitionName) {
				return p.PartitionName, n
			}
		}
	}
	return client.PartitionName{}, nil
}
