package broker

import (
	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// ConsumerGroupHeartbeat, versions 0-1: a member joins, stays in or leaves a consumer group, and
// learns its partitions (KIP-848).
//
//   - The API is always advertised. While consumer groups are not offered, the response is
//     UNSUPPORTED_VERSION, because librdkafka would wait for ever for a missing API.
//   - The client must be allowed to describe the topics that it names. A regular expression matches
//     only such topics.

// consumerHeartbeatTask is the state of one request. It is pooled, because each member sends four a
// second.
type consumerHeartbeatTask struct {
	coord.Task[group.Shard]
	c      *call
	client group.Client
	req    wire.ConsumerGroupHeartbeatRequest
	resp   wire.ConsumerGroupHeartbeatResponse
}

var consumerHeartbeatTasks statePool[consumerHeartbeatTask]

// bind sets the funcs of a new task. They stay when it returns to the pool.
func (t *consumerHeartbeatTask) bind() { t.Decide, t.Respond = t.decide, t.respond }

func (n *Node) handleConsumerGroupHeartbeat(c *call) {
	t := consumerHeartbeatTasks.get((*consumerHeartbeatTask).bind)
	t.c = c
	if err := t.req.Decode(c.header.Version, c.body); err != nil {
		t.free()
		c.fail(err)
		return
	}
	if refusal := t.check(n); refusal.Code != wire.None {
		if refusal.Code == wire.UnsupportedAssignor {
			c.note(events.Event{Kind: events.MemberRefused, Object: events.Object{Group: t.req.GroupID}, Cause: refusal.Code.String() + ": " + refusal.Message})
		}
		t.resp.ErrorCode, t.resp.ErrorMessage = refusal.Code, wire.StrOrNull(refusal.Message)
		t.respond(wire.None)
		return
	}
	t.client = c.groupClient()
	// A regular expression may have to be parsed, which is too slow for an event loop.
	t.Bytes, t.Quick = len(c.body), len(c.body) <= coord.QuickBytes && t.req.SubscribedTopicRegex.Value == ""
	n.broker.groups.Submit(t.req.GroupID, t.From(c.sender))
}

// check refuses a request without asking its group, in Kafka's order.
func (t *consumerHeartbeatTask) check(n *Node) group.Refusal {
	if refusal := n.broker.protocols.checkOffered(n.image(), group.Consumer); refusal.Code != wire.None {
		return refusal
	}
	if !t.c.allowed(meta.OpRead, meta.ACLGroup, t.req.GroupID) {
		return group.Refusal{Code: wire.GroupAuthorizationFailed}
	}
	for _, topic := range t.req.SubscribedTopicNames {
		if !t.c.allowed(meta.OpDescribe, meta.ACLTopic, topic) {
			return group.Refusal{Code: wire.TopicAuthorizationFailed}
		}
	}
	return group.CheckConsumerHeartbeat(&t.req, t.c.header.Version, n.broker.protocols.assignors)
}

func (t *consumerHeartbeatTask) decide(s *group.Shard, now int64) {
	s.ConsumerHeartbeat(now, &t.client, &t.req, &t.resp)
	t.Ready()
}

func (t *consumerHeartbeatTask) respond(code wire.Code) {
	if code != wire.None {
		t.resp = wire.ConsumerGroupHeartbeatResponse{ErrorCode: code}
	}
	c := t.c
	r := c.begin()
	r.Buf = t.resp.Append(c.header.Version, r.Buf)
	t.free()
	c.send()
}

func (t *consumerHeartbeatTask) free() {
	t.c = nil
	t.client = group.Client{}
	t.req = wire.ConsumerGroupHeartbeatRequest{}
	t.resp = wire.ConsumerGroupHeartbeatResponse{}
	consumerHeartbeatTasks.put(t)
}
