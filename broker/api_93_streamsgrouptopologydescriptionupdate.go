package broker

import (
	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/wire"
)

// StreamsGroupTopologyDescriptionUpdate, version 0: the processors of a topology, for a plugin of the
// broker (KIP-1331).
//
//   - The plugin is a Java class, so there is none. The response is that of Kafka without a plugin.
//     No heartbeat asks a client for this request.

func (n *Node) handleStreamsGroupTopologyDescriptionUpdate(c *call, req *wire.StreamsGroupTopologyDescriptionUpdateRequest) {
	refusal := c.checkStreamsMember(req.GroupID)
	if refusal.Code == wire.None {
		refusal = group.Refusal{Code: wire.UnsupportedVersion, Message: "The broker has no streams group topology description plugin configured."}
	}
	resp := &wire.StreamsGroupTopologyDescriptionUpdateResponse{ErrorCode: refusal.Code, ErrorMessage: wire.StrOrNull(refusal.Message)}
	c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
}
