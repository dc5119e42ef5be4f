package clusterinfo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
)

// VoterProblem is a weakness of the set of voters of the metadata quorum.
type VoterProblem struct {
	Text, Fix string
	// harmless is set if the cluster has too few nodes for a better quorum, or only a setting is outdated.
	harmless bool
}

// ConfiguredVoters returns the node ids in controller.quorum.voters, by broker. Brokers that do not
// set it, or do not tell it, are left out. unread is the gap if a broker does not tell it.
func ConfiguredVoters(ctx context.Context, cl *client.Cluster, brokers []int32) (all map[int32][]int32, unread error) {
	const key = "controller.quorum.voters"
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	request := kmsg.NewPtrDescribeConfigsRequest()
	for _, id := range brokers {
		one := kmsg.NewDescribeConfigsRequestResource()
		one.ResourceType, one.ResourceName, one.ConfigNames = kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(id)), []string{key}
		request.Resources = append(request.Resources, one)
	}
	all = map[int32][]int32{}
	if len(brokers) == 0 {
		return all, nil
	}
	for _, shard := range cl.Raw.RequestSharded(ctx, request) {
		response, ok := shard.Resp.(*kmsg.DescribeConfigsResponse)
		if shard.Err != nil || !ok {
			unread = client.Gap(key, cmp.Or(shard.Err, errors.New("no response")))
			continue
		}
		for _, r := range response.Resources {
			if err := kerr.ErrorForCode(r.ErrorCode); client.IsDenial(err) {
				unread = client.Denial("this user may not read " + key + " of the brokers")
			} else if err != nil {
				unread = client.Gap(key, err)
			}
			for _, c := range r.Configs {
				if c.Name == key && c.Value != nil && strings.Contains(*c.Value, "@") {
					all[shard.Meta.NodeID] = idsOfVoters(*c.Value)
				}
			}
		}
	}
	return all, unread
}

// idsOfVoters returns the sorted ids in a list of id@host:port.
func idsOfVoters(list string) (ids []int32) {
	for item := range strings.SplitSeq(list, ",") {
		text, _, _ := strings.Cut(item, "@")
		if id, err := strconv.ParseInt(strings.TrimSpace(text), 10, 32); err == nil {
			ids = append(ids, int32(id))
		}
	}
	slices.Sort(ids)
	return ids
}

// voterProblems compares the voters with the settings of the brokers and with the size of the
// cluster.
func voterProblems(q *client.QuorumState, brokers []int32, configured map[int32][]int32) (problems []VoterProblem) {
	voters := q.VoterIDs()
	var differ []int32
	for _, id := range brokers {
		if named, ok := configured[id]; ok && !slices.Equal(named, voters) {
			differ = append(differ, id)
		}
	}
	add, members := "give the vote to running nodes with millrace cluster voter add ID", slices.Clone(brokers)
	if !slices.ContainsFunc(voters, func(id int32) bool { return slices.Contains(brokers, id) }) {
		add = "give the vote to running nodes that have the controller role with millrace cluster voter add ID"
	}
	for _, c := range q.Controllers(brokers) {
		members = append(members, c.ID)
	}
	if differ != nil {
		// The setting only leads a new node to the cluster. It shows a weakness if the quorum is smaller
		// than the operator wanted, and has either no reserve or a named member without a vote.
		weaker := func(id int32) bool {
			waits := slices.ContainsFunc(configured[id], func(named int32) bool { return slices.Contains(members, named) && !slices.Contains(voters, named) })
			return len(voters) < len(configured[id]) && (len(voters) < 3 || waits)
		}
		at := slices.IndexFunc(differ, weaker)
		id := differ[max(at, 0)]
		p := VoterProblem{
			Text: fmt.Sprintf("the metadata quorum has %s (%s), but controller.quorum.voters of broker %d names %s",
				cli.Counted(len(voters), "voter"), cli.JoinNumbers(voters), id, cli.JoinNumbers(configured[id])),
			Fix: "start the missing nodes, " + add + ", or correct the setting",
		}
		if p.harmless = at < 0; p.harmless {
			p.Fix = "name the present voters in the setting before the next start; millrace cluster voter list shows their addresses"
		}
		problems = append(problems, p)
	}
	nodes := slices.Concat(brokers, voters)
	slices.Sort(nodes)
	if count := len(slices.Compact(nodes)); len(voters) < 3 && count > 1 {
		p := VoterProblem{Text: fmt.Sprintf("the metadata quorum survives no failure of a voter: it has %d (%s), and needs 3",
			len(voters), cli.JoinNumbers(voters)), Fix: add}
		if p.harmless = count < 3; p.harmless {
			p.Fix = "add a third node, and " + add
		}
		problems = append(problems, p)
	}
	return problems
}

// ControllerProblems describes the separate controllers that are down. One without a vote is harmless,
// until an upgrade needs all nodes.
func (s *State) ControllerProblems() (problems []VoterProblem) {
	voters, observers := client.DownControllers(s.Controllers)
	const fix = "start the node; if it is gone for good, run millrace cluster decommission %d"
	if voters != nil {
		problems = append(problems, VoterProblem{
			Text: fmt.Sprintf("%s down (%s)", cli.Counted(len(voters), "controller"), cli.JoinNumbers(voters)), Fix: fmt.Sprintf(fix, voters[0]),
		})
	}
	for _, id := range observers {
		problems = append(problems, VoterProblem{
			Text: fmt.Sprintf("node %d is down, and is still an observer of the metadata quorum", id), Fix: fmt.Sprintf(fix, id), harmless: true,
		})
	}
	return problems
}

// VotersBehind returns the voters that are behind, without those that ControllerProblems names.
func (s *State) VotersBehind() []int32 {
	down, _ := client.DownControllers(s.Controllers)
	return slices.DeleteFunc(s.Quorum.Behind(), func(id int32) bool { return slices.Contains(down, id) })
}
