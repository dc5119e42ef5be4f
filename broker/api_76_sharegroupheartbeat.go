package broker

import (
	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// ShareGroupHeartbeat, version 1: a member joins, stays in or leaves a share group, and learns its
// partitions (KIP-932).
//
//   - The client must be allowed to describe the topics that it names.
//   - A partition is assigned when the share coordinator has a state for it. The response does not
//     wait for that, and asks for the next heartbeat soon.

func (n *Node) handleShareGroupHeartbeat(c *call, req *wire.ShareGroupHeartbeatRequest) {
	resp := new(wire.ShareGroupHeartbeatResponse)
	respond := func() { c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) }) }
	if refusal := c.checkShareHeartbeat(req); refusal.Code != wire.None {
		resp.ErrorCode, resp.ErrorMessage = refusal.Code, wire.StrOrNull(refusal.Message)
		respond()
		return
	}
	c.keep() // the id of the client must stay valid
	client := c.groupClient()
	var change *group.ShareChange
	t := coord.NewTask(len(c.body), func(s *group.Shard, now int64) {
		change = s.ShareHeartbeat(now, &client, req, resp)
	}, func(code wire.Code) {
		if code != wire.None {
			*resp = wire.ShareGroupHeartbeatResponse{ErrorCode: code}
		} else if change != nil {
			n.broker.shares.link.Change(change, nil, func(wire.Code) {})
		}
		respond()
	})
	t.Quick = len(c.body) <= coord.QuickBytes
	n.broker.groups.Submit(req.GroupID, t.From(c.sender))
}

// checkShareHeartbeat refuses a request without asking its group, in Kafka's order.
func (c *call) checkShareHeartbeat(req *wire.ShareGroupHeartbeatRequest) group.Refusal {
	switch offered := c.broker.protocols.checkOffered(c.node.image(), group.Share); {
	case offered.Code != wire.None:
		return offered
	case !c.allowed(meta.OpRead, meta.ACLGroup, req.GroupID):
		return group.Refusal{Code: wire.GroupAuthorizationFailed}
	case !validShareMemberID(req.MemberID):
		return group.Refusal{Code: wire.InvalidRequest}
	}
	for _, topic := range req.SubscribedTopicNames {
		if !c.allowed(meta.OpDescribe, meta.ACLTopic, topic) {
			return group.Refusal{Code: wire.TopicAuthorizationFailed}
		}
	}
	return group.CheckShareHeartbeat(req)
}
