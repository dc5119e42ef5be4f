package clustercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/retry"
	"github.com/millrace/millrace/internal/cli/clustercmd/survey"
	"github.com/millrace/millrace/internal/client"
)

// votes is the metadata quorum together with the state of its nodes.
type votes struct {
	*client.QuorumState
	survey *survey.Cluster // only its nodes are used
	// controllers are the members that are not brokers. readVotes leaves them out.
	controllers []client.ControllerState
}

// readVotes returns the quorum. It has no members if the brokers do not have the API.
func readVotes(ctx context.Context, cl *client.Cluster, s *survey.Cluster) (*votes, error) {
	q, err := retry.Get(ctx, cl, cl.Quorum)
	if errors.Is(err, kerr.NotLeaderForPartition) || client.Is(err, client.Timeout) {
		failure := *cli.Explain(err)
		failure.Message, failure.Hint = "no controller responds: "+failure.Message, "a majority of the voters must run and reach each other"
		err = &failure
	}
	return &votes{QuorumState: cmp.Or(q, new(client.QuorumState)), survey: s}, err
}

// surveyVotes returns the quorum with a new survey of the nodes.
func surveyVotes(ctx context.Context, cl *client.Cluster) (*votes, error) {
	s := new(survey.Cluster)
	if err := s.ReadNodes(ctx, cl); err != nil {
		return nil, err
	}
	return readMembers(ctx, cl, s)
}

// readMembers is like readVotes, and also finds out which controllers run.
func readMembers(ctx context.Context, cl *client.Cluster, s *survey.Cluster) (*votes, error) {
	v, err := readVotes(ctx, cl, s)
	if err == nil {
		v.controllers, err = retry.Get(ctx, cl, func(ctx context.Context) ([]client.ControllerState, error) {
			return cl.Controllers(ctx, v.QuorumState, s.IDs())
		})
	}
	return v, err
}

// controller returns a member that is not a broker, or nil.
func (v *votes) controller(id int32) *client.ControllerState {
	if at := slices.IndexFunc(v.controllers, func(c client.ControllerState) bool { return c.ID == id }); at >= 0 {
		return &v.controllers[at]
	}
	return nil
}

// isUp reports whether a broker or a controller runs.
func (v *votes) isUp(id int32) bool {
	c := v.controller(id)
	return v.survey.IsUp(id) || c != nil && c.Up
}

// checkExists returns an error unless a node is a broker or a member of the quorum.
func (v *votes) checkExists(id int32) error {
	if v.survey.Node(id) != nil || v.member(id) != nil {
		return nil
	}
	var others []int32
	for _, c := range v.controllers {
		others = append(others, c.ID)
	}
	return v.survey.NoSuchNode(id, others...)
}

// member returns a voter or an observer, or nil.
func (v *votes) member(id int32) *client.Voter {
	for _, m := range slices.Concat(v.Voters, v.Observers) {
		if m.ID == id {
			return &m
		}
	}
	return nil
}

func (v *votes) votes(id int32) bool { return slices.Contains(v.VoterIDs(), id) }

// runs reports whether a member takes part in the quorum.
func (v *votes) runs(m client.Voter) bool {
	hasCaughtUp := v.survey.Node(m.ID) != nil || m.ID == v.Leader || m.CaughtUp != nil
	return v.isUp(m.ID) && hasCaughtUp && !slices.Contains(v.Behind(), m.ID)
}

// others returns the voters other than a node: those that run, and those that do not.
func (v *votes) others(id int32) (running, down []int32) {
	for _, m := range v.Voters {
		switch {
		case m.ID == id:
		case v.runs(m):
			running = append(running, m.ID)
		default:
			down = append(down, m.ID)
		}
	}
	return running, down
}

// checkRemoval returns an error if no majority would run after a voter is replaced by successors.
func (v *votes) checkRemoval(id int32, successors []int32) error {
	running, down := v.others(id)
	switch running = append(running, successors...); {
	case len(running)+len(down) == 0:
		return cli.NewFailure(cli.ExitFailed, "would_lose_quorum", fmt.Sprintf("node %d is the only voter of the metadata quorum", id),
			"start another node, and give it a vote with millrace cluster voter add")
	case len(running) <= len(down):
		return cli.NewFailure(cli.ExitFailed, "would_lose_quorum",
			fmt.Sprintf("without node %d the metadata quorum would have no majority (other voters that run: %s; that are down: %s)",
				id, cli.NumbersOrDash(running), cli.JoinNumbers(down)),
			fmt.Sprintf("start node %d, or take it out first with millrace cluster decommission %[1]d", down[0]))
	}
	return nil
}

