package broker

import (
	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// AlterShareGroupOffsets, version 0: sets the start offsets of a share group without members, and
// forgets the states of its records there. It creates a missing group. If the request names a
// partition twice, the last offset counts.

func (n *Node) handleAlterShareGroupOffsets(c *call, req *wire.AlterShareGroupOffsetsRequest) {
	resp := new(wire.AlterShareGroupOffsetsResponse)
	count := 0
	for i := range req.Topics {
		count += 1 + len(req.Topics[i].Partitions)
	}
	if count > maxPartitions {
		c.fail(errTooManyPartitions)
		return
	}
	var partitions []group.SharePartition
	places := map[share.TopicPartition]int{} // index in partitions
	respond := func(refusal group.Refusal) {
		if refusal.Code != wire.None {
			*resp = wire.AlterShareGroupOffsetsResponse{ErrorCode: refusal.Code, ErrorMessage: refusalMessage(refusal)}
		}
		for _, t := range resp.Topics {
			for i := range t.Partitions {
				p := &t.Partitions[i]
				if p.ErrorCode == wire.None {
					p.ErrorCode = partitions[places[share.TopicPartition{Topic: t.TopicID, Index: p.Index}]].Code
				}
				p.ErrorMessage = messageOfCode(p.ErrorCode)
			}
		}
		c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
	}
	if code := c.mayUseGroup(group.Share, meta.OpRead, req.GroupID); code != wire.None {
		respond(group.Refusal{Code: code})
		return
	}
	for _, named := range req.Topics {
		rt := resp.AddTopic()
		t, code := c.shareTopic(named.Name)
		rt.Name = named.Name
		if t != nil {
			rt.TopicID = t.ID
		}
		for _, p := range named.Partitions {
			rp := rt.AddPartition()
			rp.Index, rp.ErrorCode = p.Index, code
			if code != wire.None {
				continue
			}
			if t.Partition(p.Index) == nil {
				rp.ErrorCode = wire.UnknownTopicOrPartition
				continue
			}
			key := share.TopicPartition{Topic: t.ID, Index: p.Index}
			if _, twice := places[key]; !twice {
				places[key], partitions = len(partitions), append(partitions, group.SharePartition{Topic: t.ID, Partition: p.Index})
			}
			partitions[places[key]].Start = p.StartOffset
		}
	}
	n.changeShareOffsets(c, req.GroupID, func(s *group.Shard, now int64) (*group.ShareChange, group.Refusal) {
		return s.AlterShareOffsets(now, req.GroupID, partitions)
	}, onAdmin(c, respond))
}

// shareTopic returns a topic in which the client wants to change offsets, or the error code.
func (c *call) shareTopic(name string) (*meta.Topic, wire.Code) {
	if !c.allowed(meta.OpRead, meta.ACLTopic, name) {
		return nil, wire.TopicAuthorizationFailed
	}
	if t := c.broker.appliedImage().TopicByName(name); t != nil {
		return t, wire.None
	}
	return nil, wire.UnknownTopicOrPartition
}

// refusalMessage returns the message of a refusal, or else that of its code.
func refusalMessage(r group.Refusal) wire.NullString {
	if r.Message != "" {
		return wire.Str(r.Message)
	}
	return messageOfCode(r.Code)
}

// changeShareOffsets lets a group begin a change of its states, and runs the change to its end.
func (n *Node) changeShareOffsets(
	c *call, groupID string, begin func(s *group.Shard, now int64) (*group.ShareChange, group.Refusal), done func(group.Refusal),
) {
	var change *group.ShareChange
	var refusal group.Refusal
	n.broker.groups.Submit(groupID, coord.NewTask(len(c.body), func(s *group.Shard, now int64) { change, refusal = begin(s, now) }, func(code wire.Code) {
		switch {
		case code != wire.None:
			done(group.Refusal{Code: code})
		case change == nil:
			done(refusal)
		default:
			n.broker.shares.link.Change(change, nil, func(code wire.Code) { done(group.Refusal{Code: code}) })
		}
	}).From(c.sender))
}
