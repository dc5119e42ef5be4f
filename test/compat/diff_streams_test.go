//go:build compat

package compat

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/meta"
)

var streamsConversations = []talking{
	{name: "streams-life0", speak: func(c *talk) { streamsLife(c, 0) }},
	{name: "streams-life1", speak: func(c *talk) { streamsLife(c, 1) }},
	{name: "streams-standby", speak: streamsStandby},
	{name: "streams-static", speak: streamsStatic},
	{name: "streams-topics", speak: streamsTopics},
	{name: "streams-refusals", speak: streamsRefusals},
	{name: "streams-names", speak: streamsNames},
}

type subtopology = kmsg.StreamsGroupHeartbeatRequestTopologySubtopology

// thread is a member of a streams group. It remembers its epoch and its last assignment.
type thread struct {
	*speaker
	group           string
	v               int16
	topology        []subtopology
	instance        *string
	process         string
	endpoint        *kmsg.StreamsGroupHeartbeatRequestUserEndpoint
	epoch           int32
	endpoints       int32 // epoch of the endpoint information
	active, standby []kmsg.TaskIDs
}

// streamsGroup returns a group that assigns without delay, and has Kafka's heartbeat interval.
func (c *talk) streamsGroup(name string, settings ...string) string {
	group := c.own(name)
	c.configureGroup(group, append([]string{"streams.heartbeat.interval.ms=5000", "streams.assignment.interval.ms=0", "streams.initial.rebalance.delay.ms=0"}, settings...)...)
	return group
}

// configureGroup changes settings of a group, and waits until they are in force. Kafka describes a
// setting before its coordinators know it. It publishes one change after the other, so a later
// change shows that they do.
func (c *talk) configureGroup(group string, settings ...string) {
	c.changeGroup(group, settings...)
	c.groupChanges++
	c.changeGroup(c.own("later"), "streams.acceptable.recovery.lag="+itoa(c.groupChanges))
}

// changeGroup changes settings of a group, and waits until the broker describes the last one.
func (c *talk) changeGroup(group string, settings ...string) {
	c.quiet(1, changes(kmsg.ConfigResourceTypeGroupConfig, group, settings...))
	name, value, _ := strings.Cut(settings[len(settings)-1], "=")
	until(c.speaker, name, 4, describeConfigs(kmsg.ConfigResourceTypeGroupConfig, group, name), func(r *kmsg.DescribeConfigsResponse) bool {
		return len(r.Resources) == 1 && slices.ContainsFunc(r.Resources[0].Configs, func(s kmsg.DescribeConfigsResponseResourceConfig) bool {
			return s.Source == kmsg.ConfigSourceGroupConfig && s.Value != nil && *s.Value == value
		})
	})
}

// awaitCoordinator waits until Kafka has told its group coordinator of the topics that the broker
// knows. Kafka publishes one change after the other, so it is enough to see a later one. The name
// must be new in the conversation.
func (c *talk) awaitCoordinator(name string) { c.streamsGroup(name) }

func (c *talk) thread(name, group string, topology ...subtopology) *thread {
	return &thread{speaker: c.as(name), group: group, v: 1, topology: topology, process: "process of " + name}
}

func (m *thread) heartbeat(epoch int32) *kmsg.StreamsGroupHeartbeatRequest {
	r := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	r.Group = m.group
	r.MemberID = m.id
	r.MemberEpoch = epoch
	r.InstanceID = m.instance
	r.EndpointInformationEpoch = m.endpoints
	return r
}

func (m *thread) join() *kmsg.StreamsGroupHeartbeatRequest {
	r := owning(m.heartbeat(0), nil, nil)
	r.RebalanceTimeoutMillis = 60_000
	r.ProcessID = &m.process
	r.UserEndpoint = m.endpoint
	r.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: slices.Clone(m.topology)}
	return r
}

func owning(r *kmsg.StreamsGroupHeartbeatRequest, active, standby []kmsg.TaskIDs) *kmsg.StreamsGroupHeartbeatRequest {
	r.ActiveTasks = append([]kmsg.TaskIDs{}, active...)
	r.StandbyTasks = append([]kmsg.TaskIDs{}, standby...)
	r.WarmupTasks = []kmsg.TaskIDs{}
	return r
}