// candidates returns the observers that can take the vote of a leaving node.
func (v *votes) candidates(ctx context.Context, cl *client.Cluster, leaving int32) (ids []int32) {
	for _, m := range v.Observers {
		if n := v.survey.Node(m.ID); m.ID != leaving && v.runs(m) && (n == nil || !n.Cordoned && mayVote(ctx, cl, m.ID)) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// mayVote reports whether a running node has the controller role. A node that does not tell may vote.
func mayVote(ctx context.Context, cl *client.Cluster, id int32) bool {
	roles := settingOf(ctx, cl, id, "process.roles")
	return roles == "" || strings.Contains(roles, "controller")
}

// settingOf returns a setting of a running broker, or "" if the broker does not return it.
func settingOf(ctx context.Context, cl *client.Cluster, id int32, name string) string {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	return cl.ValueOf(ctx, client.Resource{Kind: kmsg.ConfigResourceTypeBroker, Name: fmt.Sprint(id)}, name)
}

// successors chooses the candidates that get a vote when a voter leaves, so that an odd number of at
// least three voters remains. The choice depends only on the other voters, so a repeated command adds
// no further one. Separate controllers come first, and then the racks with few voters.
func (v *votes) successors(leaving int32, candidates []int32) (chosen []int32) {
	running, down := v.others(leaving)
	voters := slices.Concat(running, down)
	inRack := func(id int32) (count int) {
		if v.survey.Node(id) == nil {
			return -1
		}
		for _, voter := range voters {
			if n := v.survey.Node(voter); n != nil && n.Rack == v.survey.Node(id).Rack {
				count++
			}
		}
		return count
	}
	for len(candidates) > 0 && (len(voters) < 3 || len(voters)%2 == 0) {
		best := slices.MinFunc(candidates, func(a, b int32) int { return cmp.Or(inRack(a)-inRack(b), cmp.Compare(a, b)) })
		chosen, voters, candidates = append(chosen, best), append(voters, best), without(candidates, best)
	}
	return chosen
}

// addVoter gives an observer a vote, unless it has one. leaving is a node that must not get the request.
func addVoter(ctx context.Context, cl *client.Cluster, s *survey.Cluster, id, leaving int32) error {
	v, err := readVotes(ctx, cl, s)
	if err != nil || v.votes(id) {
		return err
	}
	m := v.member(id)
	if m == nil {
		return cli.NewFailure(cli.ExitFailed, "not_an_observer", fmt.Sprintf("node %d does not follow the metadata quorum", id),
			"start the node with the settings that name the voters")
	}
	request := kmsg.NewPtrAddRaftVoterRequest()
	request.ClusterID, request.VoterID, request.VoterDirectoryID, request.TimeoutMillis =
		&s.ClusterID, id, m.Directory, int32(min(cl.Timeout.Milliseconds()/2, 60_000))
	return askOther(ctx, cl, leaving, func(ctx context.Context, broker kmsg.Requestor) error {
		response, err := request.RequestWith(ctx, broker)
		if err != nil || response.ErrorCode == kerr.DuplicateVoter.Code {
			return err
		}
		return client.CodeError(response.ErrorCode, response.ErrorMessage)
	})
}

// removeVoter makes a voter an observer, unless no majority of the other voters runs now.
func removeVoter(ctx context.Context, cl *client.Cluster, id int32) error {
	v, err := surveyVotes(ctx, cl)
	if err != nil || !v.votes(id) {
		return err
	}
	if err := v.checkRemoval(id, nil); err != nil {
		return err
	}
	request := kmsg.NewPtrRemoveRaftVoterRequest()
	request.ClusterID, request.VoterID, request.VoterDirectoryID = &v.survey.ClusterID, id, v.member(id).Directory
	err = askOther(ctx, cl, id, func(ctx context.Context, broker kmsg.Requestor) error {
		response, err := request.RequestWith(ctx, broker)
		if err != nil {
			return err
		}
		return client.CodeError(response.ErrorCode, response.ErrorMessage)
	})
	if errors.Is(err, kerr.VoterNotFound) { // an earlier attempt has succeeded
		return nil
	}
	return err
}

// refillVoters gives votes to observers if fewer than three voters are left after a node has given up
// its vote. That happens if two nodes leave at the same time, and have chosen the same successor.
func refillVoters(ctx context.Context, cl *client.Cluster, leaving int32) (added []int32, err error) {
	v, err := surveyVotes(ctx, cl)
	if err != nil || len(v.Voters) >= 3 {
		return nil, err
	}
	for _, id := range v.successors(leaving, v.candidates(ctx, cl, leaving)) {
		if err := addVoter(ctx, cl, v.survey, id, leaving); err != nil {
			return added, err
		}
		added = append(added, id)
	}
	return added, nil
}

// votersSetting returns the setting that names the present voters, with or without their ids.
// It returns "" if an address is unknown.
func votersSetting(ctx context.Context, cl *client.Cluster, withIDs bool) string {
	v, err := readVotes(ctx, cl, nil)
	if err != nil {
		return ""
	}
	name := "controller.quorum.bootstrap.servers"
	var list []string
	for _, m := range v.Voters {
		if len(m.Endpoints) == 0 {
			return ""
		}
		_, address, _ := strings.Cut(m.Endpoints[0], "://")
		if withIDs {
			name, address = "controller.quorum.voters", fmt.Sprintf("%d@%s", m.ID, address)
		}
		list = append(list, address)
	}
	return name + "=" + strings.Join(list, ",")
}
