package group

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/storage/topicrecords"
	"github.com/millrace/millrace/wire"
)

// consumerGroup is a group of KIP-848: the coordinator assigns partitions, and members learn of
// them by their heartbeats. It may also have members with the classic protocol
// (consumer_classic.go).
type consumerGroup struct {
	epochGroup[consumerData]
	subscriptions
	votes     map[string]int // members by the assignor that they ask for
	classics  int            // members with the classic protocol
	protocols map[string]int // classic members by the protocols that they support
	// hasOldTopics is set while the log has a record of subscribed topics, which Kafka 4.0 writes.
	hasOldTopics bool
	// assignedNames has the names of assigned topics, also of deleted ones. It is not stored.
	assignedNames map[wire.UUID]string
}

type consumerMember = epochMember[consumerData]

// consumerData is the part of a member's record that only consumer groups have.
type consumerData struct {
	topics    *topicList
	regex     wire.NullString // null and empty mean none
	assignor  wire.NullString
	protocols []Protocol // protocols of a classic member
}

var consumerTypes = recordTypes{kind: Consumer, exclusive: true, epoch: topicrecords.TypeConsumerGroup, member: topicrecords.TypeConsumerMember,
	targetEpoch: topicrecords.TypeConsumerTargetEpoch, target: topicrecords.TypeConsumerTarget, progress: topicrecords.TypeConsumerAssignment}

func newConsumerGroup(of *group) *consumerGroup {
	g := &consumerGroup{}
	g.init(of, g, &consumerTypes)
	return g
}

// ConsumerHeartbeat lets a member join, stay in or leave a consumer group. It fills the response,
// which must have its defaults. The request must have passed CheckConsumerHeartbeat. Its list of
// topics may be sorted.
func (s *Shard) ConsumerHeartbeat(now int64, c *Client, r *wire.ConsumerGroupHeartbeatRequest, resp *wire.ConsumerGroupHeartbeatResponse) {
	var refusal Refusal
	if r.MemberEpoch < joinEpoch {
		refusal = s.leaveConsumerGroup(now, r, resp)
	} else {
		refusal = s.stayInConsumerGroup(now, c, r, resp)
	}
	s.noteRefusal(r.GroupID, r.MemberID, r.MemberEpoch, refusal)
	resp.ErrorCode, resp.ErrorMessage = refusal.Code, wire.StrOrNull(refusal.Message)
}

// CheckConsumerHeartbeat refuses a request that no group would accept, with Kafka's messages.
// assignors is Options.Assignors.
func CheckConsumerHeartbeat(r *wire.ConsumerGroupHeartbeatRequest, version int16, assignors []string) Refusal {
	blank := func(s string) bool { return strings.TrimSpace(s) == "" }
	why := ""
	switch joins := r.MemberEpoch == joinEpoch; {
	case blank(r.MemberID) && (version >= 1 || r.MemberEpoch > 0 || r.MemberEpoch == leaveEpoch):
		why = "MemberId can't be empty."
	case blank(r.GroupID):
		why = "GroupId can't be empty."
	case r.InstanceID.Valid && blank(r.InstanceID.Value):
		why = "InstanceId can't be empty."
	case r.RackID.Valid && blank(r.RackID.Value):
		why = "RackId can't be empty."
	case joins && r.RebalanceTimeoutMs == -1:
		why = "RebalanceTimeoutMs must be provided in first request."
	case joins && (r.TopicPartitions == nil || len(r.TopicPartitions) > 0):
		why = "TopicPartitions must be empty when (re-)joining."
	case joins && r.SubscribedTopicNames == nil && !r.SubscribedTopicRegex.Valid:
		why = "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining."
	case r.MemberEpoch == awayEpoch && !r.InstanceID.Valid:
		why = "InstanceId can't be null."
	case r.MemberEpoch < awayEpoch:
		why = "MemberEpoch is invalid."
	case r.ServerAssignor.Valid && !slices.Contains(orDefaultAssignors(assignors), r.ServerAssignor.Value):
		return refuse(wire.UnsupportedAssignor, "ServerAssignor %.200s is not supported. Supported assignors: %s.", r.ServerAssignor.Value,
			strings.Join(orDefaultAssignors(assignors), ", "))
	default:
		return Refusal{}
	}
	return Refusal{wire.InvalidRequest, why}
}