// say sends a heartbeat, and keeps what a successful response tells.
func (m *thread) say(label string, r *kmsg.StreamsGroupHeartbeatRequest) {
	a := answered[*kmsg.StreamsGroupHeartbeatResponse](m.speaker, m.id+" "+label, m.v, r)
	if a.ErrorCode != 0 {
		return
	}
	m.epoch, m.endpoints = a.MemberEpoch, a.EndpointInformationEpoch
	if a.ActiveTasks != nil {
		m.active, m.standby = a.ActiveTasks, a.StandbyTasks
	}
}

func (m *thread) joins()            { m.say("joins", m.join()) }
func (m *thread) beat(label string) { m.say(label, m.heartbeat(m.epoch)) }

// confirms reports the last assignment as owned.
func (m *thread) confirms() { m.say("confirms", owning(m.heartbeat(m.epoch), m.active, m.standby)) }

func (m *thread) commit(label string, version int16, epoch int32, topic string, partition int32) {
	r := commitOf(m.group, topic, partition, 0)
	r.MemberID, r.Generation = m.id, epoch
	m.ask(m.id+" "+label, version, r)
}

func describeStreams(groups ...string) *kmsg.StreamsGroupDescribeRequest {
	r := kmsg.NewPtrStreamsGroupDescribeRequest()
	r.Groups = groups
	return r
}

// counting returns a topology that repartitions a topic and keeps a store.
func (c *talk) counting(source string) []subtopology {
	repartition := kmsg.TopicInfo{Topic: c.own("repartition")}
	changelog := kmsg.TopicInfo{Topic: c.own("changelog"), Configs: []kmsg.TopicInfoConfig{{Key: "cleanup.policy", Value: "compact"}}}
	return []subtopology{
		{SubtopologyID: "0", SourceTopics: []string{source}, RepartitionSinkTopics: []string{repartition.Topic}},
		{SubtopologyID: "1", RepartitionSourceTopics: []kmsg.TopicInfo{repartition}, StateChangelogTopics: []kmsg.TopicInfo{changelog}},
	}
}

// streamsLife follows a group from its first member to its deletion.
func streamsLife(c *talk, v int16) {
	in, group := c.topic("in", 2), c.streamsGroup("g")
	c.topic("repartition", 2)
	c.topic("changelog", 2)
	a, b := c.thread("a", group, c.counting(in)...), c.thread("b", group, c.counting(in)...)
	a.v = v
	b.v = v
	a.endpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: "a.example", Port: 7070}
	describe := func(label string) { c.ask(label, v, describeStreams(group)) }
	a.joins()
	a.confirms()
	first := a.epoch
	describe("one member")
	c.askList("one member", 5, kmsg.NewPtrListGroupsRequest())
	b.joins()
	a.beat("must revoke")
	a.beat("does not say what it owns")
	b.beat("waits")
	describe("during the revocation")
	a.commit("commits a task that it must revoke", 9, a.epoch, in, 1)
	a.confirms()
	b.beat("gets its tasks")
	b.confirms()
	a.beat("learns nothing new")
	a.say("repeats after a lost response", owning(a.heartbeat(first), a.active, nil))
	a.say("has an old epoch", a.heartbeat(first))
	a.say("has a future epoch", a.heartbeat(99))
	offsets := a.heartbeat(a.epoch)
	offsets.TaskOffsets, offsets.TaskEndOffsets = []kmsg.TaskOffset{{SubtopologyID: "1", Offset: 5}}, []kmsg.TaskOffset{{SubtopologyID: "1", Offset: 9}}
	a.say("reports offsets", offsets)
	all := describeStreams(group)
	all.IncludeAuthorizedOperations, all.IncludeTopologyDescription = true, true
	c.ask("two members", v, all)

	a.commit("commits", 9, a.epoch, in, 0)
	a.commit("commits a kept task with an old epoch", 9, first, in, 0)
	a.commit("commits a lost task with an old epoch", 9, first, in, 1)
	b.commit("commits a new task with an old epoch", 9, first, in, 1)
	a.commit("commits with a future epoch", 9, 99, in, 0)
	a.commit("commits with an old version", 8, a.epoch, in, 0)
	c.ask("by a stranger", 9, commitOf(group, in, 0, 0))
	for _, epoch := range []int32{a.epoch, first} {
		r := offsetsOf(9, group, in)
		r.Groups[0].MemberID, r.Groups[0].MemberEpoch = &a.id, epoch
		a.ask(fmt.Sprint("with epoch ", epoch), 9, r)
	}
	forget := kmsg.NewPtrOffsetDeleteRequest()
	forget.Group, forget.Topics = group, []kmsg.OffsetDeleteRequestTopic{{Topic: in, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}}
	c.ask("of a source topic", 0, forget)
	c.ask("with members", 2, deletionOf(group))

	fatal := b.heartbeat(-1)
	fatal.ShutdownApplication = true
	b.say("leaves after a fatal error", fatal)
	a.beat("shall shut down")
	a.say("leaves", a.heartbeat(-1))
	describe("without members")
	b.joins()
	b.say("leaves", b.heartbeat(-1))
	c.ask("without members", 0, forget)
	c.ask("without members", 2, deletionOf(group))
	describe("after the deletion")
}

