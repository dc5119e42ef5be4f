package broker

import (
	"slices"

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

func (n *Node) handleStreamsGroupDescribe(c *call, req *wire.StreamsGroupDescribeRequest) {
	encode := func(dst []byte, groups ...describedStreams) []byte {
		return (&wire.StreamsGroupDescribeResponse{Groups: groups}).Append(c.header.Version, dst)
	}
	describeGroups(c, req.GroupIDs, req.IncludeAuthorizedOperations, groupDescriber[describedStreams]{
		kind: group.Streams,
		fields: func(g *describedStreams) describedFields {
			return describedFields{&g.GroupID, &g.ErrorCode, &g.ErrorMessage, &g.AuthorizedOperations}
		},
		describe:   (*group.Shard).DescribeStreamsGroup,
		size:       func(g *describedStreams) int { return len(encode(nil, *g)) },
		hidesTopic: c.hidesTopologyOf, hiddenMessage: "The described group uses topics that the client is not authorized to describe.",
		encode: func(dst []byte, groups []describedStreams) []byte {
			for i := range groups {
				if req.IncludeTopologyDescription && groups[i].ErrorCode == wire.None {
					groups[i].TopologyDescriptionStatus = descriptionNotStored
				}
			}
			return encode(dst, groups...)
		},
	})
}

// hidesTopologyOf reports whether a topology has a topic that the client may not describe.
func (c *call) hidesTopologyOf(g *describedStreams) bool {
	hidden := func(topic string) bool { return !c.allowed(meta.OpDescribe, meta.ACLTopic, topic) }
	hiddenInternal := func(t wire.StreamsGroupDescribeResponseTopicInfo) bool { return hidden(t.Name) }
	return slices.ContainsFunc(g.Topology.Subtopologies, func(s wire.StreamsGroupDescribeResponseSubtopology) bool {
		return slices.ContainsFunc(s.SourceTopics, hidden) || slices.ContainsFunc(s.RepartitionSinkTopics, hidden) ||
			slices.ContainsFunc(s.RepartitionSourceTopics, hiddenInternal) || slices.ContainsFunc(s.StateChangelogTopics, hiddenInternal)
	})
}
