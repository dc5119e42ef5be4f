package broker

import (
	"cmp"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// DeleteShareGroupOffsets, version 0: deletes the states of a share group without members in whole
// topics. The next member starts there as share.auto.offset.reset says.

func (n *Node) handleDeleteShareGroupOffsets(c *call, req *wire.DeleteShareGroupOffsetsRequest) {
	resp := new(wire.DeleteShareGroupOffsetsResponse)
	if len(req.Topics) > maxPartitions {
		c.fail(errTooManyPartitions)
		return
	}
	var change *group.ShareChange
	respond := func(refusal group.Refusal) {
		if refusal.Code != wire.None {
			*resp = wire.DeleteShareGroupOffsetsResponse{ErrorCode: refusal.Code, ErrorMessage: refusalMessage(refusal)}
		} else {
			reportDeletedTopics(resp, change)
		}
		c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
	}
	if code := c.mayUseGroup(group.Share, meta.OpDelete, req.GroupID); code != wire.None {
		respond(group.Refusal{Code: code})
		return
	}
	var ids []wire.UUID
	for _, named := range req.Topics {
		rt := resp.AddTopic()
		t, code := c.shareTopic(named.Name)
		rt.Name = named.Name
		rt.ErrorCode = code
		rt.ErrorMessage = messageOfCode(code)
		if t != nil {
			rt.TopicID, ids = t.ID, append(ids, t.ID)
		}
	}
	n.changeShareOffsets(c, req.GroupID, func(s *group.Shard, now int64) (_ *group.ShareChange, refusal group.Refusal) {
		change, refusal = s.DeleteShareOffsets(now, req.GroupID, ids)
		return change, refusal
	}, onAdmin(c, respond))
}

// reportDeletedTopics sets the results of the topics that exist. change is nil if none has states.
func reportDeletedTopics(resp *wire.DeleteShareGroupOffsetsResponse, change *group.ShareChange) {
	codes := map[wire.UUID]wire.Code{}
	if change != nil {
		for _, p := range change.Partitions {
			codes[p.Topic] = cmp.Or(codes[p.Topic], p.Code)
		}
	}
	for i := range resp.Topics {
		t := &resp.Topics[i]
		if code, ok := codes[t.TopicID]; ok {
			t.ErrorCode, t.ErrorMessage = code, messageOfCode(code)
		} else if t.ErrorCode == wire.None {
			t.TopicID = wire.UUID{}
			t.ErrorCode = wire.UnknownTopicOrPartition
			t.ErrorMessage = wire.Str("There is no offset information to delete.")
		}
	}
}
