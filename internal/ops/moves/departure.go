package moves

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/problem"
	"github.com/millrace/millrace/internal/ops/progress"
	"github.com/millrace/millrace/internal/ops/retry"
	"github.com/millrace/millrace/internal/ops/throttle"
)

// Departure is the plan that takes a node out of the cluster.
type Departure struct {
	*Plan
	Node      int32   `json:"node"`
	Votes     bool    `json:"votes"`      // the node is a voter
	NewVoters []int32 `json:"new_voters"` // the observers that get a vote
	// Setting names the voters afterwards, in the form that the nodes use. It is empty until then.
	Setting string `json:"voters_setting"`

	cl       *client.Cluster
	survey   *ops.Snapshot
	executor *executor // nil for a separate controller
	limit    throttle.Request
	report   progress.Func
}

// PlanDeparture plans the moves and the votes for a leaving node. s is the result of ops.SurveyAll. A
// separate controller has no replicas, so the state of the partitions does not matter for it.
func PlanDeparture(ctx context.Context, cl *client.Cluster, s *ops.Snapshot, id int32, limit throttle.Request, report progress.Func) (*Departure, error) {
	d := &Departure{Plan: emptyPlan(), Node: id, cl: cl, survey: s, limit: limit, report: report}
	if s.Node(id) == nil {
		return d, d.planVotes(ctx)
	}
	return d, d.planForBroker(ctx)
}

func (d *Departure) planForBroker(ctx context.Context) (err error) {
	if err := checkSeesAllReplicas(ctx, d.cl, d.Node); err != nil {
		return err
	}
	if d.Plan, err = planMovesAway(d.survey, d.Node); err != nil {
		return err
	}
	if err := d.planVotes(ctx); err != nil {
		return err
	}
	if err := checkInternalTopics(ctx, d.cl, d.survey, d.Node); err != nil {
		return err
	}
	d.executor, err = newExecutor(ctx, d.cl, d.survey, d.Plan, d.limit, d.report)
	return err
}

// planMovesAway plans the moves of a leaving node, or says why its records are not safe elsewhere.
func planMovesAway(s *ops.Snapshot, id int32) (*Plan, error) {
	var offline []client.PartitionName
	for i := range s.Partitions {
		if p := &s.Partitions[i]; p.Offline() && slices.Contains(p.Replicas, id) {
			offline = append(offline, p.PartitionName)
		}
	}
	if len(offline) > 0 {
		return nil, problem.New(problem.Failed, "would_lose_records",
			fmt.Sprintf("node %d may have the only copy of records: no running node is known to have all records of %s", id, client.FormatPartitions(offline)),
			"start the nodes of these partitions; if their disks are lost, delete the topics, or accept the loss with millrace cluster elect-unclean")
	}
	return makePlan(s, id)
}

// planVotes chooses the successors of a leaving voter.
func (d *Departure) planVotes(ctx context.Context) error {
	s := d.survey
	d.Votes, d.NewVoters = s.Votes(d.Node), []int32{}
	if !d.Votes {
		return nil
	}
	d.NewVoters = client.EmptyIfNil(chooseSuccessors(s, d.Node, findCandidates(ctx, d.cl, s, d.Node)))
	if left := len(s.Quorum.Voters) - 1 + len(d.NewVoters); left < 3 {
		d.Notes = append(d.Notes,
			fmt.Sprintf("no observer can take the vote, so the metadata quorum will have %s and survive no failure", text.Counted(left, "voter")))
	}
	return checkRemoval(s, d.Node, d.NewVoters)
}

// checkSeesAllReplicas returns an error if a topic may be hidden. Its replica on the leaving node
// would be lost.
func checkSeesAllReplicas(ctx context.Context, cl *client.Cluster, id int32) error {
	return problem.NoVerdict(fmt.Sprintf("node %d may have replicas that the plan would miss", id), cl.HiddenTopics(ctx))
}

// checkInternalTopics returns an error if an internal topic could not be created after a node has
// left.
func checkInternalTopics(ctx context.Context, cl *client.Cluster, s *ops.Snapshot, leaving int32) error {
	var brokers, open int
	for _, n := range s.Nodes {
		if n.ID != leaving && !n.Unregistered {
			brokers++
			if !n.Cordoned {
				open++
			}
		}
	}
	blocked, err := retry.Get(ctx, cl, func(ctx context.Context) (*ops.BlockedTopics, error) {
		return s.FindBlockedTopics(ctx, cl, without(s.Running(), leaving), brokers, open)
	})
	if err != nil {
		return problem.NoVerdict(fmt.Sprintf("it is unknown whether the internal topics can be created without node %d", leaving),
			client.Gap("the settings of the brokers", err))
	}
	if blocked == nil {
		return nil
	}
	return problem.New(problem.Failed, "too_few_nodes", fmt.Sprintf("without node %d, %s", leaving, blocked.Sentence()), blocked.Remedy())
}

