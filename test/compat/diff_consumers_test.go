//go:build compat

package compat

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var consumerConversations = []talking{
	{name: "consumer-life0", speak: func(c *talk) { consumerLife(c, 0) }},
	{name: "consumer-life1", speak: func(c *talk) { consumerLife(c, 1) }},
	{name: "consumer-refusals", speak: consumerRefusals},
	{name: "consumer-static", speak: consumerStatic},
	{name: "consumer-offsets", speak: consumerOffsets},
	{name: "consumer-topics", speak: consumerTopics},
	{name: "consumer-migration", speak: consumerMigration},
	{name: "consumer-settings", speak: groupSettings},
}

// consumer is a member of a consumer group (KIP-848). It asks for the range assignor, whose result
// does not depend on the order of a hash table.
type consumer struct {
	*speaker
	group    string
	v        int16
	topics   []string
	instance *string
	epoch    int32
	assigned []kmsg.ConsumerGroupHeartbeatRequestTopic
}

// consumerGroup returns a group that assigns without delay, and has Kafka's heartbeat interval.
func (c *talk) consumerGroup(name string) string {
	c.configureGroup(c.own(name), "consumer.heartbeat.interval.ms=5000", "consumer.assignment.interval.ms=0")
	return c.own(name)
}

func (c *talk) consumer(name, group string, topics ...string) *consumer {
	return &consumer{speaker: c.as(name), group: group, v: 1, topics: topics}
}

func (m *consumer) heartbeat(epoch int32) *kmsg.ConsumerGroupHeartbeatRequest {
	r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	r.Group = m.group
	r.MemberID = m.id
	r.MemberEpoch = epoch
	r.InstanceID = m.instance
	return r
}

func (m *consumer) join() *kmsg.ConsumerGroupHeartbeatRequest {
	r := m.heartbeat(0)
	r.RebalanceTimeoutMillis = 60_000
	r.SubscribedTopicNames = m.topics
	r.ServerAssignor = ptr("range")
	r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	return r
}

// report returns a heartbeat that reports the last assignment as owned.
func (m *consumer) report(epoch int32) *kmsg.ConsumerGroupHeartbeatRequest {
	r := m.heartbeat(epoch)
	r.Topics = append([]kmsg.ConsumerGroupHeartbeatRequestTopic{}, m.assigned...)
	return r
}

// say sends a heartbeat, and keeps the epoch and the assignment of the answer.
func (m *consumer) say(label string, r *kmsg.ConsumerGroupHeartbeatRequest) {
	m.keep(answered[*kmsg.ConsumerGroupHeartbeatResponse](m.speaker, m.id+" "+label, m.v, r))
}

// await sends heartbeats until the member has a number of partitions. Kafka's coordinator learns of
// a changed topic later than its Metadata responses do.
func (m *consumer) await(partitions int) {
	m.keep(until(m.speaker, "new partitions", m.v, m.report(m.epoch), func(r *kmsg.ConsumerGroupHeartbeatResponse) bool {
		n := 0
		if r.Assignment != nil {
			for _, t := range r.Assignment.Topics {
				n += len(t.Partitions)
			}
		}
		return n == partitions
	}))
}

