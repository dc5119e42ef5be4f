package moves

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/problem"
)

// GiveVote makes a running observer a voter, unless it is one. s is a survey of the votes.
func GiveVote(ctx context.Context, cl *client.Cluster, s *ops.Snapshot, id int32) error {
	switch n := s.Node(id); {
	case s.Votes(id):
		return nil
	case !s.Responds(id):
		return problem.New(problem.Failed, "broker_away", fmt.Sprintf("node %d is down, and a voter that does not run weakens the quorum", id),
			"start the node first")
	case n != nil && !mayVote(ctx, cl, id):
		return problem.New(problem.Failed, "not_a_controller", fmt.Sprintf("node %d does not have the controller role", id),
			"restart it with process.roles=broker,controller")
	}
	return addVoter(ctx, cl, s, id, NoNode)
}

// TakeVote makes a voter an observer. It refuses if the node would take its vote back, or if no
// majority of the other voters runs.
func TakeVote(ctx context.Context, cl *client.Cluster, s *ops.Snapshot, id int32) error {
	const autoJoin = "controller.quorum.auto.join.enable"
	if n := s.Node(id); s.Votes(id) && n != nil && n.Up && !n.Cordoned && strings.EqualFold(settingOf(ctx, cl, id, autoJoin), "true") {
		return problem.New(problem.Failed, "joins_again", fmt.Sprintf("node %d has %s=true, so it would take its vote back at once", id, autoJoin),
			"restart it with "+autoJoin+"=false first")
	}
	if err := removeVoter(ctx, cl, id); err != nil || !s.Votes(id) || s.Node(id) != nil || !s.Responds(id) {
		return err
	}
	// Brokers do not tell the settings of a controller, so only its next attempt to join shows this one.
	if err := clock.Sleep(ctx, rejoinWithin); err != nil {
		return err
	}
	s, err := s.WithNewQuorum(ctx, cl)
	if err == nil && s.Votes(id) {
		return problem.New(problem.Failed, "joins_again", fmt.Sprintf("node %d has taken its vote back, as %s=true does", id, autoJoin),
			"restart it with "+autoJoin+"=false first, or take it out with millrace cluster decommission")
	}
	return err
}

// rejoinWithin is the time in which a running node with automatic joins has asked for a vote.
const rejoinWithin = time.Second

// checkRemoval returns an error if no majority would run after a voter is replaced by successors.
func checkRemoval(s *ops.Snapshot, id int32, successors []int32) error {
	running, down := s.OtherVoters(id)
	running = append(running, successors...)
	switch {
	case len(running)+len(down) == 0:
		return problem.New(problem.Failed, "would_lose_quorum", fmt.Sprintf("node %d is the only voter of the metadata quorum", id),
			"start another node, and give it a vote with millrace cluster voter add")
	case len(running) <= len(down):
		return problem.New(problem.Failed, "would_lose_quorum",
			fmt.Sprintf("without node %d the metadata quorum would have no majority (other voters that run: %s; that are down: %s)",
				id, text.NumbersOrDash(running), text.JoinNumbers(down)),
			fmt.Sprintf("start node %d, or take it out first with millrace cluster decommission %[1]d", down[0]))
	}
	return nil
}

// findCandidates returns the observers that can take the vote of a leaving node.
func findCandidates(ctx context.Context, cl *client.Cluster, s *ops.Snapshot, leaving int32) (ids []int32) {
	for _, m := range s.Quorum.Observers {
		if n := s.Node(m.ID); m.ID != leaving && s.TakesPart(m) && !s.IsDemoted(m.ID) && (n == nil || (!n.Cordoned && mayVote(ctx, cl, m.ID))) {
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
	return cl.ValueOf(ctx, client.BrokerResource(id), name)
}

// chooseSuccessors chooses the candidates that get a vote when a voter leaves, so that an odd number of at
// least three voters remains. The choice depends only on the other voters, so a repeated command adds
// no further one. Separate controllers come first, and then the racks with few voters.
func chooseSuccessors(s *ops.Snapshot, leaving int32, candidates []int32) (chosen []int32) {
	running, down := s.OtherVoters(leaving)
	voters := slices.Concat(running, down)
	inRack := func(id int32) (count int) {
		if s.Node(id) == nil {
			return -1
		}
		for _, voter := range voters {
			if n := s.Node(voter); n != nil && n.Rack == s.Node(id).Rack {
				count++
			}
		}
		return count
	}
	for len(candidates) > 0 && (len(voters) < 3 || len(voters)%2 == 0) {
		best := slices.MinFunc(candidates, func(a, b int32) int { return cmp.Or(inRack(a)-inRack(b), cmp.Compare(a, b)) })
		chosen = append(chosen, best)
		voters = append(voters, best)
		candidates = without(candidates, best)
	}
	return chosen
}

// addVoter gives an observer a vote, unless it has one. leaving is a node that must not get the request.
func addVoter(ctx context.Context, cl *client.Cluster, s *ops.Snapshot, id, leaving int32) error {
	s, err := s.WithNewQuorum(ctx, cl)
	if err != nil || s.Votes(id) {
		return err
	}
	m := s.Member(id)
	if m == nil {
		return problem.New(problem.Failed, "not_an_observer", fmt.Sprintf("node %d does not follow the metadata quorum", id),
			"start the node with the settings that name the voters")
	}
	request := kmsg.NewPtrAddRaftVoterRequest()
	request.ClusterID = &s.ClusterID
	request.VoterID = id
	request.VoterDirectoryID = m.Directory
	request.TimeoutMillis = int32(min(cl.Timeout.Milliseconds()/2, 60_000))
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
	s, err := ops.SurveyVotes(ctx, cl)
	if err != nil || !s.Votes(id) {
		return err
	}
	if err := checkRemoval(s, id, nil); err != nil {
		return err
	}
	request := kmsg.NewPtrRemoveRaftVoterRequest()
	request.ClusterID = &s.ClusterID
	request.VoterID = id
	request.VoterDirectoryID = s.Member(id).Directory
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
	s, err := ops.SurveyVotes(ctx, cl)
	if err != nil || len(without(s.Quorum.VoterIDs(), leaving)) >= 3 { // a new leader may still list the leaving node
		return nil, err
	}
	for _, id := range chooseSuccessors(s, leaving, findCandidates(ctx, cl, s, leaving)) {
		if err := addVoter(ctx, cl, s, id, leaving); err != nil {
			return added, err
		}
		added = append(added, id)
	}
	return added, nil
}

// votersSetting returns the setting that names the present voters, with or without their ids.
// It returns "" if an address is unknown.
func votersSetting(ctx context.Context, cl *client.Cluster, withIDs bool) string {
	s, err := new(ops.Snapshot).WithNewQuorum(ctx, cl)
	if err != nil {
		return ""
	}
	name := "controller.quorum.bootstrap.servers"
	var list []string
	for _, m := range s.Quorum.Voters {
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
