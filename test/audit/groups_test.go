//go:build linux

package audit

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/wire"
)

// groupMembers is the size of a large group.
const groupMembers = 200

var groupCases = []auditCase{
	{"FindCoordinator", func(r *round) func() { return r.sends(&kmsg.FindCoordinatorRequest{CoordinatorKeys: r.groups}) }},
	{"OffsetCommit-wide", func(r *round) func() {
		r.deleteGroupAfterCase()
		return r.sends(commit(r.name, r.small[:size(2000)]))
	}},
	{"OffsetCommit-pipelined", func(r *round) func() {
		return r.sends(times(size(5000), func(i int) kmsg.Request { return commit(r.groups[i], r.small[i:i+1]) })...)
	}},
	{"OffsetFetch-groups", func(r *round) func() { return r.sends(fetchOffsets(r.groups...)) }},
	{"OffsetFetch-wide", func(r *round) func() {
		r.deleteGroupAfterCase()
		for some := range slices.Chunk(r.all, 2000) {
			r.ask(commit(r.name, some))
		}
		return r.sends(fetchOffsets(r.name))
	}},
	{"OffsetDelete", func(r *round) func() {
		r.ask(commit(r.name, r.small[:size(2000)]))
		return r.sends(withTopics(&kmsg.OffsetDeleteRequest{Group: r.name}, r.small[:size(2000)], nil))
	}},
	{"ListGroups", func(r *round) func() { return r.sends(&kmsg.ListGroupsRequest{}) }},
	{"DescribeGroups", func(r *round) func() {
		return r.sends(&kmsg.DescribeGroupsRequest{Groups: r.groups, IncludeAuthorizedOperations: true})
	}},
	{"DeleteGroups", func(r *round) func() {
		groups := numbered(r.name, size(2000))
		r.askAll(each(groups, func(group string) kmsg.Request { return commit(group, r.small[:1]) }))
		return r.sends(&kmsg.DeleteGroupsRequest{Groups: groups})
	}},

	{"JoinGroup", func(r *round) func() { return r.newClassicGroup().join }},
	{"SyncGroup", func(r *round) func() {
		g := r.newClassicGroup()
		g.join()
		return g.sync
	}},
	{"Heartbeat", func(r *round) func() {
		g := r.newClassicGroup()
		g.join()
		g.sync()
		return r.sends(times(size(10_000), func(i int) kmsg.Request {
			member := g.joined[i%len(g.joined)]
			return &kmsg.HeartbeatRequest{Group: r.name, Generation: member.Generation, MemberID: member.MemberID}
		})...)
	}},
	{"LeaveGroup", func(r *round) func() {
		g := r.newClassicGroup()
		g.join()
		g.sync()
		return r.sends(&kmsg.LeaveGroupRequest{Group: r.name, Members: each(g.joined, func(m *kmsg.JoinGroupResponse) kmsg.LeaveGroupRequestMember {
			return kmsg.LeaveGroupRequestMember{MemberID: m.MemberID}
		})})
	}},

	{"ConsumerGroupHeartbeat-members", func(r *round) func() {
		return r.sends(r.consumerJoins(size(groupMembers), namesOf(r.wide), nil)...)
	}},
	{"ConsumerGroupHeartbeat-topics", func(r *round) func() { return r.sends(r.consumerJoins(10, namesOf(r.small[:size(2000)]), nil)...) }},
	{"ConsumerGroupHeartbeat-regex", func(r *round) func() {
		return r.sends(r.consumerJoins(10, []string{}, kmsg.StringPtr(`app\.orders\..*[0-2]`))...)
	}},
	{"ConsumerGroupDescribe", func(r *round) func() {
		r.askAll(r.consumerJoins(10, namesOf(r.small[:size(2000)]), nil))
		// Tools first try this API for all groups, and then DescribeGroups for the classic ones.
		r.expect(wire.GroupIDNotFound)
		return r.sends(&kmsg.ConsumerGroupDescribeRequest{Groups: append([]string{r.name}, r.groups...), IncludeAuthorizedOperations: true})
	}},

	{"StreamsGroupHeartbeat", func(r *round) func() { return r.sends(r.streamsJoins()...) }},
	{"StreamsGroupDescribe", func(r *round) func() {
		r.askAll(r.streamsJoins())
		return r.sends(&kmsg.StreamsGroupDescribeRequest{Groups: []string{r.name}, IncludeAuthorizedOperations: true})
	}},
	{"StreamsGroupTopologyDescriptionUpdate", func(r *round) func() {
		r.expect(wire.UnsupportedVersion) // the API needs a plugin in Java
		return r.sends(&kmsg.StreamsGroupTopologyDescriptionUpdateRequest{Group: r.name, MemberID: memberID(0)})
	}},
}

func (r *round) deleteGroupAfterCase() {
	r.t.Cleanup(func() { r.ask(&kmsg.DeleteGroupsRequest{Groups: []string{r.name}}) })
}

func fetchOffsets(groups ...string) kmsg.Request {
	return &kmsg.OffsetFetchRequest{Groups: each(groups, func(group string) kmsg.OffsetFetchRequestGroup {
		return kmsg.OffsetFetchRequestGroup{Group: group, MemberEpoch: -1}
	})}
}