func streamsStandby(c *talk) {
	in, group := c.topic("in", 1), c.streamsGroup("g", "streams.num.standby.replicas=1")
	topology := subtopology{SubtopologyID: "0", SourceTopics: []string{in}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: c.topic("changelog", 1)}}}
	a, b := c.thread("a", group, topology), c.thread("b", group, topology)
	a.joins()
	b.joins()
	a.confirms()
	b.confirms()
	c.ask("with a standby", 1, describeStreams(group))
	a.say("leaves", a.heartbeat(-1))
	b.beat("is promoted")
	b.confirms()
	a.joins()
	a.confirms()
	c.configureGroup(group, "streams.num.standby.replicas=0", "streams.rack.aware.assignment.tags=zone")
	a.beat("loses its standby, and lacks a tag")
	a.confirms()
	tagged := a.heartbeat(a.epoch)
	tagged.ClientTags = []kmsg.StreamsGroupHeartbeatRequestClientTag{{Key: "zone", Value: "west"}}
	a.say("sends the tag", tagged)
	c.ask("without a standby", 1, describeStreams(group))
}

func streamsStatic(c *talk) {
	in, group := c.topic("in", 2), c.streamsGroup("g")
	topology := subtopology{SubtopologyID: "0", SourceTopics: []string{in}}
	a, again := c.thread("a", group, topology), c.thread("again", group, topology)
	a.instance = ptr("one")
	again.instance = ptr("one")
	again.process = a.process
	a.joins()
	again.say("joins too early", again.join())
	again.say("uses the instance of another member", again.heartbeat(a.epoch))
	unknown := a.heartbeat(a.epoch)
	unknown.InstanceID = ptr("two")
	a.say("names an unknown instance", unknown)
	a.say("will be back", a.heartbeat(-2))
	c.ask("while the member is away", 1, describeStreams(group))
	again.joins()
	again.confirms()
	a.say("was replaced", a.heartbeat(again.epoch))
	c.ask("after its return", 1, describeStreams(group))
	again.say("leaves", again.heartbeat(-1))
}

