package broker

import (
	"slices"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/internal/cluster/streams"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// StreamsGroupHeartbeat, versions 0-1: a thread of Kafka Streams joins, stays in or leaves a streams
// group, and learns its tasks (KIP-1071).
//
//   - A joining client must be allowed to describe all topics of its topology.
//   - Missing internal topics are created with the rights and the quota of the client. The response
//     does not wait for that. Its status has the reason of an earlier failure.
//   - As in Kafka 4.4, the topology of a group cannot change, and has no regular expressions.

// streamsHeartbeatTask is the state of one request. It is pooled, because each member sends two a
// second.
type streamsHeartbeatTask struct {
	coord.Task[group.Shard]
	c       *call
	client  group.Client
	req     wire.StreamsGroupHeartbeatRequest
	resp    wire.StreamsGroupHeartbeatResponse
	missing []meta.NewTopic
}

var streamsHeartbeatTasks statePool[streamsHeartbeatTask]

// bind sets the funcs of a new task. They stay when it returns to the pool.
func (t *streamsHeartbeatTask) bind() { t.Decide, t.Respond = t.decide, t.respond }

func (n *Node) handleStreamsGroupHeartbeat(c *call) {
	t := streamsHeartbeatTasks.get((*streamsHeartbeatTask).bind)
	if err := t.req.Decode(c.header.Version, c.body); err != nil {
		t.free()
		c.fail(err)
		return
	}
	c.keep()
	t.c, t.client = c, c.groupClient()
	t.Bytes, t.Quick = len(c.body), len(c.body) <= coord.QuickBytes && t.req.Topology == nil
	t.reset()
	if t.Quick || !c.onLoop() {
		t.submit()
	} else {
		c.resume(clientSmall, t.submit) // the check of a topology is too slow for an event loop
	}
}

// reset gives the response its defaults.
func (t *streamsHeartbeatTask) reset() {
	t.resp.Default()
	t.resp.Status = []wire.StreamsGroupHeartbeatResponseStatus{}
}

func (t *streamsHeartbeatTask) submit() {
	c := t.c
	refusal := c.checkStreamsMember(t.req.GroupID)
	if refusal.Code == wire.None {
		refusal = group.CheckStreamsHeartbeat(&t.req, func(topic string) bool { return c.allowed(meta.OpDescribe, meta.ACLTopic, topic) })
	}
	if refusal.Code != wire.None {
		t.resp.ErrorCode, t.resp.ErrorMessage = refusal.Code, wire.StrOrNull(refusal.Message)
		t.send()
		return
	}
	c.broker.groups.Submit(t.req.GroupID, t.From(c.sender))
}

// checkStreamsMember refuses a client that cannot be a member of a streams group.
func (c *call) checkStreamsMember(groupID string) group.Refusal {
	refusal := c.broker.protocols.checkOffered(c.node.image(), group.Streams)
	if refusal.Code == wire.None && !c.allowed(meta.OpRead, meta.ACLGroup, groupID) {
		refusal.Code = wire.GroupAuthorizationFailed
	}
	return refusal
}

func (t *streamsHeartbeatTask) decide(s *group.Shard, now int64) {
	t.missing = s.StreamsHeartbeat(now, &t.client, &t.req, &t.resp)
	t.Ready()
}

func (t *streamsHeartbeatTask) respond(code wire.Code) {
	switch {
	case code != wire.None:
		t.reset()
		t.resp.ErrorCode = code
	case t.missing != nil:
		t.c.resume(clientSmall, t.createAndSend)
		return
	}
	t.send()
}

func (t *streamsHeartbeatTask) createAndSend() {
	problem := t.c.createInternalTopics(t.missing)
	for i := range t.resp.Status {
		if s := &t.resp.Status[i]; s.StatusCode == int8(streams.MissingInternalTopics) && problem != "" {
			s.StatusDetail += "; " + problem
		}
	}
	t.send()
}

func (t *streamsHeartbeatTask) send() {
	c := t.c
	if c.header.Version == 0 { // these clients do not know the status
		t.resp.Status = slices.DeleteFunc(t.resp.Status, func(s wire.StreamsGroupHeartbeatResponseStatus) bool {
			return s.StatusCode == int8(streams.MissingClientTags)
		})
	}
	r := c.begin()
	r.Buf = t.resp.Append(c.header.Version, r.Buf)
	t.free()
	c.send()
}

func (t *streamsHeartbeatTask) free() {
	t.c = nil
	t.client = group.Client{}
	t.missing = nil
	t.req, t.resp = wire.StreamsGroupHeartbeatRequest{}, wire.StreamsGroupHeartbeatResponse{}
	streamsHeartbeatTasks.put(t)
}
