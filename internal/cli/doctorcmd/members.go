package doctorcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clusterinfo"
	"github.com/millrace/millrace/internal/cli/throttle"
	"github.com/millrace/millrace/internal/client"
)

// memberChecks checks brokers and voters in the state from which `cluster health` decides.
func memberChecks(ctx context.Context, cl *client.Cluster, s *clusterinfo.State) []check {
	checks := []check{fencedCheck(s), votersCheck(s).unless(s.Gaps.Voters), placementCheck(s).unless(s.Gaps.Topics, s.Gaps.Disks),
		throttleCheck(ctx, cl, s).unless(s.Gaps.Topics), internalTopicsCheck(ctx, cl, s)}
	if len(s.Unlisted) > 0 {
		f := cli.Explain(client.LacksListener(s.Unlisted...))
		checks = append(checks, check{"missing listener", broken, f.Message, f.Hint})
	}
	return checks
}

// internalTopicsCheck finds internal topics that their first use cannot create. It only warns,
// because a cluster need not use each kind of coordinator.
func internalTopicsCheck(ctx context.Context, cl *client.Cluster, s *clusterinfo.State) check {
	const name = "internal topics"
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	blocked, err := clusterinfo.FindBlockedTopics(ctx, cl, s.Partitions, s.Serving(), len(s.Brokers), len(s.Brokers)-len(s.Cordoned))
	switch err = cmp.Or(s.Gaps.Topics, err); {
	case err != nil:
		return check{name, unknown, cli.Explain(err).Message, ""}
	case len(s.Serving()) == 0:
		return check{name, unknown, "no broker responded", ""}
	case blocked != nil:
		return check{name, doubtful, blocked.Sentence(), blocked.Remedy()}
	}
	return check{name, healthy, "each exists, or has enough brokers for its first use", ""}
}

// fencedCheck only warns, because the checks of the partitions fail if clients are affected.
func fencedCheck(s *clusterinfo.State) check {
	const name = "fenced brokers"
	fenced := s.Health().Fenced
	if len(fenced) == 0 {
		return check{name, healthy, "none", ""}
	}
	return check{name, doubtful, fmt.Sprintf("the controller gets no heartbeats from broker %s", cli.JoinNumbers(fenced)),
		fmt.Sprintf("start the broker; if it is gone for good, run millrace cluster decommission %d", fenced[0])}
}

func votersCheck(s *clusterinfo.State) check {
	const name = "voters"
	switch {
	case s.QuorumErr != nil:
		return check{name, unknown, cli.Explain(s.QuorumErr).Message, ""}
	case s.Hidden:
		return check{name, unknown, "this client may not describe the metadata quorum, or cannot reach its leader", ""}
	case s.Quorum == nil:
		return check{name, unknown, "these brokers have no API for it", ""}
	}
	problems := slices.Concat(s.ControllerProblems(), s.VoterProblems)
	if behind := s.VotersBehind(); len(behind) > 0 {
		problems = slices.Insert(problems, 0, clusterinfo.VoterProblem{
			Text: fmt.Sprintf("%s behind in the metadata quorum (%s)", cli.Counted(len(behind), "voter"), cli.JoinNumbers(behind)),
			Fix:  fmt.Sprintf("start the node or see its log; if it is gone for good, run millrace cluster decommission %d", behind[0]),
		})
	}
	if len(problems) == 0 {
		return check{name, healthy, cli.Counted(len(s.Quorum.Voters), "voter"), ""}
	}
	var found []string
	for _, p := range problems {
		found = append(found, p.Text)
	}
	return check{name, doubtful, strings.Join(found, "; "), problems[0].Fix}
}

// placementCheck finds cordoned brokers and disks, and brokers with far fewer replicas than another one.
func placementCheck(s *clusterinfo.State) check {
	const name = "placement"
	if len(s.Cordoned) > 0 {
		return check{name, doubtful, fmt.Sprintf("a cordon keeps new partitions away from broker %s", cli.JoinNumbers(s.Cordoned)),
			fmt.Sprintf("finish with millrace cluster decommission %d, or keep the broker with --cancel", s.Cordoned[0])}
	}
	if cordons := s.DirectoryCordons(); len(cordons) > 0 {
		return check{name, doubtful, strings.Join(cordons, "; "),
			"finish with millrace cluster disk drain, or keep the disk with millrace cluster disk uncordon"}
	}
	replicas := map[int32]int{}
	for i := range s.Partitions {
		for _, id := range s.Partitions[i].Replicas {
			replicas[id]++
		}
	}
	// Racks of different sizes cause different counts, so only brokers of one rack are compared.
	for _, few := range s.Brokers {
		for _, many := range s.Brokers {
			sameRack := few.Rack == nil && many.Rack == nil || few.Rack != nil && many.Rack != nil && *few.Rack == *many.Rack
			if !few.Fenced && sameRack && replicas[many.ID] > 2*replicas[few.ID]+4 {
				return check{name, doubtful,
					fmt.Sprintf("broker %d has %s, and broker %d has %d", few.ID, cli.Counted(replicas[few.ID], "replica"), many.ID, replicas[many.ID]),
					"millrace cluster rebalance spreads them"}
			}
		}
	}
	return check{name, healthy, "no broker is cordoned, or has far fewer replicas than another", ""}
}

// throttleCheck finds the throttle of a command that was killed. It would slow down the recovery of a
// replica.
func throttleCheck(ctx context.Context, cl *client.Cluster, s *clusterinfo.State) check {
	const name = "throttle of moves"
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	t, err := throttle.Read(ctx, cl, nil, s.Partitions)
	if err != nil {
		return check{name, unknown, cli.Explain(err).Message, ""}
	}
	if !t.IsSet() {
		return check{name, healthy, "none", ""}.unless(t.Unread)
	}
	if moving, _ := client.Moves(ctx, cl.Raw); len(moving)+len(s.DiskMoves) > 0 { // after an error the list is empty
		return check{name, healthy, "set, and partitions are moving", ""}
	}
	return check{name, doubtful, "set, but no partition is moving", "unless the command still runs, run it again, or millrace cluster rebalance --cancel"}
}