// streamsTopics follows a group whose topics are missing, are created, and stop fitting.
func streamsTopics(c *talk) {
	group := c.streamsGroup("g")
	a := c.thread("a", group, c.counting(c.own("in"))...)
	a.joins()
	c.ask("without its source", 1, describeStreams(group))
	c.topic("in", 2)
	// The coordinator of Kafka may see a topic a moment after the broker.
	seen := func(what string, status int8) {
		until(a.speaker, what, 1, owning(a.heartbeat(a.epoch), nil, nil), func(r *kmsg.StreamsGroupHeartbeatResponse) bool {
			a.epoch = max(a.epoch, r.MemberEpoch)
			return len(r.Status) == 1 && r.Status[0].StatusCode == status
		})
	}
	seen("missing internal topics", int8(3))
	c.awaitTopic(c.own("repartition"), 2)
	c.awaitTopic(c.own("changelog"), 2)
	c.ask("of the changelog", 4, describeConfigs(kmsg.ConfigResourceTypeTopic, c.own("changelog"), "cleanup.policy"))
	c.awaitCoordinator("created")
	a.beat("gets its tasks")
	a.quiet(1, owning(a.heartbeat(a.epoch), a.active, nil))
	a.say("owns an unknown subtopology", owning(a.heartbeat(a.epoch), []kmsg.TaskIDs{{SubtopologyID: "7", Partitions: []int32{0}}}, nil))
	a.say("owns an unknown task", owning(a.heartbeat(a.epoch), nil, []kmsg.TaskIDs{{SubtopologyID: "1", Partitions: []int32{2}}}))
	c.quiet(3, morePartitions(c.own("in"), 3))
	c.awaitTopic(c.own("in"), 3)
	c.awaitCoordinator("grown")
	a.beat("after the source has grown")
	a.confirms()
	c.ask("after the source has grown", 1, describeStreams(group))

	left, right := c.topic("left", 1), c.topic("right", 2)
	join := subtopology{SubtopologyID: "0", SourceTopics: []string{left, right},
		CopartitionGroups: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup{{SourceTopics: []int16{0, 1}}}}
	c.thread("b", c.streamsGroup("join"), join).joins()
	delayed := c.streamsGroup("delayed")
	c.configureGroup(delayed, "streams.initial.rebalance.delay.ms=600000")
	c.thread("c", delayed, subtopology{SubtopologyID: "0", SourceTopics: []string{left}}).joins()
	c.ask("during the initial delay", 1, describeStreams(delayed))
}

func streamsRefusals(c *talk) {
	in, group := c.topic("in", 1), c.streamsGroup("g")
	a := c.thread("a", group, subtopology{SubtopologyID: "0", SourceTopics: []string{in}})
	type request = kmsg.StreamsGroupHeartbeatRequest
	first := func(r *request) *subtopology { return &r.Topology.Subtopologies[0] }
	for _, x := range []struct {
		label string
		edit  func(r *request)
	}{
		{"no group", func(r *request) { r.Group = "" }},
		{"no member", func(r *request) { r.MemberID = "" }},
		{"an empty instance", func(r *request) { r.InstanceID = ptr("") }},
		{"an empty rack", func(r *request) { r.RackID = ptr("") }},
		{"no rebalance timeout", func(r *request) { r.RebalanceTimeoutMillis = -1 }},
		{"no topology", func(r *request) { r.Topology = nil }},
		{"null active tasks", func(r *request) { r.ActiveTasks = nil }},
		{"standby tasks", func(r *request) { r.StandbyTasks = []kmsg.TaskIDs{{SubtopologyID: "0"}} }},
		{"null warm-up tasks", func(r *request) { r.WarmupTasks = nil }},
		{"a regular expression", func(r *request) { first(r).SourceTopicRegex = []string{"in.*"} }},
		{"an internal topic of Kafka", func(r *request) { first(r).SourceTopics = []string{"__consumer_offsets"} }},
		{"an invalid name", func(r *request) { first(r).RepartitionSinkTopics = []string{"no/name"} }},
		{"a changelog with partitions", func(r *request) { first(r).StateChangelogTopics = []kmsg.TopicInfo{{Topic: "log", NumPartitions: 1}} }},
		{"a topic that nothing writes", func(r *request) { first(r).RepartitionSourceTopics = []kmsg.TopicInfo{{Topic: "unwritten"}} }},
		{"no source", func(r *request) { first(r).SourceTopics = nil }},
		{"a topology and an epoch", func(r *request) { r.MemberEpoch = 1 }},
		{"epoch -2 and no instance", func(r *request) { r.MemberEpoch, r.Topology = -2, nil }},
		{"epoch -3", func(r *request) { r.MemberEpoch, r.Topology = -3, nil }},
		{"an epoch, before the group exists", func(r *request) { r.MemberEpoch, r.Topology = 1, nil }},
	} {
		r := a.join()
		x.edit(r)
		a.say("comes with "+x.label, r)
	}
	a.say("leaves before the group exists", a.heartbeat(-1))
	c.ask("after the refusals", 1, describeStreams(group, ""))

	newer := a.join()
	newer.Topology.Epoch = 5
	a.say("joins with topology epoch 5", newer)
	partial := owning(a.heartbeat(a.epoch), a.active, nil)
	partial.StandbyTasks = nil
	a.say("sends two of three lists", partial)
	b := c.thread("b", group, a.topology...)
	b.say("is unknown", b.heartbeat(a.epoch))
	b.say("leaves, and is unknown", b.heartbeat(-1))
	newer = b.join()
	newer.Topology.Epoch = 6
	b.say("has a higher topology epoch", newer)
	newer.Topology.Epoch, first(newer).SubtopologyID = 5, "other"
	b.say("has another topology", newer)
	b.say("has a lower topology epoch", b.join())
	push := kmsg.NewPtrStreamsGroupTopologyDescriptionUpdateRequest()
	push.Group = group
	push.MemberID = a.id
	push.TopologyEpoch = 5
	a.ask("without a plugin", 0, push)
}