// CarryOut takes the node out. It makes the plan of a broker again, so the fields may change.
func (d *Departure) CarryOut(ctx context.Context) error {
	takeOut := d.takeBrokerOut
	if d.survey.Node(d.Node) == nil {
		takeOut = d.takeControllerOut
	}
	if err := takeOut(ctx); err != nil {
		return err
	}
	configured, _ := ops.ConfiguredVoters(ctx, d.cl, without(d.survey.Running(), d.Node)) // only a note depends on it
	namesNode := func(named []int32) bool { return slices.Contains(named, d.Node) }
	if d.Votes || slices.ContainsFunc(slices.Collect(maps.Values(configured)), namesNode) {
		d.Setting = votersSetting(ctx, d.cl, len(configured) > 0)
	}
	return nil
}

func (d *Departure) takeControllerOut(ctx context.Context) error {
	if err := d.handOverVote(ctx); err != nil {
		return err
	}
	return unregisterController(ctx, d.cl, d.Node, d.report)
}

func (d *Departure) takeBrokerOut(ctx context.Context) error {
	cl := d.cl
	s := d.survey
	id := d.Node
	err := setCordon(ctx, cl, s, id, new("*"))
	if errors.Is(err, kerr.InvalidRequest) || errors.Is(err, kerr.InvalidConfig) {
		d.report.Tell("note: node %d is not cordoned, so it may get new partitions meanwhile: %v", id, err)
	} else if err != nil {
		return err
	}
	cordoned := err == nil
	var earlier *string // the cordons of single directories
	if n := s.Node(id); cordoned && !n.Cordoned && len(n.CordonedPaths()) > 0 {
		earlier = new(ops.PathList(n.CordonedPaths()))
		d.report.Tell("note: the cordon of node %d replaces that of %s, and --cancel does not set it again", id, *earlier)
	}
	if err = d.planAgain(ctx); err == nil {
		err = d.emptyAndUnregister(ctx)
	} else if cordoned && s.IsUp(id) && !s.Node(id).Cordoned { // the new cordon is the only change
		cordoned = setCordon(context.WithoutCancel(ctx), cl, s, id, earlier) != nil
	}
	switch {
	case err == nil:
		return nil
	case cordoned:
		return problem.WithRemedy(err, fmt.Sprintf("node %d stays cordoned until millrace cluster decommission %[1]d ends or gets --cancel", id))
	}
	return problem.Explain(err)
}

// planAgain replaces the plan, because the user may have taken long to confirm it, and another node
// may have begun to leave. Of two commands, at least one sees the cordon of the other here.
func (d *Departure) planAgain(ctx context.Context) error {
	s, err := ops.SurveyAll(ctx, d.cl)
	if err != nil {
		return err
	}
	d.survey = s
	return d.planForBroker(ctx)
}

// emptyAndUnregister takes the steps after the cordon. Each of them may be repeated. The vote goes
// first, because a dead voter leaves the quorum without a reserve while the replicas are copied.
func (d *Departure) emptyAndUnregister(ctx context.Context) error {
	cl, id := d.cl, d.Node
	if err := d.handOverVote(ctx); err != nil {
		return err
	}
	// A node without a cordon may have got new partitions since the plan.
	for p := d.Plan; ; {
		if err := d.executor.run(ctx, p); err != nil {
			return err
		}
		s, err := ops.Survey(ctx, cl)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(s.Partitions, func(p client.PartitionState) bool { return slices.Contains(p.Replicas, id) }) {
			if err := checkSeesAllReplicas(ctx, cl, id); err != nil { // a hidden topic may be new
				return err
			}
			return unregister(ctx, cl, id)
		}
		if p, err = planMovesAway(s, id); err != nil {
			return err
		}
	}
}

// handOverVote gives votes to the successors of a leaving voter, and removes its own.
func (d *Departure) handOverVote(ctx context.Context) error {
	if !d.Votes {
		return nil
	}
	for _, successor := range d.NewVoters {
		if err := addVoter(ctx, d.cl, d.survey, successor, d.Node); err != nil {
			return err
		}
	}
	if err := removeVoter(ctx, d.cl, d.Node); err != nil {
		return err
	}
	added, err := refillVoters(ctx, d.cl, d.Node)
	d.NewVoters = append(d.NewVoters, added...)
	return err
}
