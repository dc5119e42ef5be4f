package group

import (
	"strings"

	"github.com/millrace/millrace/internal/storage/topicrecords"
	"github.com/millrace/millrace/wire"
)

// shareGroup is a group of KIP-932. Several members may have the same partition, so a member takes
// its target at once. The group has no committed offsets: the share coordinator stores the progress
// in each partition, and only partitions with such a state are assigned (share_states.go).
type shareGroup struct {
	epochGroup[*topicList]
	topicLists
	shareStates
	deleter actor // sender of PrepareDelete, because no request is being decided when Delete follows
}

type shareMember = epochMember[*topicList]

var shareTypes = recordTypes{kind: Share, epoch: topicrecords.TypeShareGroup, member: topicrecords.TypeShareMember,
	targetEpoch: topicrecords.TypeShareTargetEpoch, target: topicrecords.TypeShareTarget, progress: topicrecords.TypeShareAssignment}

func newShareGroup(of *group) *shareGroup {
	g := &shareGroup{}
	g.init(of, g, &shareTypes)
	return g
}

// CheckShareHeartbeat refuses a request that no group would accept, with Kafka's messages.
func CheckShareHeartbeat(r *wire.ShareGroupHeartbeatRequest) Refusal {
	blank := func(s string) bool { return strings.TrimSpace(s) == "" }
	why := ""
	switch {
	case blank(r.MemberID):
		why = "MemberId can't be empty."
	case blank(r.GroupID):
		why = "GroupId can't be empty."
	case r.RackID.Valid && blank(r.RackID.Value):
		why = "RackId can't be empty."
	case r.MemberEpoch == joinEpoch && len(r.SubscribedTopicNames) == 0:
		why = "SubscribedTopicNames must be set in first request."
	case r.MemberEpoch < leaveEpoch:
		why = "MemberEpoch is invalid."
	default:
		return Refusal{}
	}
	return Refusal{wire.InvalidRequest, why}
}

// ShareHeartbeat lets a member join, stay in or leave a share group. It fills the response, which
// must have its defaults. The request must have passed CheckShareHeartbeat. Its list of topics may
// be sorted. The result is nil unless subscribed partitions need a state.
func (s *Shard) ShareHeartbeat(now int64, c *Client, r *wire.ShareGroupHeartbeatRequest, resp *wire.ShareGroupHeartbeatResponse) *ShareChange {
	var change *ShareChange
	var refusal Refusal
	if r.MemberEpoch == leaveEpoch {
		refusal = s.leaveShareGroup(now, r, resp)
	} else {
		change, refusal = s.stayInShareGroup(now, c, r, resp)
	}
	s.noteRefusal(r.GroupID, r.MemberID, r.MemberEpoch, refusal)
	resp.ErrorCode, resp.ErrorMessage = refusal.Code, wire.StrOrNull(refusal.Message)
	return change
}

func (s *Shard) leaveShareGroup(now int64, r *wire.ShareGroupHeartbeatRequest, resp *wire.ShareGroupHeartbeatResponse) Refusal {
	g, refusal := existing[*shareGroup](s, r.GroupID, Share)
	if g != nil {
		refusal = g.leave(now, &claim{member: r.MemberID, epoch: r.MemberEpoch})
	}
	if refusal.Code == wire.None {
		resp.MemberID, resp.MemberEpoch = wire.Str(r.MemberID), r.MemberEpoch
	}
	return refusal
}

func (s *Shard) stayInShareGroup(now int64, c *Client, r *wire.ShareGroupHeartbeatRequest, resp *wire.ShareGroupHeartbeatResponse) (*ShareChange, Refusal) {
	g, refusal := open[*shareGroup](s, r.GroupID, Share, r.MemberEpoch == joinEpoch, epochGroupOverhead+epochMemberOverhead)
	if g == nil {
		return nil, refusal
	}
	m, refusal := g.admit(&claim{member: r.MemberID, epoch: r.MemberEpoch})
	if refusal.Code != wire.None {
		return nil, refusal
	}
	info, was := memberInfo{}, noTopics
	if m != nil {
		info, was = m.memberInfo, m.data
	}
	// The members do not report their partitions. An older epoch shows that a response was lost.
	behind := m == nil || m.epoch != r.MemberEpoch
	info, topics := info.updated(c, wire.NullString{}, r.RackID, -1), was.updated(r.SubscribedTopicNames)
	if m == nil || info != m.memberInfo || topics != was {
		if m, refusal = g.store(m, r.MemberID, info, topics, g.listBytes(topics)); m == nil {
			return nil, refusal
		}
	}
	tell := g.step(now, m, nil, topics != was) || behind || r.SubscribedTopicNames != nil
	change := g.initializeMissing(now)
	if refusal = g.starved(m); refusal.Code == wire.None && len(m.assigned) == 0 {
		refusal = g.noRoom
	}
	if refusal.Code != wire.None && !tell && m.epoch == r.MemberEpoch {
		return change, refusal
	}
	resp.MemberID = wire.Str(m.id)
	resp.MemberEpoch = m.epoch
	resp.HeartbeatIntervalMs = g.heartbeatInterval(now, m, g.change != nil)
	if tell {
		resp.Assignment = new(wire.ShareGroupHeartbeatResponseAssignment)
		for run := range m.assigned.runs() {
			resp.Assignment.TopicPartitions = append(resp.Assignment.TopicPartitions,
				wire.ShareGroupHeartbeatResponseTopicPartitions{TopicID: topicID(run[0].set), Partitions: run.partitions()})
		}
	}
	return change, Refusal{}
}

