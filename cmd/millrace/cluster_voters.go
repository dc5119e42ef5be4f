package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// voterProblem is a weakness of the set of voters of the metadata quorum.
type voterProblem struct {
	what, fix string
	// unavoidable: the cluster has too few nodes for a better quorum
	unavoidable bool
}

// configuredVoters returns the node ids in controller.quorum.voters, by broker. Brokers that do not
// set it, or do not answer, are left out.
func (cl *cluster) configuredVoters(ctx context.Context, brokers []int32) map[int32][]int32 {
	const key = "controller.quorum.voters"
	ctx, cancel := context.WithTimeout(ctx, cl.timeout)
	defer cancel()
	request := kmsg.NewPtrDescribeConfigsRequest()
	for _, id := range brokers {
		one := kmsg.NewDescribeConfigsRequestResource()
		one.ResourceType, one.ResourceName, one.ConfigNames = kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(id)), []string{key}
		request.Resources = append(request.Resources, one)
	}
	all := map[int32][]int32{}
	if len(brokers) == 0 {
		return all
	}
	for _, shard := range cl.raw.RequestSharded(ctx, request) {
		response, ok := shard.Resp.(*kmsg.DescribeConfigsResponse)
		if shard.Err != nil || !ok {
			continue
		}
		for _, r := range response.Resources {
			for _, c := range r.Configs {
				if c.Name == key && c.Value != nil && strings.Contains(*c.Value, "@") {
					all[shard.Meta.NodeID] = idsOfVoters(*c.Value)
				}
			}
		}
	}
	return all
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

// voterProblems compares the voters with the settings of the brokers and with the size of the cluster.
func (q *quorumState) voterProblems(brokers []int32, configured map[int32][]int32) (problems []voterProblem) {
	var voters, differ []int32
	for _, v := range q.Voters {
		voters = append(voters, v.ID)
	}
	for _, id := range brokers {
		if named, ok := configured[id]; ok && !slices.Equal(named, voters) {
			differ = append(differ, id)
		}
	}
	const add = "give the vote to running nodes with kafka-metadata-quorum.sh add-controller"
	if differ != nil {
		problems = append(problems, voterProblem{
			what: fmt.Sprintf("the metadata quorum has %s (%s), but controller.quorum.voters of broker %d names %s",
				counted(len(voters), "voter"), numbers(voters), differ[0], numbers(configured[differ[0]])),
			fix: "start the missing nodes, " + add + ", or correct the setting",
		})
	}
	nodes := slices.Concat(brokers, voters)
	slices.Sort(nodes)
	if count := len(slices.Compact(nodes)); len(voters) < 3 && count > 1 {
		p := voterProblem{what: fmt.Sprintf("the metadata quorum survives no failure of a voter: it has %d (%s), and needs 3", len(voters), numbers(voters)), fix: add}
		if p.unavoidable = count < 3; p.unavoidable {
			p.fix = "add a third node, and " + add
		}
		problems = append(problems, p)
	}
	return problems
}

// votersCheck is the check of doctor for the voters.
func (cl *cluster) votersCheck(ctx context.Context, brokers []int32) check {
	const name = "voters"
	q, err := cl.quorum(ctx)
	switch {
	case err != nil:
		return check{name, unknown, explain(err).message, ""}
	case q == nil:
		return check{name, unknown, "these brokers have no API for it", ""}
	}
	problems := q.voterProblems(brokers, cl.configuredVoters(ctx, brokers))
	if len(problems) == 0 {
		return check{name, healthy, counted(len(q.Voters), "voter"), ""}
	}
	var found []string
	for _, p := range problems {
		found = append(found, p.what)
	}
	return check{name, doubtful, strings.Join(found, "; "), problems[0].fix}
}
