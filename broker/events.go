package broker

import (
	"cmp"
	"errors"
	"fmt"
	"syscall"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/capacity"
	"github.com/millrace/millrace/internal/cluster/changes"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// This file makes the events of requests and of retention. Those of groups and transactions come
// from their coordinators, and those of the metadata from package changes.

// note records an event that the client of the request has caused.
func (c *call) note(e events.Event) {
	if c.sender != nil {
		e.Client = *c.sender
	}
	c.node.events.Add(e)
}

// noteLimit records an event if a partition has refused a part of the request at a limit.
func (c *call) noteLimit(topic, what string, err error) {
	var e events.Event
	switch {
	case errors.Is(err, engine.ErrTooManyProducers):
		e = capacity.Producers.Refusal(what)
	case errors.Is(err, engine.ErrTooManyOpen):
		e = capacity.OpenPartitions.Refusal(what)
	case errors.Is(err, syscall.ENOMEM) && mappingsAreScarce():
		e = capacity.Mappings.Refusal(what)
	default:
		return
	}
	e.Topic = topic
	c.note(e)
}

// mappingsAreScarce tells a lack of mappings from a lack of memory or address space, which have the
// same errno.
func mappingsAreScarce() bool {
	used, most := vfs.Mappings()
	return 100*used >= capacity.WarnPercent*most
}

// identifyRemote sets the sender of a request that has come to the controller from another node, or
// directly to its listener. from is nil in the second case. It must be called on the event loop.
func (c *call) identifyRemote(from *origin) {
	c.client.senderWith(c.conn, c.header.ClientID)
	c.sender = new(c.client.traced.sender.client)
	if from != nil {
		c.sender.Host, c.sender.Principal = from.Host.String(), from.Principal
	}
}

// changeOrigin returns the origin of a request that the controller decides.
func (c *call) changeOrigin() changes.Origin {
	o := changes.Origin{Client: c.sender}
	switch c.header.Key {
	case wire.KeyAlterPartitionReassignments:
		o.Moves = events.Reassigned
	case wire.KeyElectLeaders:
		o.Moves = events.Elected
	}
	return o
}

// maxRefusalEvents limits the work of an event loop for one request. Further batches are only
// counted.
const maxRefusalEvents = 64

// noteRefusals records the refused batches of a request. Neighbours with the same topic and error
// code are one event.
func (s *produce) noteRefusals() {
	var e events.Event
	var last wire.Code
	var further int64
	items, begun := s.items, 0
	for t := range s.req.Topics {
		named := &s.req.Topics[t]
		for j := range named.Partitions {
			it := &items[j]
			code := codeOf(it.err)
			if !isRefusal(code) {
				continue
			}
			topic := named.Name // the frame is kept if a topic is unknown
			if it.topic != nil {
				topic = it.topic.Name
			}
			switch {
			case code == last && topic == e.Topic:
				e.Count++
			case begun == maxRefusalEvents:
				further++
			default:
				if begun > 0 {
					s.c.note(e)
				}
				begun++
				s.c.noteLimit(topic, "a batch", it.err)
				last = code
				e = events.Event{Kind: events.BatchRefused, Object: events.Object{Topic: topic}, Count: 1,
					Cause: code.String(), Detail: "(" + refusalReason(it.err) + ")"}
				if topic == "" {
					e.Resource = "topic id " + named.TopicID.String()
				}
			}
		}
		items = items[len(named.Partitions):]
	}
	if begun > 0 {
		s.c.note(e)
	}
	if further > 0 {
		s.c.note(events.Event{Kind: events.BatchRefused, Count: further, Omitted: true, Cause: "further batches of a request with many errors"})
	}
}

// refusalReason explains the error of a batch. If single records are bad, Kafka's message says only
// that, so the reason is that of the first record which has caused the error code. It may contain
// figures, and therefore belongs in Event.Detail, which does not prevent a merge.
func refusalReason(err error) string {
	code := codeOf(err)
	if check, ok := errors.AsType[*record.CheckError](err); ok {
		for _, r := range check.Records {
			if code != wire.InvalidTimestamp || !r.MissingKey() {
				return r.Reason
			}
		}
	}
	return cmp.Or(messageOf(err), code.Message())
}

// isRefusal is false for the codes that only redirect or delay a producer, or leave the result
// open.
func isRefusal(code wire.Code) bool {
	switch code {
	case wire.None, wire.NotLeaderOrFollower, wire.ConcurrentTransactions, wire.NetworkException, wire.RequestTimedOut, wire.NotEnoughReplicasAfterAppend:
		return false
	}
	return true
}

// noteRetention adds the records that retention has deleted from a partition of this leader to the
// sums of the topics. Retention by size stops at the limit, so the age was the cause if fewer bytes
// remain.
func (h *brokerHalf) noteRetention(p *replica.Partition, records, bytesLeft int64) {
	c := p.Topic.Config()
	e := events.Event{Kind: events.Retention, Object: events.Object{Topic: p.Topic.Name}, Records: records,
		Cause: "deleted by age", Detail: fmt.Sprintf("(retention.ms=%d)", c.RetentionMs)}
	if c.RetentionBytes >= 0 && (bytesLeft >= c.RetentionBytes || c.RetentionMs < 0) {
		e.Cause, e.Detail = "deleted by size", fmt.Sprintf("(retention.bytes=%d)", c.RetentionBytes)
	}
	h.retained.Add(e, p.Index)
}