func (s *Shard) leaveConsumerGroup(now int64, r *wire.ConsumerGroupHeartbeatRequest, resp *wire.ConsumerGroupHeartbeatResponse) Refusal {
	g, refusal := existing[*consumerGroup](s, r.GroupID, Consumer)
	if g != nil {
		refusal = g.leave(now, &claim{member: r.MemberID, instance: r.InstanceID, epoch: r.MemberEpoch})
	}
	if refusal.Code == wire.None {
		resp.MemberID, resp.MemberEpoch = wire.Str(r.MemberID), r.MemberEpoch
	}
	return refusal
}

func (s *Shard) stayInConsumerGroup(now int64, c *Client, r *wire.ConsumerGroupHeartbeatRequest, resp *wire.ConsumerGroupHeartbeatResponse) Refusal {
	joins := r.MemberEpoch == joinEpoch
	if joins && r.SubscribedTopicRegex.Value != "" { // before the group is created or upgraded
		if refusal := checkRegex(r.SubscribedTopicRegex.Value); refusal.Code != wire.None {
			return refusal
		}
	}
	if classic := s.classic(r.GroupID); joins && classic != nil && !classic.isEmpty() {
		if refusal := s.upgrade(now, classic); refusal.Code != wire.None {
			return refusal
		}
	}
	g, refusal := open[*consumerGroup](s, r.GroupID, Consumer, joins, epochGroupOverhead+epochMemberOverhead)
	if g == nil {
		return refusal
	}
	who := claim{member: r.MemberID, instance: r.InstanceID, epoch: r.MemberEpoch, owned: ownedSlots(r.TopicPartitions)}
	if who.member == "" { // version 0
		who.member = s.options.NewID()
	}
	m, refusal := g.admit(&who)
	resubscribed := false
	if refusal.Code == wire.None {
		m, resubscribed, refusal = g.update(m, who.member, c, r)
	}
	if refusal.Code != wire.None {
		if joins {
			g.fence(now) // it undoes an upgrade for this member
		}
		return refusal
	}
	resolving := g.resolve(now, m, c)
	tell := true
	if m.reportIsBehind(who.owned) && !joins && !resubscribed {
		g.prolong(now, m)
	} else {
		before := m.assigned
		tell = g.step(now, m, who.owned, resubscribed)
		m.taking = m.taking || !m.assigned.within(before)
	}
	if refusal = cmp.Or(g.regexObstacle(m), g.starved(m)); refusal.Code != wire.None && r.MemberEpoch == m.epoch && !tell {
		return refusal
	}
	resp.MemberID = wire.Str(m.id)
	resp.MemberEpoch = m.epoch
	resp.HeartbeatIntervalMs = g.heartbeatInterval(now, m, resolving)
	// A client sends all fields after an error, and may have missed an assignment.
	full := r.RebalanceTimeoutMs != -1 && (r.SubscribedTopicNames != nil || r.SubscribedTopicRegex.Valid) && r.TopicPartitions != nil
	if tell || full {
		resp.Assignment = new(wire.ConsumerGroupHeartbeatResponseAssignment)
		for run := range m.assigned.runs() {
			resp.Assignment.TopicPartitions = append(resp.Assignment.TopicPartitions,
				wire.ConsumerGroupHeartbeatResponseTopicPartitions{TopicID: topicID(run[0].set), Partitions: run.partitions()})
		}
	}
	return Refusal{}
}

// ownedSlots returns the partitions that a client reports. It is nil only for null.
func ownedSlots(topics []wire.ConsumerGroupHeartbeatRequestTopicPartitions) slots {
	if topics == nil {
		return nil
	}
	list := []slot{}
	for i := range topics {
		list = appendSlots(list, slot{set: topicSet(topics[i].TopicID)}, topics[i].Partitions, nil)
	}
	return sortSlots(list)
}

