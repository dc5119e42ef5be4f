package moves

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/problem"
	"github.com/millrace/millrace/internal/ops/progress"
	"github.com/millrace/millrace/internal/ops/retry"
	"github.com/millrace/millrace/internal/ops/throttle"
)

// Rebalance is a plan that spreads replicas, leaders and bytes over the whole cluster.
type Rebalance struct {
	*Plan
	survey   *ops.Snapshot
	executor *executor
}

// PlanRebalance plans a rebalance. It needs all nodes, topics and replicas.
func PlanRebalance(ctx context.Context, cl *client.Cluster, limit throttle.Request, report progress.Func) (*Rebalance, error) {
	s, err := ops.Survey(ctx, cl)
	if err != nil {
		return nil, err
	}
	if err := problem.NoVerdict("a plan for the whole cluster needs all topics", cl.HiddenTopics(ctx)); err != nil {
		return nil, err
	}
	for _, n := range s.Nodes {
		if !n.Up {
			return nil, problem.New(problem.Failed, "broker_away", fmt.Sprintf("node %d is down, and a plan for the whole cluster needs all nodes", n.ID),
				fmt.Sprintf("start it, or take it out with millrace cluster decommission %d", n.ID))
		}
	}
	if name, n := lostReplica(s); n != nil {
		return nil, problem.New(problem.Failed, "disk_failed",
			fmt.Sprintf("a log directory of node %d has failed with the replica of %s, and a plan for the whole cluster needs all replicas", n.ID, name),
			fmt.Sprintf("replace the disk and restart the node, or take it out with millrace cluster decommission %d", n.ID))
	}
	p, err := makePlan(s, NoNode)
	if err != nil {
		return nil, err
	}
	if offline := offlineCopies(s, p); len(offline) > 0 {
		return nil, problem.New(problem.Failed, "offline", "partitions without a leader cannot be copied: "+client.FormatPartitions(offline),
			"millrace doctor --only cluster shows the cause")
	}
	e, err := newExecutor(ctx, cl, s, p, limit, report)
	return &Rebalance{p, s, e}, err
}

// Outcome is the result of a plan whose moves have ended.
type Outcome struct {
	Summary   string
	Shortfall error // set if the cluster is not known to be balanced
}

// Present returns the outcome of an empty plan.
func (r *Rebalance) Present() Outcome {
	return Outcome{"the cluster is balanced; nothing has to move", cmp.Or(r.NoRoom, unevenLeaders(r.survey.Partitions, r.preferred))}
}

// CarryOut carries the plan out. For an empty plan it only removes the throttle of a killed command.
func (r *Rebalance) CarryOut(ctx context.Context) (Outcome, error) {
	e, begin := r.executor, time.Now()
	if r.Empty() {
		return r.Present(), retry.Do(ctx, e.cl, e.throttle.Remove)
	}
	if err := e.run(ctx, r.Plan); err != nil {
		return Outcome{}, err
	}
	replicas, bytes := e.counter.Done()
	copied := fmt.Sprintf("copied %s with %s in %s", text.Counted(replicas, "replica"), text.Size(bytes), time.Since(begin).Round(100*time.Millisecond))
	after, uneven, err := awaitLeaders(ctx, e.cl, r.preferred)
	if err != nil {
		const unknown = "the moves have ended, but it is unknown whether the cluster is balanced"
		return Outcome{Shortfall: problem.NoVerdict(unknown, client.Gap("the partitions", err))}, nil
	}
	verdict := "the cluster is balanced"
	if !slices.EqualFunc(r.survey.Partitions, after, func(a, b client.PartitionState) bool { return a.PartitionName == b.PartitionName }) {
		const note = "partitions were created or deleted since the plan, so another run may move more"
		verdict, r.Notes = "the plan is carried out", append(r.Notes, note)
		e.report.Tell("note: %s", note)
	}
	return Outcome{verdict + ": " + copied, cmp.Or(r.NoRoom, uneven)}, nil
}

// awaitLeaders returns all partitions, and the result of unevenLeaders for them. A broker may report
// the earlier leaders for a moment.
func awaitLeaders(ctx context.Context, cl *client.Cluster, preferred []client.PartitionName) (all []client.PartitionState, uneven, err error) {
	for begin := time.Now(); ; {
		all, err = retry.Get(ctx, cl, func(ctx context.Context) ([]client.PartitionState, error) { return cl.Newest(ctx).Partitions(ctx) })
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
	return problem.New(problem.Failed,
		"leaders_uneven", "the replicas are in place, but the leaders are not balanced: the first replica does not lead "+client.FormatPartitions(names),
		"millrace cluster move --leaders tries again and names the reason, such as a full disk or a replica that is not in sync")
}

// offlineCopies returns the partitions without a leader that the plan would copy.
func offlineCopies(s *ops.Snapshot, p *Plan) (names []client.PartitionName) {
	for _, m := range slices.Concat(p.Continued, p.Moves) {
		at, _ := slices.BinarySearchFunc(s.Partitions, m.PartitionName, func(s client.PartitionState, n client.PartitionName) int { return s.Compare(n) })
		if s.Partitions[at].Offline() && len(m.Added()) > 0 {
			names = append(names, m.PartitionName)
		}
	}
	return names
}

// lostReplica returns a replica in a log directory that has failed. The node is nil without one.
func lostReplica(s *ops.Snapshot) (client.PartitionName, *ops.Node) {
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
