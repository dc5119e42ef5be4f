package broker

import (
	"github.com/millrace/millrace/internal/cluster/shareleader"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// ShareAcknowledge, versions 1-2: the acknowledgements of ShareFetch without a fetch. The request
// needs a session, and may close it. The response waits until the acknowledgements are durable.

func (n *Node) handleShareAcknowledge(c *call) {
	req := new(wire.ShareAcknowledgeRequest)
	if err := req.Decode(c.header.Version, c.body); err != nil {
		c.fail(err)
		return
	}
	count := 0
	for i := range req.Topics {
		count += len(req.Topics[i].Partitions)
	}
	if count > maxPartitions {
		c.fail(errTooManyPartitions)
		return
	}
	resp := new(wire.ShareAcknowledgeResponse)
	if err := c.mayShare(req.GroupID, req.MemberID.Value); err != nil {
		c.respondShareAcknowledge(resp, codeOf(err), nil)
		return
	}
	r := c.shareRequest(req.GroupID.Value, req.MemberID.Value, req.ShareSessionEpoch, req.IsRenewAck)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			r.Named = append(r.Named,
				shareleader.Named{TopicPartition: share.TopicPartition{Topic: t.TopicID, Index: p.Index}, Acks: acksOf(p.AcknowledgementBatches)})
		}
	}
	r.Done = func(code wire.Code, parts []shareleader.Part) {
		if code == wire.None {
			resp.AcquisitionLockTimeoutMs = int32(r.Settings.LockMs)
		}
		c.respondShareAcknowledge(resp, code, reportedParts(parts, false))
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
