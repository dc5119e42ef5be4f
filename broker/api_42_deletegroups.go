package broker

import (
	"cmp"
	"sync/atomic"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/sharelink"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// DeleteGroups, versions 0-3: deletes groups without members, and their offsets.
//
//   - Each group is decided by itself. A group that the request names twice has one entry in the
//     response, as in Kafka.
//   - The states of a share group are deleted first. If that fails, the group stays.
//   - The message of version 3 is for errors that the code does not explain. Like Kafka, this API
//     has none.

func (n *Node) handleDeleteGroups(c *call, req *wire.DeleteGroupsRequest) {
	if len(req.GroupsNames) > maxGroupsNamed {
		c.fail(errTooManyGroups)
		return
	}
	ids := distinct(req.GroupsNames)
	decided, changes := make([]wire.Code, len(ids)), make([]*group.ShareChange, len(ids))
	for i, id := range ids {
		if !c.allowed(meta.OpDelete, meta.ACLGroup, id) {
			decided[i] = wire.GroupAuthorizationFailed
		}
	}
	n.broker.groups.SubmitEachFrom(c.sender, n.image(), ids, len(c.body), func(s *group.Shard, now int64, i int) {
		if decided[i] == wire.None {
			changes[i], decided[i] = s.PrepareDelete(now, ids[i])
		}
		if decided[i] == wire.None && changes[i] == nil {
			decided[i] = s.Delete(now, ids[i])
		}
	}, onAdmin(c, func(codes []wire.Code) {
		resp := &wire.DeleteGroupsResponse{Results: make([]wire.DeleteGroupsResponseResult, len(ids))}
		var left atomic.Int64
		left.Store(1)
		done := func() {
			if left.Add(-1) == 0 {
				c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
			}
		}
		for i, id := range ids {
			r := &resp.Results[i]
			r.GroupID, r.ErrorCode = id, codes[i]
			if codes[i] == wire.None || decided[i] == wire.GroupAuthorizationFailed {
				r.ErrorCode = decided[i]
			}
			if r.ErrorCode == wire.None && changes[i] != nil {
				left.Add(1)
				deleteShareGroup(n.broker.shares.link, changes[i], &r.ErrorCode, done)
			}
		}
		done()
	}))
}

// deleteShareGroup deletes the states of a share group, and then the group.
func deleteShareGroup(link *sharelink.Link, change *group.ShareChange, result *wire.Code, done func()) {
	link.Change(change, func(s *group.Shard, now int64) {
		for _, p := range change.Partitions {
			*result = cmp.Or(*result, p.Code)
		}
		if *result == wire.None {
			*result = s.Delete(now, change.Group)
		}
	}, func(code wire.Code) {
		*result = cmp.Or(code, *result)
		done()
	})
}
