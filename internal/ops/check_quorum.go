package ops

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops/problem"
)

// NoController returns the reason why no controller responds, or "".
func (s *Snapshot) NoController() string {
	if s.QuorumErr == nil {
		return ""
	}
	e := problem.Explain(s.QuorumErr)
	if e.Kind == problem.Timeout {
		return "the metadata quorum has no leader, or its leader cannot be reached"
	}
	return e.Message
}

func checkController(s *Snapshot) Result {
	r := Result{Check: OfController, Gaps: []error{s.Gaps.Quorum}}
	switch {
	case s.QuorumErr != nil:
		r.add(Finding{
			Severity: Failing,
			Text:     "no controller responds (" + s.NoController() + ")",
			Remedy:   "a majority of the controllers must run and reach each other; see the logs of the controllers",
			Detail:   "no controller responds, so topics cannot be created or changed",
			Headline: "the cluster has no controller",
		})
	case s.Quorum == nil:
	case slices.Contains(s.allBrokers(), s.Quorum.Leader):
		r.Passed = fmt.Sprintf("broker %d", s.Quorum.Leader)
	default:
		r.Passed = fmt.Sprintf("node %d, a separate controller", s.Quorum.Leader)
	}
	return r
}

func checkVoters(s *Snapshot) Result {
	r := Result{Check: OfVoters}
	switch {
	case s.QuorumErr != nil:
		r.Skipped = problem.Explain(s.QuorumErr).Message
	case s.Gaps.Quorum != nil:
		r.Skipped = "this client may not describe the metadata quorum, or cannot reach its leader"
	case s.Quorum == nil:
		r.Skipped = "these brokers have no API for it"
	}
	if r.Skipped != "" {
		return r
	}
	r.Passed = text.Counted(len(s.Quorum.Voters), "voter")
	r.Findings = slices.Concat(s.absentMembers(), s.VoterSetFindings())
	// The setting tells whether a broker without a vote should have one.
	switch gap := s.Gaps.ConfiguredVoters; {
	case gap == nil:
	case slices.ContainsFunc(s.IDs(), func(id int32) bool { return !s.Votes(id) }):
		r.Gaps = []error{gap}
	default:
		r.Caveat = "each broker votes, but " + problem.Explain(gap).Message
	}
	return r
}

// absentMembers finds the members of the quorum that are down or behind. One without a vote is only
// a weakness, until an upgrade needs all nodes.
func (s *Snapshot) absentMembers() (found []Finding) {
	const remedy = "start the node; if it is gone for good, run millrace cluster decommission %d"
	voters, observers := client.DownControllers(s.Controllers)
	if voters != nil {
		headline := fmt.Sprintf("controller %d is down", voters[0])
		if len(voters) > 1 {
			headline = fmt.Sprintf("controllers %s are down", text.Ranges(voters))
		}
		found = append(found, Finding{
			Severity: Degraded, Text: countAndList(voters, "controller", "down"), Remedy: fmt.Sprintf(remedy, voters[0]), Headline: headline,
		})
	}
	if behind := slices.DeleteFunc(s.Quorum.Behind(), func(id int32) bool { return slices.Contains(voters, id) }); len(behind) > 0 {
		found = append(found, Finding{
			Severity: Degraded,
			Text:     countAndList(behind, "voter", "behind in the metadata quorum"),
			Remedy:   fmt.Sprintf("start the node or see its log; if it is gone for good, run millrace cluster decommission %d", behind[0]),
			Headline: oneOrCount(behind, "voter", "is behind", "are behind"),
		})
	}
	for _, id := range observers {
		f := Finding{
			Severity: Weak,
			Remedy:   fmt.Sprintf(remedy, id),
			Detail:   fmt.Sprintf("node %d is down, and is still an observer of the metadata quorum", id),
			Headline: fmt.Sprintf("controller %d is down", id),
		}
		f.Text = f.Detail + "; " + f.Remedy
		found = append(found, f)
	}
	return found
}

// VoterSetFindings compares the voters with the settings of the brokers, and with the size of the
// cluster.
func (s *Snapshot) VoterSetFindings() (found []Finding) {
	if s.Quorum == nil {
		return nil
	}
	voters, brokers := s.Quorum.VoterIDs(), s.allBrokers()
	add := "give the vote to running nodes with millrace cluster voter add ID"
	if !slices.ContainsFunc(brokers, s.Votes) {
		add = "give the vote to running nodes that have the controller role with millrace cluster voter add ID"
	}
	if id, weakens := s.brokerWithOtherVoters(); id >= 0 {
		f := Finding{
			Severity: Degraded,
			Text: fmt.Sprintf("the metadata quorum has %s (%s), but controller.quorum.voters of broker %d names %s",
				text.Counted(len(voters), "voter"), text.JoinNumbers(voters), id, text.JoinNumbers(s.ConfiguredVoters[id])),
			Remedy: "start the missing nodes, " + add + ", or correct the setting",
		}
		if !weakens {
			f.Severity = Weak
			f.Remedy = "name the present voters in the setting before the next start; millrace cluster voter list shows their addresses"
		}
		found = append(found, f)
	}
	nodes := slices.Compact(slices.Sorted(slices.Values(slices.Concat(brokers, voters))))
	if len(voters) < 3 && len(nodes) > 1 {
		f := Finding{
			Severity: Degraded,
			Text:     fmt.Sprintf("the metadata quorum survives no failure of a voter: it has %d (%s), and needs 3", len(voters), text.JoinNumbers(voters)),
			Remedy:   add,
		}
		if len(nodes) < 3 {
			f.Severity, f.Remedy = Weak, "add a third node, and "+add
		}
		found = append(found, f)
	}
	return found
}

// brokerWithOtherVoters returns a broker whose setting names other voters than the quorum has, or -1.
// The setting only leads a new node to the cluster. The difference weakens the quorum if that is
// smaller than the operator wanted, and has either no reserve or a named member without a vote.
func (s *Snapshot) brokerWithOtherVoters() (broker int32, weakens bool) {
	voters := s.Quorum.VoterIDs()
	lacksVote := func(id int32) bool {
		return !s.Votes(id) && (slices.Contains(s.allBrokers(), id) || s.Member(id) != nil)
	}
	broker = -1
	for _, id := range s.IDs() {
		named, set := s.ConfiguredVoters[id]
		switch {
		case !set || slices.Equal(named, voters):
		case len(voters) < len(named) && (len(voters) < 3 || slices.ContainsFunc(named, lacksVote)):
			return id, true
		case broker < 0:
			broker = id
		}
	}
	return broker, false
}
