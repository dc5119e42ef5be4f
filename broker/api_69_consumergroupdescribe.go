package broker

import (
	"slices"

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

func (n *Node) handleConsumerGroupDescribe(c *call, req *wire.ConsumerGroupDescribeRequest) {
	describeGroups(c, req.GroupIDs, req.IncludeAuthorizedOperations, groupDescriber[describedConsumers]{
		kind: group.Consumer,
		fields: func(g *describedConsumers) describedFields {
			return describedFields{&g.GroupID, &g.ErrorCode, &g.ErrorMessage, &g.AuthorizedOperations}
		},
		describe: (*group.Shard).DescribeConsumerGroup, size: describedSize, hidesTopic: c.hidesTopicOf, hiddenMessage: hiddenAssignment,
		encode: func(dst []byte, groups []describedConsumers) []byte {
			return (&wire.ConsumerGroupDescribeResponse{Groups: groups}).Append(c.header.Version, dst)
		},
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
	return slices.ContainsFunc(g.Members, func(m wire.ConsumerGroupDescribeResponseMember) bool {
		return slices.ContainsFunc(m.Assignment.TopicPartitions, hidden) || slices.ContainsFunc(m.TargetAssignment.TopicPartitions, hidden)
	})
}
