package broker

import (
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/sharelink"
	"github.com/millrace/millrace/internal/node/logends"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// DescribeShareGroupOffsets, versions 0-1: the start offsets and the lags of share groups.
//
//   - The group coordinator lists the partitions. It asks the share coordinators for their states,
//     and the leaders for the ends of their logs.
//   - A partition without a state has the offset -1. The lag is -1 while the leader does not
//     respond.
//   - A partition whose share coordinator is not available gets an error. Kafka reports no offset.

type (
	shareOffsetsOfGroup = wire.DescribeShareGroupOffsetsResponseGroup
	shareOffset         = wire.DescribeShareGroupOffsetsResponsePartition
)

func (n *Node) handleDescribeShareGroupOffsets(c *call, req *wire.DescribeShareGroupOffsetsRequest) {
	var count atomic.Int64 // partitions in the response
	for _, g := range req.Groups {
		for _, t := range g.Topics {
			count.Add(int64(1 + len(t.Partitions)))
		}
	}
	if len(req.Groups) > maxGroupsNamed {
		c.fail(errTooManyGroups)
		return
	} else if count.Load() > maxPartitions {
		c.fail(errTooManyPartitions)
		return
	}
	resp, ids := &wire.DescribeShareGroupOffsetsResponse{Groups: make([]shareOffsetsOfGroup, len(req.Groups))}, make([]string, len(req.Groups))
	for i, g := range req.Groups {
		ids[i], resp.Groups[i] = g.GroupID, c.namedShareOffsets(&g)
	}
	listsAll := func(i int) bool { return req.Groups[i].Topics == nil && resp.Groups[i].ErrorCode == wire.None }
	n.broker.groups.SubmitEach(n.image(), ids, len(c.body), func(s *group.Shard, _ int64, i int) {
		if !listsAll(i) || count.Load() > maxPartitions {
			return
		}
		s.SharePartitions(ids[i], func(t *meta.Topic, partitions []int32) {
			if c.allowedSilently(meta.OpDescribe, meta.ACLTopic, t.Name) {
				count.Add(int64(len(partitions)))
				addShareOffsets(&resp.Groups[i], t.Name, t.ID, partitions, wire.None)
			}
		})
	}, onAdmin(c, func(codes []wire.Code) {
		if count.Load() > maxPartitions {
			c.fail(errResponseTooLarge)
			return
		}
		for i, code := range codes {
			if listsAll(i) && code != wire.None {
				resp.Groups[i] = shareOffsetsOfGroup{GroupID: ids[i], ErrorCode: code, ErrorMessage: wire.Str(code.Message())}
			}
		}
		n.findShareOffsets(c, resp.Groups, func() { c.respondLong(resp, 32*int(count.Load())) })
	}))
}

// namedShareOffsets returns the response for a group with the partitions that the request names.
func (c *call) namedShareOffsets(asked *wire.DescribeShareGroupOffsetsRequestGroup) shareOffsetsOfGroup {
	g := shareOffsetsOfGroup{GroupID: asked.GroupID, ErrorCode: c.mayUseGroup(group.Share, meta.OpDescribe, asked.GroupID)}
	if g.ErrorCode == wire.InvalidGroupID {
		g.ErrorCode = wire.None // a group without states, as in Kafka
	}
	if g.ErrorCode != wire.None {
		return g
	}
	im := c.node.image()
	for _, named := range asked.Topics {
		switch t := im.TopicByName(named.Name); {
		case !c.allowed(meta.OpDescribe, meta.ACLTopic, named.Name):
			addShareOffsets(&g, named.Name, wire.UUID{}, named.Partitions, wire.TopicAuthorizationFailed)
		case t == nil:
			addShareOffsets(&g, named.Name, wire.UUID{}, named.Partitions, wire.None)
		default:
			addShareOffsets(&g, t.Name, t.ID, named.Partitions, wire.None)
		}
	}
	return g
}

// addShareOffsets adds partitions without offsets.
func addShareOffsets(g *shareOffsetsOfGroup, topic string, id wire.UUID, partitions []int32, code wire.Code) {
	t := g.AddTopic()
	t.Name = topic
	t.TopicID = id
	t.Partitions = make([]shareOffset, len(partitions))
	for i, index := range partitions {
		t.Partitions[i] = shareOffset{Index: index, StartOffset: share.NoOffset, Lag: -1, ErrorCode: code, ErrorMessage: messageOfCode(code)}
	}
}

// messageOfCode returns Kafka's message for an error code, or null for None.
func messageOfCode(code wire.Code) wire.NullString {
	if code == wire.None {
		return wire.NullString{}
	}
	return wire.Str(code.Message())
}

// findShareOffsets sets the offsets and the lags of the partitions of the topics with an id. done
// is called on a worker.
func (n *Node) findShareOffsets(c *call, groups []shareOffsetsOfGroup, done func()) {
	type wanted struct {
		sharelink.Call
		name logends.Partition
		to   *shareOffset
	}
	var all []*wanted
	var left atomic.Int64
	left.Store(1)
	finish := func() {
		ends := map[logends.Partition]logends.End{}
		for _, w := range all {
			if w.Code == wire.None && w.Result.Start >= 0 {
				ends[w.name] = logends.End{}
			}
		}
		n.broker.lags.ends.Find(ends)
		for _, w := range all {
			if w.Code == wire.None {
				w.to.StartOffset = w.Result.Start
				w.to.LeaderEpoch = w.Result.LeaderEpoch
				w.to.Lag = w.Result.Lag(ends[w.name].Offset)
			} else if w.Retriable() {
				w.to.ErrorCode, w.to.ErrorMessage = wire.CoordinatorNotAvailable, messageOfCode(wire.CoordinatorNotAvailable)
			}
		}
		done()
	}
	onResponse := func() {
		if left.Add(-1) == 0 {
			c.resume(adminIO, finish) // it waits for other leaders
		}
	}
	for _, g := range groups {
		var calls []*sharelink.Call
		for _, t := range slices.DeleteFunc(slices.Clone(g.Topics), func(t wire.DescribeShareGroupOffsetsResponseTopic) bool { return t.TopicID.IsZero() }) {
			for i, p := range t.Partitions {
				w := &wanted{name: logends.Partition{Topic: t.Name, Index: p.Index}, to: &t.Partitions[i]}
				w.TopicPartition = share.TopicPartition{Topic: t.TopicID, Index: p.Index}
				all, calls = append(all, w), append(calls, &w.Call)
			}
		}
		left.Add(1)
		n.broker.shares.link.AskPatiently(share.OpSummarize, g.GroupID, calls, onResponse)
	}
	onResponse()
}
