package broker

import (
	"strings"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// JoinGroup, versions 0-9: a member asks for the next generation of its group, and waits until that
// begins.
//
//   - Package group decides. The response may take minutes. Meanwhile it holds back the later
//     responses of the connection, but nothing else. Clients use a separate connection for their
//     group.
//   - The metadata of members is opaque, because Kafka Connect uses another format than consumers.

type joinTask struct {
	coord.Task[group.Shard]
	c       *call
	version int16
	req     wire.JoinGroupRequest
	join    group.JoinRequest
	got     *group.JoinResponse
}

func (n *Node) handleJoinGroup(c *call) {
	t := &joinTask{c: c, version: c.header.Version}
	if err := t.req.Decode(t.version, c.body); err != nil {
		c.fail(err)
		return
	}
	t.Bytes = len(c.body)
	t.Decide, t.Respond = t.decide, t.respond
	r := &t.req
	t.Sender = events.Sender{Client: c.sender, Reason: r.Reason.Value}
	if !c.allowed(meta.OpRead, meta.ACLGroup, r.GroupID) {
		r.MemberID = "" // as in Kafka
		t.respond(wire.GroupAuthorizationFailed)
		return
	}
	if r.GroupID == "" {
		t.respond(wire.InvalidGroupID)
		return
	}
	t.join = group.JoinRequest{
		Group: r.GroupID, Member: r.MemberID, Instance: r.GroupInstanceID,
		ClientID: strings.Clone(c.header.ClientID), ClientHost: "/" + c.conn.RemoteAddr().Addr().Unmap().String(),
		SessionTimeoutMs: r.SessionTimeoutMs, RebalanceTimeoutMs: r.RebalanceTimeoutMs,
		ProtocolType: r.ProtocolType, RequireKnownMemberID: t.version >= 4, CanSkipAssignment: t.version >= 9,
	}
	if t.version == 0 {
		t.join.RebalanceTimeoutMs = r.SessionTimeoutMs
	}
	for i := range r.Protocols {
		p := &r.Protocols[i]
		t.join.Protocols = append(t.join.Protocols, group.Protocol{Name: p.Name, Metadata: p.Metadata})
	}
	n.broker.groups.Submit(r.GroupID, &t.Task)
}

func (t *joinTask) decide(s *group.Shard, now int64) {
	s.Join(now, &t.join, func(got *group.JoinResponse) {
		t.got = got
		t.Ready()
	})
	// The group has copied the fields, and the wait may be long.
	t.join, t.req.Protocols = group.JoinRequest{}, nil
}

func (t *joinTask) respond(code wire.Code) {
	resp := new(wire.JoinGroupResponse)
	resp.Default()
	if code != wire.None {
		t.got = &group.JoinResponse{Code: code, Generation: -1, Member: t.req.MemberID}
	}
	got := t.got
	resp.ErrorCode = got.Code
	resp.GenerationID = got.Generation
	resp.Leader = got.Leader
	resp.MemberID = got.Member
	resp.ProtocolType = got.ProtocolType
	resp.ProtocolName = got.ProtocolName
	resp.SkipAssignment = got.SkipAssignment
	if t.version < 7 && !resp.ProtocolName.Valid {
		resp.ProtocolName = wire.Str("")
	}
	size := 0
	for i := range got.Members {
		m, rm := &got.Members[i], resp.AddMember()
		rm.MemberID = m.Member
		rm.GroupInstanceID = m.Instance
		rm.Metadata = m.Metadata
		size += 16 + len(m.Member) + len(m.Instance.Value) + len(m.Metadata)
	}
	t.c.respondBySize(size, func() { t.c.respondLong(resp, size) })
}