func (m *consumer) keep(got *kmsg.ConsumerGroupHeartbeatResponse) {
	if got.ErrorCode == 0 {
		m.epoch = got.MemberEpoch
	}
	if got.Assignment != nil {
		m.assigned = nil
		for _, t := range got.Assignment.Topics {
			m.assigned = append(m.assigned, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
		}
	}
}

func (m *consumer) beat(label string) { m.say(label, m.report(m.epoch)) }

func (c *talk) describeConsumers(label string, v int16, groups ...string) {
	c.ask(label, v, &kmsg.ConsumerGroupDescribeRequest{Groups: groups, IncludeAuthorizedOperations: true})
}

func consumerLife(c *talk, v int16) {
	topic, group := c.topic("t", 3), c.consumerGroup("g")
	a, b := c.consumer("a", group, topic), c.consumer("b", group, topic)
	a.v, b.v = v, v
	first := a.join()
	first.RackID = ptr("rack")
	a.say("joins", first)
	a.say("does not report its partitions", a.heartbeat(a.epoch))
	a.beat("reports them")
	a.say("is idle", a.heartbeat(a.epoch))
	c.describeConsumers("stable", v, group, c.own("none"))
	c.ask("as a classic group", 6, describeGroups(group))
	c.ask("as a classic group", 5, describeGroups(group))
	c.askList("by its type", 5, &kmsg.ListGroupsRequest{TypesFilter: []string{"Consumer"}, StatesFilter: []string{"stable"}})
	c.ask("with members", 2, deletionOf(group))

	b.say("joins", b.join())
	a.say("must revoke", a.heartbeat(a.epoch))
	b.beat("waits")
	c.describeConsumers("reconciling", v, group)
	was := a.epoch
	a.beat("has revoked")
	b.beat("gets the partition")
	b.beat("reports it")
	a.say("has lost the last answer", a.report(was))
	a.say("the same, without partitions", a.heartbeat(was))
	a.say("an older epoch", a.report(was-1))
	a.say("an epoch to come", a.report(a.epoch+1))
	full := a.report(a.epoch)
	full.RebalanceTimeoutMillis, full.SubscribedTopicNames = 60_000, a.topics
	a.say("sends all fields", full)
	a.say("joins again", a.join())

	b.say("leaves", b.heartbeat(-1))
	c.describeConsumers("assigning", v, group)
	a.beat("gets all")
	b.say("has left", b.heartbeat(3))
	a.say("leaves", a.heartbeat(-1))
	c.describeConsumers("empty", v, group)
	c.ask("without members", 2, deletionOf(group))
	c.describeConsumers("deleted", v, group)
}

func consumerRefusals(c *talk) {
	topic, group := c.topic("t", 1), c.consumerGroup("g")
	m := c.consumer("a", group, topic)
	m.say("of no group", m.heartbeat(1))
	m.say("leaves no group", m.heartbeat(-1))
	type request = kmsg.ConsumerGroupHeartbeatRequest
	for _, one := range []struct {
		label  string
		change func(r *request)
	}{
		{"no group", func(r *request) { r.Group = "" }},
		{"a blank group", func(r *request) { r.Group = " " }},
		{"no member", func(r *request) { r.MemberID = "" }},
		{"an empty instance", func(r *request) { r.InstanceID = ptr("") }},
		{"an empty rack", func(r *request) { r.RackID = ptr("") }},
		{"no time-out", func(r *request) { r.RebalanceTimeoutMillis = -1 }},
		{"null partitions", func(r *request) { r.Topics = nil }},
		{"partitions", func(r *request) { r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{{Partitions: []int32{0}}} }},
		{"no subscription", func(r *request) { r.SubscribedTopicNames = nil }},
		{"an unknown assignor", func(r *request) { r.ServerAssignor = ptr("fair") }},
		{"epoch -2", func(r *request) { r.MemberEpoch = -2 }},
		{"epoch -3", func(r *request) { r.MemberEpoch = -3 }},
		{"a bad expression", func(r *request) { r.SubscribedTopicRegex = ptr("(") }},
	} {
		r := m.join()
		one.change(r)
		m.say("with "+one.label, r)
	}
	c.describeConsumers("after the refusals", 1, group, "")
	m.say("joins", m.join())
	stranger := c.consumer("b", group, topic)
	stranger.say("is unknown", stranger.heartbeat(2))
	stranger.say("leaves", stranger.heartbeat(-1))
}

func consumerStatic(c *talk) {
	topic, group := c.topic("t", 2), c.consumerGroup("g")
	a, next := c.consumer("a", group, topic), c.consumer("next", group, topic)
	a.instance, next.instance = ptr("i"), ptr("i")
	a.say("joins", a.join())
	a.beat("reports")
	next.say("joins too early", next.join())
	next.say("is not the member", next.heartbeat(a.epoch))
	next.say("cannot leave for it", next.heartbeat(-2))
	a.say("joins twice", a.join())
	a.say("goes away", a.heartbeat(-2))
	c.describeConsumers("away", 1, group)
	next.say("takes over", next.join())
	a.say("is fenced", a.heartbeat(next.epoch))
	c.describeConsumers("taken over", 1, group)
	a.instance = ptr("j")
	a.say("of an unknown instance", a.heartbeat(next.epoch))
	c.ask("by an operator", 5, &kmsg.LeaveGroupRequest{Group: group, Members: []kmsg.LeaveGroupRequestMember{{InstanceID: ptr("i")}, {InstanceID: ptr("j")}}})
	c.describeConsumers("removed", 1, group)
}

func consumerOffsets(c *talk) {
	topic := c.topic("t", 2)
	other := c.topic("u", 1)
	group := c.consumerGroup("g")
	c.ask("before the members", 9, commitOf(group, other, 0, 1))
	a, b := c.consumer("a", group, topic), c.consumer("b", group, topic)
	a.say("joins", a.join())
	old := a.epoch
	b.say("joins", b.join())
	a.beat("must revoke")
	a.beat("has revoked")
	for _, one := range []struct {
		label, member    string
		epoch, partition int32
	}{
		{"its epoch", "a", a.epoch, 0}, {"its epoch and another's partition", "a", a.epoch, 1}, {"an old epoch", "a", old, 0},
		{"an old epoch and a revoked partition", "a", old, 1}, {"an epoch before its partition", "a", old - 1, 0}, {"an epoch to come", "a", a.epoch + 1, 0},
		{"an unknown member", "nobody", a.epoch, 0}, {"no member", "", -1, 0},
	} {
		for _, v := range []int16{8, 9} {
			r := commitOf(group, topic, one.partition, 5)
			r.MemberID, r.Generation = one.member, one.epoch
			c.ask(one.label, v, r)
		}
		fetch := offsetsOf(9, group, topic)
		fetch.Groups[0].Topics[0].Partitions = []int32{one.partition}
		fetch.Groups[0].MemberEpoch = one.epoch
		if one.member != "" {
			fetch.Groups[0].MemberID = &one.member
		}
		c.ask(one.label, 9, fetch)
		for _, v := range []int16{5, 6} {
			w := c.writer(strings.ReplaceAll(one.label, " ", "-") + itoa(int(v)))
			w.open()
			r := w.offsets(v, group, topic, one.partition, 7)
			r.MemberID, r.Generation = one.member, one.epoch
			c.ask(one.label, v, r)
		}
	}
	partitions := []kmsg.OffsetDeleteRequestTopicPartition{{}}
	c.ask("of a subscribed and another topic", 0, &kmsg.OffsetDeleteRequest{Group: group,
		Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: topic, Partitions: partitions}, {Topic: other, Partitions: partitions}}})
}

