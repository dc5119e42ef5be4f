package broker

import (
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// StreamsGroupDescribe, versions 0-1: streams groups with their topologies and members (KIP-1071).
//
//   - A group whose topology has a topic that the client may not describe gets
//     TOPIC_AUTHORIZATION_FAILED.
//   - No description of the processors is stored, because that needs a Java plugin (KIP-1331).

type describedStreams = wire.StreamsGroupDescribeResponseGroup

// descriptionNotStored is a value of TopologyDescriptionStatus.
const descriptionNotStored = 1

func (n *Node) handleStreamsGroupDescribe(c *call) {
	req, version := new(wire.StreamsGroupDescribeRequest), c.header.Version
	if err := req.Decode(version, c.body); err != nil {
		c.fail(err)
		return
	}
	if len(req.GroupIDs) > maxGroupsNamed {
		c.fail(errTooManyGroups)
		return
	}
	ids := distinct(req.GroupIDs)
	resp := new(wire.StreamsGroupDescribeResponse)
	resp.Default()
	offered := n.checkOffered(group.Streams)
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
			s.DescribeStreamsGroup(ids[i], g)
			size.Add(int64(len((&wire.StreamsGroupDescribeResponse{Groups: resp.Groups[i : i+1]}).Append(version, nil))))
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
			case c.hidesTopologyOf(g):
				*g = refused[i]
				g.ErrorCode, g.ErrorMessage = wire.TopicAuthorizationFailed, wire.Str("The described group uses topics that the client is not authorized to describe.")
			default:
				if req.IncludeAuthorizedOperations {
					g.AuthorizedOperations = c.operations(meta.ACLGroup, g.GroupID)
				}
				if req.IncludeTopologyDescription {
					g.TopologyDescriptionStatus = descriptionNotStored
				}
			}
		}
		c.respond(func(dst []byte) []byte { return resp.Append(version, dst) })
	})
}

// hidesTopologyOf reports whether a topology has a topic that the client may not describe.
func (c *call) hidesTopologyOf(g *describedStreams) bool {
	hidden := func(topic string) bool { return !c.allowed(meta.OpDescribe, meta.ACLTopic, topic) }
	hiddenInternal := func(t wire.StreamsGroupDescribeResponseTopicInfo) bool { return hidden(t.Name) }
	return c.hasAuthorizer() && slices.ContainsFunc(g.Topology.Subtopologies, func(s wire.StreamsGroupDescribeResponseSubtopology) bool {
		return slices.ContainsFunc(s.SourceTopics, hidden) || slices.ContainsFunc(s.RepartitionSinkTopics, hidden) ||
			slices.ContainsFunc(s.RepartitionSourceTopics, hiddenInternal) || slices.ContainsFunc(s.StateChangelogTopics, hiddenInternal)
	})
}