// DescribeShareGroup fills the description of a group, which must have its defaults.
func (s *Shard) DescribeShareGroup(groupID string, d *wire.ShareGroupDescribeResponseGroup) {
	d.GroupID = groupID
	g, refusal := existing[*shareGroup](s, groupID, Share)
	if g == nil {
		d.ErrorCode, d.ErrorMessage = refusal.Code, wire.Str(refusal.Message)
		return
	}
	d.GroupState = g.listing().State.String()
	d.GroupEpoch = g.epoch
	d.AssignmentEpoch = g.targetEpoch
	d.AssignorName = simpleAssignor
	im := s.image()
	for _, m := range g.order {
		dm := d.AddMember()
		dm.MemberID = m.id
		dm.RackID = m.rack
		dm.MemberEpoch = m.epoch
		dm.ClientID = m.clientID
		dm.ClientHost = m.clientHost
		dm.SubscribedTopicNames = m.data.names
		for run := range m.assigned.runs() {
			if t := im.TopicByID(topicID(run[0].set)); t != nil {
				dm.Assignment.TopicPartitions = append(dm.Assignment.TopicPartitions,
					wire.ShareGroupDescribeResponseTopicPartitions{TopicID: t.ID, TopicName: t.Name, Partitions: run.partitions()})
			}
		}
	}
}

// listing knows only the states Empty and Stable, because no member waits for another one.
func (g *shareGroup) listing() Listing {
	l := Listing{Group: g.id, ProtocolType: Share.String(), State: Stable, Kind: Share}
	if g.isEmpty() {
		l.State = Empty
	}
	return l
}

func (g *shareGroup) checkCommit(int64, *CommitRequest) wire.Code { return wire.GroupIDNotFound }
func (g *shareGroup) checkFetch(*FetchRequest) wire.Code          { return wire.None }
func (g *shareGroup) checkDeleteOffsets() wire.Code               { return wire.GroupIDNotFound }
func (g *shareGroup) wants(string) bool                           { return false }

// retention keeps the group until it is deleted, as in Kafka.
func (g *shareGroup) retention() retention { return retention{from: -1} }

// fingerprint covers the subscribed topics and the partitions that have a state.
func (g *shareGroup) fingerprint() uint64 { return g.topicsHash(g.shard.image()) + g.readyHash }

func (g *shareGroup) subscribes(m *shareMember, set string) bool {
	t := g.shard.image().TopicByID(topicID(set))
	return t != nil && m.data.has(t.Name)
}

func (g *shareGroup) forget(m *shareMember) { g.dropList(g.group, m.data) }

func (g *shareGroup) epochValue(epoch int32, hash uint64) []byte {
	return encodeValue(&topicrecords.ShareGroupMetadataValue{Epoch: epoch, MetadataHash: int64(hash)})
}

func (g *shareGroup) memberValue(info memberInfo, topics *topicList) []byte {
	return encodeValue(&topicrecords.ShareGroupMemberValue{
		RackID: info.rack, ClientID: info.clientID, ClientHost: info.clientHost, SubscribedTopicNames: topics.names,
	})
}

func (g *shareGroup) progressValue(p *progress) []byte {
	v := topicrecords.ShareGroupAssignmentValue{MemberEpoch: p.epoch, PreviousMemberEpoch: p.previousEpoch}
	for run := range p.assigned.runs() {
		v.Assigned = append(v.Assigned, topicrecords.ShareGroupAssignmentValueTopic{TopicID: topicID(run[0].set), Partitions: run.partitions()})
	}
	return encodeValue(&v)
}

func (g *shareGroup) apply(k *recordKey, value []byte) error {
	if k.recordType == topicrecords.TypeSharePartitions {
		return g.applyStates(value)
	}
	decoded, err := decodeRecord(k, value)
	if err != nil {
		return err
	}
	switch v := decoded.(type) {
	case *topicrecords.ShareGroupMetadataValue:
		g.setEpoch(v.Epoch, v.MetadataHash)
	case *topicrecords.ShareGroupMemberValue:
		topics := g.useList(g.group, v.SubscribedTopicNames)
		g.setMember(k.name, memberInfo{rack: v.RackID, clientID: v.ClientID, clientHost: v.ClientHost}, topics, topics.hash, 0)
	case *topicrecords.ShareGroupAssignmentValue:
		var list []slot
		for _, t := range v.Assigned {
			list = appendSlots(list, slot{set: topicSet(t.TopicID)}, t.Partitions, nil)
		}
		g.setProgress(k.name, progress{epoch: v.MemberEpoch, previousEpoch: v.PreviousMemberEpoch, assigned: sortSlots(list)})
	default:
		g.applyCommon(k, decoded)
	}
	return nil
}

func (g *shareGroup) emitTombstones() {
	g.emitLastEpoch()
	g.emitRecord(topicrecords.TypeSharePartitions, "", nil)
	g.epochGroup.emitTombstones()
}
