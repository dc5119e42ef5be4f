package broker

import (
	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// OffsetDelete, version 0: deletes a group's offsets of topics to which it is not subscribed any
// more.
//
//   - Unknown partitions are refused one by one, the others are deleted.

type offsetDelete struct {
	c     *call
	req   wire.OffsetDeleteRequest
	ask   group.DeleteOffsetsRequest
	place []int // index in ask of each topic of the request; -1: none
	exist [][]bool
	// denied has the topics of the request whose offsets the client may not delete, by index.
	denied map[int]bool
	got    *group.DeleteOffsetsResponse
}

func (n *Node) handleOffsetDelete(c *call) {
	s := &offsetDelete{c: c}
	if err := s.req.Decode(c.header.Version, c.body); err != nil {
		c.fail(err)
		return
	}
	count := 0
	for i := range s.req.Topics {
		count += 1 + len(s.req.Topics[i].Partitions)
	}
	if count > maxPartitions {
		c.fail(errTooManyPartitions)
		return
	}
	if !c.allowed(meta.OpDelete, meta.ACLGroup, s.req.GroupID) {
		s.respond(wire.GroupAuthorizationFailed)
		return
	}
	s.ask.Group = s.req.GroupID
	s.denied = map[int]bool{}
	for i := range s.req.Topics {
		rt := &s.req.Topics[i]
		if s.denied[i] = !c.allowed(meta.OpRead, meta.ACLTopic, rt.Name); s.denied[i] {
			s.place, s.exist = append(s.place, -1), append(s.exist, make([]bool, len(rt.Partitions)))
			continue
		}
		s.sort(n, rt)
	}
	if s.req.GroupID == "" {
		s.respond(wire.InvalidGroupID)
		return
	}
	decide := func(sh *group.Shard, now int64) { s.got = sh.DeleteOffsets(now, &s.ask) }
	n.broker.groups.Submit(s.req.GroupID, coord.NewTask(len(c.body), decide, onAdmin(c, s.respond)).From(c.sender))
}

// sort separates the partitions of a topic that exist from the others.
func (s *offsetDelete) sort(n *Node, rt *wire.OffsetDeleteRequestTopic) {
	exist := make([]bool, len(rt.Partitions))
	t := group.DeleteOffsetsTopic{Name: rt.Name}
	if topic, err := n.broker.topic(rt.Name, wire.UUID{}, false); err == nil {
		for j := range rt.Partitions {
			if _, exist[j] = topic.Partition(rt.Partitions[j].Index); exist[j] {
				t.Partitions = append(t.Partitions, rt.Partitions[j].Index)
			}
		}
	}
	place := -1
	if len(t.Partitions) > 0 {
		place = len(s.ask.Topics)
		s.ask.Topics = append(s.ask.Topics, t)
	}
	s.place, s.exist = append(s.place, place), append(s.exist, exist)
}

func (s *offsetDelete) respond(code wire.Code) {
	resp := new(wire.OffsetDeleteResponse)
	resp.Default()
	if code == wire.None {
		code = s.got.Code
	}
	resp.ErrorCode = code
	if code == wire.None {
		for i := range s.req.Topics {
			rt, at := &s.req.Topics[i], resp.AddTopic()
			at.Name = rt.Name
			for j := range rt.Partitions {
				p := at.AddPartition()
				p.Index, p.ErrorCode = rt.Partitions[j].Index, wire.UnknownTopicOrPartition
				if s.exist[i][j] {
					p.ErrorCode = s.got.Topics[s.place[i]]
				} else if s.denied[i] {
					p.ErrorCode = wire.TopicAuthorizationFailed
				}
			}
		}
	}
	s.c.respond(func(dst []byte) []byte { return resp.Append(s.c.header.Version, dst) })
}