// consumerTopics follows a member whose subscription and topics change.
func consumerTopics(c *talk) {
	topic := c.topic("t", 1)
	later := c.own("later")
	group := c.consumerGroup("g")
	m := c.consumer("a", group, topic, later)
	first := m.join()
	first.ServerAssignor = nil
	m.say("joins", first)
	c.topic("later", 1)
	m.await(2)
	m.beat("reports a new topic")
	subscribe := func(label string, topics ...string) {
		r := m.report(m.epoch)
		r.SubscribedTopicNames = append([]string{}, topics...)
		m.say(label, r)
	}
	subscribe("names the same topics in another order", later, topic)
	subscribe("gives up a topic", later)
	m.beat("has revoked it")
	c.quiet(3, morePartitions(later, 2))
	c.awaitTopic(later, 2)
	m.await(2)
	m.beat("reports a new partition")
	c.describeConsumers("with the uniform assignor", 1, group)
	subscribe("gives up all")
	m.beat("has revoked all")

	until(m.speaker, "the topic of the expression", 1, m.joinWith(ptr(c.own("t|nothing"))), func(r *kmsg.ConsumerGroupHeartbeatResponse) bool {
		return r.Assignment != nil && len(r.Assignment.Topics) == 1
	})
	c.describeConsumers("with an expression", 1, group)
}

