package broker

import (
	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Heartbeat, versions 0-4: a member reports that it is alive, and learns whether its generation is
// still valid.
//
//   - While the group is loading, a member gets no error, as in Kafka. Its session begins when the
//     load ends.

// heartbeatTask is the state of one request. It is pooled, because most requests to a coordinator
// are heartbeats.
type heartbeatTask struct {
	coord.Task[group.Shard]
	c    *call
	req  wire.HeartbeatRequest
	beat group.HeartbeatRequest
	code wire.Code
	resp wire.HeartbeatResponse
}

var heartbeatTasks statePool[heartbeatTask]

// bind sets the funcs of a new heartbeatTask. They stay when it returns to the pool.
func (t *heartbeatTask) bind() {
	t.Decide = t.decide
	t.Respond = t.respond
	t.Quick = true
}

func (n *Node) handleHeartbeat(c *call) {
	t := heartbeatTasks.get((*heartbeatTask).bind)
	t.c = c
	if err := t.req.Decode(c.header.Version, c.body); err != nil {
		t.free()
		c.fail(err)
		return
	}
	t.Bytes = len(c.body)
	if !c.allowed(meta.OpRead, meta.ACLGroup, t.req.GroupID) {
		t.respond(wire.GroupAuthorizationFailed)
		return
	}
	if t.req.GroupID == "" {
		t.respond(wire.InvalidGroupID)
		return
	}
	n.broker.groups.Submit(t.req.GroupID, &t.Task)
}

func (t *heartbeatTask) decide(s *group.Shard, now int64) {
	t.beat = group.HeartbeatRequest{Group: t.req.GroupID, Member: t.req.MemberID, Instance: t.req.GroupInstanceID, Generation: t.req.GenerationID}
	t.code = s.Heartbeat(now, &t.beat)
	t.Ready()
}

func (t *heartbeatTask) respond(code wire.Code) {
	switch code {
	case wire.None:
		code = t.code
	case wire.CoordinatorLoadInProgress:
		code = wire.None
	}
	c := t.c
	t.resp.Default()
	t.resp.ErrorCode = code
	r := c.begin()
	r.Buf = t.resp.Append(c.header.Version, r.Buf)
	t.free()
	c.send()
}

func (t *heartbeatTask) free() {
	t.c = nil
	t.code = wire.None
	t.beat = group.HeartbeatRequest{}
	t.req.Default()
	heartbeatTasks.put(t)
}
