package broker

import (
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// ConsumerGroupDescribe, versions 0-1: consumer groups with their members (KIP-848).
//
//   - A classic group gets GROUP_ID_NOT_FOUND. Kafka's tools send this request first for every
//     group, and then DescribeGroups.
//   - A group with partitions of a topic that the client may not describe gets
//     TOPIC_AUTHORIZATION_FAILED.

type describedConsumers = wire.ConsumerGroupDescribeResponseGroup

func (n *Node) handleConsumerGroupDescribe(c *call) {
	req, version := new(wire.ConsumerGroupDescribeRequest), c.header.Version
	if err := req.Decode(version, c.body); err != nil {
		c.fail(err)
		return
	}
	if len(req.GroupIDs) > maxGroupsNamed {
		c.fail(errTooManyGroups)
		return
	}
	ids := distinct(req.GroupIDs)
	resp := new(wire.ConsumerGroupDescribeResponse)
	resp.Default()
	offered := n.checkOffered(group.Consumer)
	for _, id := range ids {
		g := resp.AddGroup()
		switch g.GroupID = id; {
		case offered.Code != wire.None:
			g.ErrorCode = offered.Code
		case !c.allowed(meta.OpDescribe, meta.ACLGroup, id):
			g.ErrorCode = wire.GroupAuthorizationFailed
		case id == "":
			g.ErrorCode = wire.InvalidGroupID
		}
	}
	refused := slices.Clone(resp.Groups)
	var size atomic.Int64
	n.groups.SubmitEach(n.image(), ids, len(c.body), func(s *group.Shard, _ int64, i int) {
		if g := &resp.Groups[i]; g.ErrorCode == wire.None && size.Load() <= maxGroupAnswer { // otherwise the request fails anyway
			s.DescribeConsumerGroup(ids[i], g)
			size.Add(int64(describedSize(g)))
		}
	}, func(codes []wire.Code) {
		if size.Load() > maxGroupAnswer {
			c.fail(errAnswerTooLarge)
			return
		}
		for i := range ids {
			switch g := &resp.Groups[i]; {
			case refused[i].ErrorCode != wire.None:
			case codes[i] != wire.None:
				*g = refused[i]
				g.ErrorCode = codes[i]
			case g.ErrorCode != wire.None:
			case c.hidesTopicOf(g):
				*g = refused[i]
				g.ErrorCode, g.ErrorMessage = wire.TopicAuthorizationFailed, wire.Str("The group has described topic(s) that the client is not authorized to describe.")
			case req.IncludeAuthorizedOperations:
				g.AuthorizedOperations = c.operations(meta.ACLGroup, g.GroupID)
			}
		}
		c.respond(func(dst []byte) []byte { return resp.Append(version, dst) })
	})
}

// describedSize returns the approximate size of a group in the response, in bytes.
func describedSize(g *describedConsumers) (size int) {
	for i := range g.Members {
		m := &g.Members[i]
		size += 64 + len(m.MemberID) + len(m.InstanceID.Value) + len(m.RackID.Value) + len(m.ClientID) + len(m.SubscribedTopicRegex.Value)
		for _, name := range m.SubscribedTopicNames {
			size += 2 + len(name)
		}
		for _, t := range slices.Concat(m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions) {
			size += 20 + len(t.TopicName) + 4*len(t.Partitions)
		}
	}
	return size
}

// hidesTopicOf reports whether a group has partitions of a topic that the client may not describe.
func (c *call) hidesTopicOf(g *describedConsumers) bool {
	hidden := func(t wire.ConsumerGroupDescribeResponseTopicPartitions) bool {
		return !c.allowed(meta.OpDescribe, meta.ACLTopic, t.TopicName)
	}
	return c.hasAuthorizer() && slices.ContainsFunc(g.Members, func(m wire.ConsumerGroupDescribeResponseMember) bool {
		return slices.ContainsFunc(m.Assignment.TopicPartitions, hidden) || slices.ContainsFunc(m.TargetAssignment.TopicPartitions, hidden)
	})
}