// update stores the fields of a heartbeat if they differ from those of the member. old is the
// result of admit.
func (g *consumerGroup) update(
	old *consumerMember, id string, c *Client, r *wire.ConsumerGroupHeartbeatRequest,
) (m *consumerMember, resubscribed bool, refusal Refusal) {
	var info memberInfo
	was := consumerData{topics: noTopics}
	if old != nil {
		info, was = old.memberInfo, old.data
	}
	info = info.updated(c, r.InstanceID, r.RackID, r.RebalanceTimeoutMs)
	data := consumerData{topics: was.topics.updated(r.SubscribedTopicNames), regex: was.regex, assignor: was.assignor}
	if r.SubscribedTopicRegex.Valid || r.MemberEpoch == joinEpoch {
		data.regex = r.SubscribedTopicRegex
	}
	if r.MemberEpoch == joinEpoch { // a new client of a static instance inherits no wishes
		data.assignor = r.ServerAssignor
		if r.SubscribedTopicNames == nil {
			data.topics = noTopics
		}
	} else if r.ServerAssignor.Valid {
		data.assignor = r.ServerAssignor
	}
	if old != nil && old.id == id && info == old.memberInfo && data.topics == was.topics && data.regex == was.regex && data.assignor == was.assignor {
		return old, false, refusal
	}
	if data.regex.Value != was.regex.Value && r.MemberEpoch != joinEpoch {
		if refusal = checkRegex(data.regex.Value); refusal.Code != wire.None {
			return nil, false, refusal
		}
	}
	m, refusal = g.storeConsumer(old, id, info, data)
	return m, data.topics != was.topics || data.regex.Value != was.regex.Value, refusal
}

// storeConsumer is store for the members of both protocols.
func (g *consumerGroup) storeConsumer(old *consumerMember, id string, info memberInfo, data consumerData) (*consumerMember, Refusal) {
	more := data.size() + g.listBytes(data.topics)
	if old != nil {
		more -= old.data.size()
	}
	m, refusal := g.store(old, id, info, data, more)
	g.tidyUp()
	return m, refusal
}

func (d *consumerData) size() int {
	return 2*len(d.regex.Value) + len(d.assignor.Value) + protocolBytes(d.protocols)
}

// fingerprint covers the subscribed topics, the results of regular expressions and the assignor.
func (g *consumerGroup) fingerprint() uint64 {
	sum := g.topicsHash(g.shard.image()) + g.regexHash
	for _, c := range []byte(g.assignor()) { // hashOf would allocate
		sum = 31*sum + uint64(c)
	}
	return sum
}

// assignor returns the configured assignor with the most votes. The first one wins among equals.
func (g *consumerGroup) assignor() string {
	names := g.shard.options.Assignors
	best := names[0]
	for _, name := range names[1:] {
		if g.votes[name] > g.votes[best] {
			best = name
		}
	}
	return best
}

// DescribeConsumerGroup fills the description of a group, which must have its defaults.
func (s *Shard) DescribeConsumerGroup(groupID string, d *wire.ConsumerGroupDescribeResponseGroup) {
	d.GroupID = groupID
	g, refusal := existing[*consumerGroup](s, groupID, Consumer)
	if g == nil {
		d.ErrorCode, d.ErrorMessage = refusal.Code, wire.Str(refusal.Message)
		return
	}
	d.GroupState = g.state().String()
	d.GroupEpoch = g.epoch
	d.AssignmentEpoch = g.targetEpoch
	d.AssignorName = g.assignor()
	im := s.image()
	describe := func(to *wire.ConsumerGroupDescribeResponseAssignment, some slots) {
		for run := range some.runs() {
			if t := im.TopicByID(topicID(run[0].set)); t != nil {
				to.TopicPartitions = append(to.TopicPartitions,
					wire.ConsumerGroupDescribeResponseTopicPartitions{TopicID: t.ID, TopicName: t.Name, Partitions: run.partitions()})
			}
		}
	}
	for _, m := range g.order {
		dm := d.AddMember()
		dm.MemberID = m.id
		dm.InstanceID = m.instance
		dm.RackID = m.rack
		dm.MemberEpoch = m.epoch
		dm.ClientID, dm.ClientHost = m.clientID, m.clientHost
		dm.SubscribedTopicNames, dm.SubscribedTopicRegex = m.data.topics.names, wire.Str(m.data.regex.Value)
		dm.MemberType = 1
		if m.classicSessionMs != 0 {
			dm.MemberType = 0
		}
		describe(&dm.Assignment, m.assigned.union(m.revoked))
		describe(&dm.TargetAssignment, m.target)
	}
}
