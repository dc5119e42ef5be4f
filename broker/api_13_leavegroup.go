package broker

import (
	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// LeaveGroup, versions 0-5: members leave a group or are removed from it.
//
//   - Up to version 2, the request names one member and the response has its error code. Later
//     versions name any members, by member ID or by instance ID.

func (n *Node) handleLeaveGroup(c *call) {
	req, version := new(wire.LeaveGroupRequest), c.header.Version
	if err := req.Decode(version, c.body); err != nil {
		c.fail(err)
		return
	}
	leave := &group.LeaveRequest{Group: req.GroupID}
	if version < 3 {
		leave.Members = []group.LeavingMember{{Member: req.MemberID}}
	}
	for i := range req.Members {
		leave.Members = append(leave.Members, group.LeavingMember{Member: req.Members[i].MemberID, Instance: req.Members[i].GroupInstanceID})
	}
	var got *group.LeaveResponse
	respond := func(code wire.Code) {
		resp := new(wire.LeaveGroupResponse)
		resp.Default()
		if code != wire.None {
			got = &group.LeaveResponse{Code: code}
		}
		resp.ErrorCode = got.Code
		if version < 3 && got.Code == wire.None {
			resp.ErrorCode = got.Members[0].Code
		}
		if version >= 3 {
			for i := range got.Members {
				m, rm := &got.Members[i], resp.AddMember()
				rm.MemberID = m.Member
				rm.GroupInstanceID = m.Instance
				rm.ErrorCode = m.Code
			}
		}
		c.respond(func(dst []byte) []byte { return resp.Append(version, dst) })
	}
	if !c.allowed(meta.OpRead, meta.ACLGroup, req.GroupID) {
		respond(wire.GroupAuthorizationFailed)
		return
	}
	if req.GroupID == "" {
		respond(wire.InvalidGroupID)
		return
	}
	t := coord.NewTask(len(c.body), func(s *group.Shard, now int64) { got = s.Leave(now, leave) }, respond).From(c.sender)
	if len(req.Members) > 0 {
		t.Sender.Reason = req.Members[0].Reason.Value // clients give all members of a request the same reason
	}
	n.broker.groups.Submit(req.GroupID, t)
}
