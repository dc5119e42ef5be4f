package broker

import (
	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// SyncGroup, versions 0-5: the leader sends the assignments of all members, and each member gets
// its own.
//
//   - From version 5 on, the request has the protocol that the member expects.
//   - A member that asks before the leader has sent the assignments waits, as in JoinGroup.
//   - While the group is loading, the response is REBALANCE_IN_PROGRESS, as in Kafka. The
//     rebalance is lost, and consumers in Java accept no other code for that.

type syncTask struct {
	coord.Task[group.Shard]
	c       *call
	version int16
	req     wire.SyncGroupRequest
	sync    group.SyncRequest
	got     *group.SyncResponse
}

func (n *Node) handleSyncGroup(c *call) {
	t := &syncTask{c: c, version: c.header.Version}
	if err := t.req.Decode(t.version, c.body); err != nil {
		c.fail(err)
		return
	}
	t.Bytes = len(c.body)
	t.Decide, t.Respond = t.decide, t.respond
	r := &t.req
	switch {
	case t.version >= 5 && (!r.ProtocolType.Valid || !r.ProtocolName.Valid):
		t.respond(wire.InconsistentGroupProtocol)
		return
	case !c.allowed(meta.OpRead, meta.ACLGroup, r.GroupID):
		t.respond(wire.GroupAuthorizationFailed)
		return
	case r.GroupID == "":
		t.respond(wire.InvalidGroupID)
		return
	}
	t.sync = group.SyncRequest{Group: r.GroupID, Member: r.MemberID, Instance: r.GroupInstanceID, Generation: r.GenerationID,
		ProtocolType: r.ProtocolType, ProtocolName: r.ProtocolName}
	for i := range r.Assignments {
		t.sync.Assignments = append(t.sync.Assignments, group.Assignment{Member: r.Assignments[i].MemberID, Data: r.Assignments[i].Assignment})
	}
	n.broker.groups.Submit(r.GroupID, t.From(c.sender))
}

func (t *syncTask) decide(s *group.Shard, now int64) {
	s.Sync(now, &t.sync, func(got *group.SyncResponse) {
		t.got = got
		t.Ready()
	})
	// The group has copied the fields, and the wait may be long.
	t.sync, t.req = group.SyncRequest{}, wire.SyncGroupRequest{}
}

func (t *syncTask) respond(code wire.Code) {
	resp := new(wire.SyncGroupResponse)
	resp.Default()
	if code == wire.CoordinatorLoadInProgress {
		code = wire.RebalanceInProgress
	}
	if code != wire.None {
		t.got = &group.SyncResponse{Code: code}
	}
	resp.ErrorCode = t.got.Code
	resp.ProtocolType = t.got.ProtocolType
	resp.ProtocolName = t.got.ProtocolName
	resp.Assignment = t.got.Assignment
	resp.Assignment = emptyNotNull(resp.Assignment)
	t.c.respond(func(dst []byte) []byte { return resp.Append(t.version, dst) })
}