// memberID returns an id in the form of a UUID of Kafka.
func memberID(member int) string { return fmt.Sprintf("member%015dA", member) }

// joinRequest is that of a static member, which needs no round trip for its member id. Its session
// lasts longer than the audit.
func joinRequest(group string, member int, topics []topic) *kmsg.JoinGroupRequest {
	subscription := kmsg.ConsumerMemberMetadata{Topics: namesOf(topics)}
	return &kmsg.JoinGroupRequest{Group: group, InstanceID: kmsg.StringPtr(memberID(member)),
		SessionTimeoutMillis: 1_800_000, RebalanceTimeoutMillis: timeoutMs,
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}}}
}

func syncRequest(group string, joined *kmsg.JoinGroupResponse) *kmsg.SyncGroupRequest {
	return &kmsg.SyncGroupRequest{Group: group, Generation: joined.Generation, MemberID: joined.MemberID,
		ProtocolType: joined.ProtocolType, Protocol: joined.Protocol}
}

// classicGroup is a large group with the protocol of JoinGroup and SyncGroup.
type classicGroup struct {
	r       *round
	topics  []topic
	members crowd
	joined  []*kmsg.JoinGroupResponse
}

func (r *round) newClassicGroup() *classicGroup {
	return &classicGroup{r: r, topics: r.small[:size(50)], members: r.crowd(size(groupMembers))}
}

// join brings all members into one generation. The first member has one to itself, and rejoins when
// the coordinator knows all others.
func (g *classicGroup) join() {
	first := joinRequest(g.r.name, 0, g.topics)
	first.MemberID = ask[*kmsg.JoinGroupResponse](g.members[0], first).MemberID
	var others []kmsg.Response
	done := make(chan struct{})
	go func() {
		defer close(done)
		others = g.members[1:].ask(func(i int) kmsg.Request { return joinRequest(g.r.name, i+1, g.topics) })
	}()
	defer func() { <-done }()
	g.r.await("all members to join", func() bool {
		described := ask[*kmsg.DescribeGroupsResponse](g.r.conn, &kmsg.DescribeGroupsRequest{Groups: []string{g.r.name}})
		return len(described.Groups[0].Members) == len(g.members)
	})
	leader := g.members[0].ask(first)
	<-done
	g.joined = each(append([]kmsg.Response{leader}, others...), func(r kmsg.Response) *kmsg.JoinGroupResponse { return r.(*kmsg.JoinGroupResponse) })
}

func (g *classicGroup) sync() {
	assignment := withTopics(&kmsg.ConsumerMemberAssignment{}, g.topics, nil).AppendTo(nil)
	g.members.ask(func(i int) kmsg.Request {
		member := g.joined[i]
		request := syncRequest(g.r.name, member)
		for _, other := range member.Members { // only the leader has this list
			request.GroupAssignment = append(request.GroupAssignment,
				kmsg.SyncGroupRequestGroupAssignment{MemberID: other.MemberID, MemberAssignment: assignment})
		}
		return request
	})
}

// leaveAfterCase sends the last heartbeat of each member after the case. Otherwise their sessions
// would expire during a later one.
func (r *round) leaveAfterCase(members int, heartbeat func(member string) kmsg.Request) {
	r.t.Cleanup(func() {
		r.expect(wire.UnknownMemberID, wire.GroupIDNotFound)
		r.askAll(times(members, func(i int) kmsg.Request { return heartbeat(memberID(i)) }))
	})
}

func (r *round) consumerJoins(members int, topics []string, regex *string) []kmsg.Request {
	r.leaveAfterCase(members, func(member string) kmsg.Request {
		return &kmsg.ConsumerGroupHeartbeatRequest{Group: r.name, MemberID: member, MemberEpoch: -1, RebalanceTimeoutMillis: -1}
	})
	return times(members, func(i int) kmsg.Request {
		return &kmsg.ConsumerGroupHeartbeatRequest{Group: r.name, MemberID: memberID(i), RebalanceTimeoutMillis: timeoutMs,
			SubscribedTopicNames: topics, SubscribedTopicRegex: regex, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
	})
}

func (r *round) streamsJoins() []kmsg.Request {
	members := size(50)
	r.leaveAfterCase(members, func(member string) kmsg.Request {
		return &kmsg.StreamsGroupHeartbeatRequest{Group: r.name, MemberID: member, MemberEpoch: -1, RebalanceTimeoutMillis: -1}
	})
	topology := &kmsg.StreamsGroupHeartbeatRequestTopology{}
	for i, source := range namesOf(slices.Concat(r.wide, r.small[:size(100)])) {
		topology.Subtopologies = append(topology.Subtopologies,
			kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{SubtopologyID: fmt.Sprint(i), SourceTopics: []string{source}})
	}
	none := []kmsg.TaskIDs{}
	return times(members, func(i int) kmsg.Request {
		return &kmsg.StreamsGroupHeartbeatRequest{Group: r.name, MemberID: memberID(i), RebalanceTimeoutMillis: timeoutMs, Topology: topology,
			ProcessID: kmsg.StringPtr(memberID(i)), ActiveTasks: none, StandbyTasks: none, WarmupTasks: none}
	})
}
