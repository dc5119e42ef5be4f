package broker

import (
	"slices"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// ShareGroupDescribe, version 1: share groups with their members. A group with partitions of a
// topic that the client may not describe gets TOPIC_AUTHORIZATION_FAILED.

type describedShares = wire.ShareGroupDescribeResponseGroup

func (n *Node) handleShareGroupDescribe(c *call, req *wire.ShareGroupDescribeRequest) {
	describeGroups(c, req.GroupIDs, req.IncludeAuthorizedOperations, groupDescriber[describedShares]{
		kind: group.Share,
		fields: func(g *describedShares) describedFields {
			return describedFields{&g.GroupID, &g.ErrorCode, &g.ErrorMessage, &g.AuthorizedOperations}
		},
		describe: (*group.Shard).DescribeShareGroup, size: shareMembersSize, hiddenMessage: hiddenAssignment,
		hidesTopic: func(g *describedShares) bool { return slices.ContainsFunc(g.Members, c.hidesSharedTopic) },
		encode: func(dst []byte, groups []describedShares) []byte {
			return (&wire.ShareGroupDescribeResponse{Groups: groups}).Append(c.header.Version, dst)
		},
	})
}

// shareMembersSize returns the approximate size of a group's members in the response, in bytes.
func shareMembersSize(g *describedShares) (size int) {
	for i := range g.Members {
		m := &g.Members[i]
		size += 64 + len(m.MemberID) + len(m.RackID.Value) + len(m.ClientID)
		for _, name := range m.SubscribedTopicNames {
			size += 2 + len(name)
		}
		for _, t := range m.Assignment.TopicPartitions {
			size += 20 + len(t.TopicName) + 4*len(t.Partitions)
		}
	}
	return size
}

// hidesSharedTopic reports whether a member has partitions of a topic that the client may not
// describe.
func (c *call) hidesSharedTopic(m wire.ShareGroupDescribeResponseMember) bool {
	return slices.ContainsFunc(m.Assignment.TopicPartitions, func(t wire.ShareGroupDescribeResponseTopicPartitions) bool {
		return !c.allowed(meta.OpDescribe, meta.ACLTopic, t.TopicName)
	})
}