// streamsNames lets groups of other types meet a streams group with the same name.
func streamsNames(c *talk) {
	in, group := c.topic("in", 1), c.streamsGroup("g")
	c.quiet(8, commitOf(group, in, 0, 7))
	c.ask("of a group with only offsets", 1, describeStreams(group))
	a := c.thread("a", group, subtopology{SubtopologyID: "0", SourceTopics: []string{in}})
	a.joins()
	c.ask("that the streams group has taken over", 8, offsetsOf(8, group, in))
	c.ask("of a streams group", 5, describeGroups(group))
	c.ask("of a streams group", 6, describeGroups(group))
	consumer := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	consumer.Group = group
	consumer.MemberID = "consumer"
	consumer.RebalanceTimeoutMillis = 60_000
	consumer.SubscribedTopicNames, consumer.Topics = []string{in}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	c.ask("into a streams group", 1, consumer)
	classic := c.member("classic", group, 3)
	classic.ask("into a streams group", 3, classic.join())
	a.say("leaves", a.heartbeat(-1))
	c.ask("into an empty streams group", 1, consumer)
	classic.joined(classic.joining("into an empty streams group"))
	a.say("joins a classic group", a.join())
	c.ask("that the classic group has taken over", 8, offsetsOf(8, group, in))
}

// streamsKeys lists the APIs whose permissions streamsRights compares.
var streamsKeys = []int16{88, 89, 93}

// streamsRights joins and describes a streams group with too few rights.
func streamsRights(c *talk) {
	c.awaitCoordinators()
	in, group := c.topic("in", 1), c.streamsGroup("g")
	poor := c.thread("poor", group, c.counting(in)...)
	var acls []kmsg.CreateACLsRequestCreation
	try := func(label string, more ...kmsg.CreateACLsRequestCreation) {
		acls = append(acls, more...)
		c.grant(acls...)
		poor.say("joins "+label, poor.join())
		poor.ask(label, 1, describeStreams(group))
		push := kmsg.NewPtrStreamsGroupTopologyDescriptionUpdateRequest()
		push.Group, push.MemberID = group, poor.id
		poor.ask(label, 0, push)
	}
	try("without rights")
	try("with DESCRIBE on the group", aclOf(meta.ACLGroup, meta.LiteralPattern, group, meta.OpDescribe, meta.Allow))
	try("with READ on the group", aclOf(meta.ACLGroup, meta.LiteralPattern, group, meta.OpRead, meta.Allow))
	try("with DESCRIBE on the source", aclOf(meta.ACLTopic, meta.LiteralPattern, in, meta.OpDescribe, meta.Allow))
	c.topic("repartition", 1)
	try("with DESCRIBE on all topics", aclOf(meta.ACLTopic, meta.PrefixedPattern, c.own(""), meta.OpDescribe, meta.Allow))
	c.grant(acls[:3]...)
	poor.ask("with a hidden topic", 1, describeStreams(group))
	c.grant(append(acls, aclOf(meta.ACLTopic, meta.LiteralPattern, c.own("changelog"), meta.OpCreate, meta.Allow))...)
	poor.beat("with CREATE on the changelog")
	c.awaitTopic(c.own("changelog"), 1)
}
