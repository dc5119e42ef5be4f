package broker

import (
	"slices"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/wire"
)

// DescribeQuorum, versions 0-2: the leader of the metadata quorum, and the positions of its voters
// and observers.
//
//   - Only the leader knows the positions, so the other nodes forward the request.
//   - As in Kafka, the request must name the metadata log and nothing else. Otherwise each
//     partition gets an error as unknown.
//   - The response has the times at which a voter was last heard and was last caught up. Observers
//     are listed as long as they are members.

func (h *controllerHalf) handleDescribeQuorum(c *call, req *wire.DescribeQuorumRequest) {
	resp := new(wire.DescribeQuorumResponse)
	resp.Default()
	respond := func() { c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) }) }
	if !c.allowedOnCluster(meta.OpDescribe) {
		resp.ErrorCode, resp.ErrorMessage = wire.ClusterAuthorizationFailed, wire.Str(wire.ClusterAuthorizationFailed.Message())
		respond()
		return
	}
	if t := req.Topics; len(t) != 1 || t[0].TopicName != quorum.Topic || len(t[0].Partitions) != 1 || t[0].Partitions[0].PartitionIndex != 0 {
		for i := range t {
			topic := resp.AddTopic()
			topic.TopicName = t[i].TopicName
			for _, asked := range t[i].Partitions {
				p := topic.AddPartition()
				p.PartitionIndex, p.ErrorCode = asked.PartitionIndex, wire.UnknownTopicOrPartition
				p.ErrorMessage = wire.Str(wire.UnknownTopicOrPartition.Message())
			}
		}
		respond()
		return
	}
	h.quorum.Replicas(func(list []quorum.Replica, err error) {
		if err != nil {
			resp.ErrorCode, resp.ErrorMessage = wire.NotLeaderOrFollower, wire.Str(err.Error())
			respond()
			return
		}
		s := h.quorum.Status()
		topic := resp.AddTopic()
		topic.TopicName = quorum.Topic
		p := topic.AddPartition()
		p.LeaderID = s.Leader
		p.LeaderEpoch = s.Epoch
		p.HighWatermark = s.LogEnd
		for _, r := range list {
			add := p.AddReplica
			if !r.Votes {
				add = p.AddObservers
			}
			v := add()
			v.ReplicaID = r.Node
			v.ReplicaDirectoryID = r.Directory
			v.LogEndOffset = r.LogEnd
			v.LastFetchTimestamp, v.LastCaughtUpTimestamp = r.Heard, r.CaughtUp
		}
		h.describeVoters(resp)
		respond()
	})
}

// describeVoters adds the voters with their controller listeners. A node that runs alone has none.
// Separate controllers without a vote follow, because no other request tells a client their address.
func (h *controllerHalf) describeVoters(resp *wire.DescribeQuorumResponse) {
	im, members := h.image(), h.member.Controller.Voters()
	im.EachNode(func(m *meta.Node) bool {
		if im.Controller(m.ID) != nil && !slices.ContainsFunc(members, func(v meta.Node) bool { return v.ID == m.ID }) {
			members = append(members, *m)
		}
		return true
	})
	for _, m := range members {
		node := resp.AddNode()
		node.NodeID = m.ID
		if m.Port != 0 {
			l := node.AddListener()
			l.Name = h.config.ControllerListener().Name
			l.Host = m.Host
			l.Port = uint16(m.Port)
		}
	}
}