// joinWith returns a join that subscribes to an expression.
func (m *consumer) joinWith(regex *string) *kmsg.ConsumerGroupHeartbeatRequest {
	r := m.join()
	r.SubscribedTopicNames = []string{}
	r.SubscribedTopicRegex = regex
	r.ServerAssignor = nil
	return r
}

// consumerMigration upgrades and downgrades a group with one classic member.
func consumerMigration(c *talk) {
	topic, group := c.topic("t", 2), c.consumerGroup("g")
	old := c.member("old", group, 9)
	old.topics, old.session = []string{topic}, 60_000
	old.joined(old.joining("joins"))
	sync := old.sync()
	all := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: topic, Partitions: []int32{0, 1}}}}
	sync.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{MemberID: old.id, MemberAssignment: all.AppendTo(nil)}}
	old.ask("as the leader", 5, sync)
	a := c.consumer("a", group, topic)
	a.say("does not join", a.heartbeat(1))
	c.describeConsumers("classic", 1, group)

	a.say("upgrades the group", a.join())
	c.describeConsumers("upgraded", 1, group)
	old.beat("must join")
	c.ask("before it joins", 9, memberCommit(old, topic, 0, 3))
	old.joined(old.begin("again", 9, old.join()))
	old.ask("for its partition", 5, old.sync())
	old.beat("is at its target")
	a.beat("gets the other partition")
	stale := memberCommit(old, topic, 0, 4)
	stale.Generation--
	c.ask("of a revoked partition", 9, stale)
	other := c.member("other", group, 9)
	other.topics, other.protocols = []string{topic}, []string{"sticky"}
	other.ask("without a common protocol", 9, other.join())
	c.describeConsumers("mixed", 1, group)

	a.say("downgrades the group", a.heartbeat(-1))
	c.describeConsumers("downgraded", 1, group)
	old.beat("after the downgrade")
	c.ask("after the downgrade", 9, offsetsOf(9, group, topic))

	connect := c.member("connect", c.own("connect"), 9)
	connect.kind = "connect"
	c.stable(connect)
	a.group = connect.group
	a.say("cannot upgrade the group", a.join())
}

func groupSettings(c *talk) {
	const kind = kmsg.ConfigResourceTypeGroupConfig
	group := c.own("g")
	c.ask("the defaults", 4, describeConfigs(kind, group))
	c.ask("without a name", 4, describeConfigs(kind, ""))
	c.ask("without a name", 1, changes(kind, "", "consumer.session.timeout.ms=50000"))
	for _, one := range []string{"nothing=1", "consumer.session.timeout.ms=soon", "consumer.session.timeout.ms=1000", "consumer.heartbeat.interval.ms=0",
		"consumer.session.timeout.ms+=1", "share.auto.offset.reset=none", "share.isolation.level=serializable", "share.delivery.count.limit=11",
		"errors.deadletterqueue.topic.name=__letters", "streams.num.standby.replicas=3", "streams.rack.aware.assignment.tags=a,a", "streams.assignor.name=fair"} {
		c.ask(one, 1, changes(kind, group, one))
	}
	c.configureGroup(group, "share.auto.offset.reset=by_duration:PT1H", "streams.acceptable.recovery.lag=5", "consumer.session.timeout.ms=50000")
	c.ask("changed", 4, describeConfigs(kind, group))
	c.ask("all anew", 2, replacement(kind, group, "consumer.session.timeout.ms=55000"))
	c.settled(kind, group, "consumer.session.timeout.ms", "55000")
	c.ask("replaced", 4, describeConfigs(kind, group, "consumer.session.timeout.ms", "share.auto.offset.reset"))
}
