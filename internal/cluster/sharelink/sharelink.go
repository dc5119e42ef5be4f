// Package sharelink knows how partition leaders and group coordinators reach the share coordinator,
// on this node or on another one. Nodes exchange the requests of Kafka's brokers, with the API keys
// 83 to 87.
//
// The package starts no goroutine. Its callbacks run on the goroutine that delivers the response.
package sharelink

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// Options has the parts of a node that a Link uses. No func may block.
type Options struct {
	NodeID int32
	Image  func() *meta.Image // returns the newest cluster image
	Shares *coord.Shares      // the share coordinator of this node
	Groups *coord.Groups      // the group coordinator of this node
	Log    *slog.Logger
	// Stopping reports that the node shuts down. No request is repeated then.
	Stopping func() bool
	// Call sends a request to another node.
	Call nodecall.Func
	// CreateTopic creates __share_group_state. done runs when this node has it, or after a failure.
	CreateTopic func(done func(error))
}

// A Link connects one node with the share coordinators of the cluster. Any goroutine may call its
// methods.
type Link struct {
	o Options

	mu       sync.Mutex
	creating []func() // requests that wait for the creation of the topic
}

// New returns a link. It sends nothing before its first use.
func New(o Options) *Link { return &Link{o: o} }

// Call is the part of a request for one partition, with its result.
type Call struct {
	share.TopicPartition
	Arg     share.State // argument; the comment of each share.Op says which fields count
	Result  share.State
	Code    wire.Code
	Message string
}

// Retriable reports whether the call has failed because its coordinator was not available. The
// request may have been decided nevertheless.
func (c *Call) Retriable() bool {
	return c.Code == wire.NotCoordinator || c.Code == wire.CoordinatorNotAvailable || c.Code == wire.CoordinatorLoadInProgress
}

func fail(calls []*Call, code wire.Code) {
	for _, c := range calls {
		c.Result = share.State{}
		c.Code = code
		c.Message = code.Message()
	}
}

// callsAtOnce is the largest number of calls in one request to another node.
const callsAtOnce = 10_000

// Ask lets the coordinators of the calls decide, each once. done is called when all calls have
// their results, on any goroutine and perhaps before Ask returns. It must not block.
func (l *Link) Ask(op share.Op, group string, calls []*Call, done func()) {
	switch {
	case len(calls) == 0:
		done()
	case l.o.Image().TopicByName(meta.ShareStateTopic) != nil:
		l.route(op, group, calls, done)
	case op == share.OpSummarize: // no group has a state
		for _, c := range calls {
			c.Result, c.Code = share.State{Start: share.NoOffset, Complete: -1}, wire.None
		}
		done()
	default:
		l.afterCreation(func() { l.route(op, group, calls, done) })
	}
}

// afterCreation calls then after an attempt to create the topic. Callers share one attempt.
func (l *Link) afterCreation(then func()) {
	l.mu.Lock()
	l.creating = append(l.creating, then)
	first := len(l.creating) == 1
	l.mu.Unlock()
	if !first {
		return
	}
	l.o.CreateTopic(func(error) {
		l.mu.Lock()
		waiting := l.creating
		l.creating = nil
		l.mu.Unlock()
		for _, then := range waiting {
			then()
		}
	})
}

// route sends each call to the leader of its partition of the topic.
func (l *Link) route(op share.Op, group string, calls []*Call, done func()) {
	topic := l.o.Image().TopicByName(meta.ShareStateTopic)
	if topic == nil {
		fail(calls, wire.CoordinatorNotAvailable)
		done()
		return
	}
	leaderOf := func(c *Call) int32 { return topic.Partition(partitionOf(group, c, topic)).Leader }
	scatter(calls, leaderOf, done, func(leader int32, calls []*Call, done func()) {
		if leader == l.o.NodeID {
			l.Decide(op, group, calls, done)
			return
		}
		l.o.Call(leader, apiOf(op), requestBody(op, group, calls), func(response []byte, _ error) {
			readResponse(op, response, calls)
			done()
		})
	})
}

// Decide is Ask for the coordinator on this node. Calls for other nodes get NOT_COORDINATOR.
func (l *Link) Decide(op share.Op, group string, calls []*Call, done func()) {
	topic := l.o.Image().TopicByName(meta.ShareStateTopic)
	if topic == nil || len(calls) == 0 {
		fail(calls, wire.NotCoordinator)
		done()
		return
	}
	shardOf := func(c *Call) int32 { return partitionOf(group, c, topic) }
	scatter(calls, shardOf, done, func(shard int32, calls []*Call, done func()) {
		t := &coord.Task[share.Shard]{}
		for _, c := range calls {
			t.Bytes += 128 + len(group) + 24*len(c.Arg.Ranges)
		}
		t.Quick = t.Bytes <= 8<<10
		t.Decide = func(s *share.Shard, _ int64) {
			for _, c := range calls {
				var err *share.Error
				c.Code, c.Message = wire.None, ""
				if c.Result, err = s.Do(op, share.Key{Group: group, TopicPartition: c.TopicPartition}, &c.Arg); err != nil {
					c.Code, c.Message = err.Code, err.Message
				}
			}
			t.Ready()
		}
		t.Respond = func(code wire.Code) {
			if code != wire.None {
				fail(calls, code)
			}
			done()
		}
		l.o.Shares.SubmitTo(shard, t)
	})
}

func partitionOf(group string, c *Call, topic *meta.Topic) int32 {
	return coord.Partition(share.Key{Group: group, TopicPartition: c.TopicPartition}.String(), int32(len(topic.Partitions)))
}

// scatter divides calls by their places and starts each part. It calls done when all parts are
// done.
func scatter(calls []*Call, place func(*Call) int32, done func(), start func(place int32, calls []*Call, done func())) {
	if len(calls) == 1 {
		start(place(calls[0]), calls, done)
		return
	}
	var left atomic.Int64
	left.Store(1)
	partDone := func() {
		if left.Add(-1) == 0 {
			done()
		}
	}
	parts := map[int32][]*Call{}
	for _, c := range calls {
		at := place(c)
		if parts[at] = append(parts[at], c); len(parts[at]) == callsAtOnce {
			left.Add(1)
			start(at, parts[at], partDone)
			delete(parts, at)
		}
	}
	for at, part := range parts {
		left.Add(1)
		start(at, part, partDone)
	}
	partDone()
}
