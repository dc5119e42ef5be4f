package broker

import (
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// ShareGroupDescribe, version 1: share groups with their members. A group with partitions of a
// topic that the client may not describe gets TOPIC_AUTHORIZATION_FAILED.

func (n *Node) handleShareGroupDescribe(c *call) {
	req, version := new(wire.ShareGroupDescribeRequest), c.header.Version
	if err := req.Decode(version, c.body); err != nil {
		c.fail(err)
		return
	}
	if len(req.GroupIDs) > maxGroupsNamed {
		c.fail(errTooManyGroups)
		return
	}
	ids, resp := distinct(req.GroupIDs), new(wire.ShareGroupDescribeResponse)
	for _, id := range ids {
		g := resp.AddGroup()
		g.GroupID, g.ErrorCode = id, c.mayUseShareGroup(meta.OpDescribe, id)
	}
	refused := slices.Clone(resp.Groups)
	var size atomic.Int64
	n.groups.SubmitEach(n.image(), ids, len(c.body), func(s *group.Shard, _ int64, i int) {
		if g := &resp.Groups[i]; g.ErrorCode == wire.None && size.Load() <= maxGroupAnswer { // otherwise the request fails anyway
			s.DescribeShareGroup(ids[i], g)
			size.Add(int64(shareMembersSize(g.Members)))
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
			case c.hasAuthorizer() && slices.ContainsFunc(g.Members, c.hidesSharedTopic):
				*g = refused[i]
				g.ErrorCode, g.ErrorMessage = wire.TopicAuthorizationFailed, wire.Str("The group has described topic(s) that the client is not authorized to describe.")
			case req.IncludeAuthorizedOperations:
				g.AuthorizedOperations = c.operations(meta.ACLGroup, g.GroupID)
			}
		}
		c.respond(func(dst []byte) []byte { return resp.Append(version, dst) })
	})
}

// mayUseShareGroup returns the code with which an admin request for a share group is refused, or
// None.
func (c *call) mayUseShareGroup(op meta.ACLOperation, groupID string) wire.Code {
	switch offered := c.node.checkOffered(group.Share); {
	case offered.Code != wire.None:
		return offered.Code
	case !c.allowed(op, meta.ACLGroup, groupID):
		return wire.GroupAuthorizationFailed
	case groupID == "":
		return wire.InvalidGroupID
	}
	return wire.None
}

// shareMembersSize returns the approximate size of members in the response, in bytes.
func shareMembersSize(members []wire.ShareGroupDescribeResponseMember) (size int) {
	for i := range members {
		m := &members[i]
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
