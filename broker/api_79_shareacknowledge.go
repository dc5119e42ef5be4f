package broker

import (
	"github.com/millrace/millrace/internal/cluster/shareleader"
	"github.com/millrace/millrace/wire"
)

// ShareAcknowledge, versions 1-2: the acknowledgements of ShareFetch without a fetch. The request
// needs a session, and may close it. The response waits until the acknowledgements are durable.

// shareAcknowledge is a decoded request, with its partitions as package shareleader takes them.
type shareAcknowledge struct {
	wire.ShareAcknowledgeRequest
	named []shareleader.Named
}

func (n *Node) handleShareAcknowledge(c *call) {
	req := new(shareAcknowledge)
	c.decodeBySize(func() error { return req.decode(c) }, func() { n.serveShareAcknowledge(c, req) })
}

func (req *shareAcknowledge) decode(c *call) error {
	if err := req.Decode(c.header.Version, c.body); err != nil {
		return err
	}
	for _, t := range req.Topics {
		if len(req.named)+len(t.Partitions) > maxPartitions {
			return errTooManyPartitions
		}
		for _, p := range t.Partitions {
			req.named = append(req.named, namedPartition(t.TopicID, p.Index, p.AcknowledgementBatches))
		}
	}
	return nil
}

func (n *Node) serveShareAcknowledge(c *call, req *shareAcknowledge) {
	resp := new(wire.ShareAcknowledgeResponse)
	if err := c.mayShare(req.GroupID, req.MemberID.Value); err != nil {
		c.respondShareAcknowledge(resp, codeOf(err), nil)
		return
	}
	r := c.shareRequest(req.GroupID.Value, req.MemberID.Value, req.ShareSessionEpoch, req.IsRenewAck)
	r.Named = req.named
	r.Done = func(code wire.Code, parts []shareleader.Part) {
		if code == wire.None {
			resp.AcquisitionLockTimeoutMs = int32(r.Settings.LockMs)
		}
		c.encodeBySize(len(parts), func() { c.respondShareAcknowledge(resp, code, reportedParts(parts, false)) })
	}
	n.broker.shares.leader.Serve(r)
}

func (c *call) respondShareAcknowledge(resp *wire.ShareAcknowledgeResponse, code wire.Code, parts []*shareleader.Part) {
	resp.ErrorCode = code
	var t *wire.ShareAcknowledgeResponseTopic
	for _, p := range parts {
		if t == nil || t.TopicID != p.Topic {
			t = resp.AddTopic()
			t.TopicID = p.Topic
		}
		rp := t.AddPartition()
		rp.Index = p.Index
		rp.ErrorCode = codeOf(p.AckErr)
		rp.ErrorMessage = ackMessage(p.AckErr)
		rp.CurrentLeader = shareLeaderOf(c, p, &resp.NodeEndpoints)
	}
	c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
}
