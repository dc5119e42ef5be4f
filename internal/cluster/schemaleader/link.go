package schemaleader

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/internal/security/acl"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// The registries of two nodes exchange nodecall.Schemas. Only listeners for nodes serve it.
//
//	request:   | message as JSON |
//	response:  | HTTP status 2 | body |

const (
	statusRetry     = 0 // the request has had no effect, or may be repeated; the body has the reason
	statusNotQuick  = 1 // see schemas.ErrNotQuick
	statusConfirmed = http.StatusNoContent
)

// laneOf returns the lane of a request. Responses come in the order of the requests, so each kind of
// request has a lane of its own.
func laneOf(q *schemas.Request) nodecall.Lane {
	if q.Quick {
		return nodecall.LaneSchemaLookUp
	}
	switch q.Op {
	case schemas.GetByID, schemas.GetByGUID:
		return nodecall.LaneSchemaGet
	case schemas.Register, schemas.LookUp, schemas.Check, schemas.DeleteSubject, schemas.DeleteVersion,
		schemas.SetConfig, schemas.DeleteConfig, schemas.SetMode, schemas.DeleteMode:
		return nodecall.LaneSchemaChange
	}
	return nodecall.LaneSchemaLookUp
}

// message is a request to another node, with Request, Confirm or Group set. The names of the fields
// must stay.
type message struct {
	Request *schemas.Request `json:",omitempty"`
	Caller  acl.Caller       `json:",omitzero"`  // caller of Request
	Confirm *leadership      `json:",omitempty"` // asks whether the other node knows a later one
	Group   bool             `json:",omitempty"` // asks whether the group of another registry is empty
	Within  time.Duration    // time for which the sender waits
}

// leadership names the time in which one node leads the topic. It is zero without a topic.
type leadership struct {
	Topic wire.UUID
	Epoch int32
}

// errUnanswered is the error of a message that may have been handled.
var errUnanswered = errors.New("no response has come")

// watchEvery is the time between two checks whether a response is still needed. A frozen node
// keeps its connections open, but loses its roles.
const watchEvery = 50 * time.Millisecond

// ask sends a message and waits for its response while needed returns true. Its errors are a retry
// and errUnanswered.
func (r *Registry) ask(ctx context.Context, node int32, lane nodecall.Lane, m *message, needed func() bool) (schemas.Response, error) {
	if deadline, ok := ctx.Deadline(); ok {
		m.Within = time.Until(deadline)
	}
	body, _ := json.Marshal(m) // a message has a form in JSON
	type result struct {
		body []byte
		err  error
	}
	results := make(chan result, 1)
	r.o.Call(node, nodecall.Schemas(lane), body, func(response []byte, err error) { results <- result{response, err} })
	watch := time.NewTicker(watchEvery)
	defer watch.Stop()
	const header = 2 // the status
	for {
		select {
		case <-ctx.Done():
			return schemas.Response{}, fmt.Errorf("%w from node %d", errUnanswered, node)
		case <-watch.C:
			if !needed() {
				return schemas.Response{}, fmt.Errorf("%w from node %d", errUnanswered, node)
			}
		case a := <-results:
			if errors.Is(a.err, nodecall.ErrUnreachable) || errors.Is(a.err, nodecall.ErrUnknownNode) {
				return schemas.Response{}, retryf("node %d cannot be reached", node)
			}
			if a.err != nil || len(a.body) < header {
				return schemas.Response{}, fmt.Errorf("%w from node %d", errUnanswered, node)
			}
			response := schemas.Response{Status: int(binary.BigEndian.Uint16(a.body)), Body: a.body[header:]}
			if response.Status == statusRetry {
				return schemas.Response{}, retry(response.Body)
			}
			return response, nil
		}
	}
}

// forward lets the leader decide a request. Most registrations find a stored schema, because each
// producer sends one at its start. So they are first tried on the connection for look-ups.
func (r *Registry) forward(ctx context.Context, leader int32, who acl.Caller, q *schemas.Request) (schemas.Response, error) {
	if (q.Op == schemas.Register || q.Op == schemas.LookUp) && !q.Quick {
		quick := *q
		quick.Quick = true
		if response, err := r.forward(ctx, leader, who, &quick); err != nil || response.Status != statusNotQuick {
			return response, err
		}
	}
	response, err := r.ask(ctx, leader, laneOf(q), &message{Request: q, Caller: who}, func() bool {
		// A leader that hands over its role still responds.
		b := r.o.Image().Broker(leader)
		return b != nil && !b.Fenced
	})
	if errors.Is(err, errUnanswered) {
		err = uncertain(q, err)
	}
	return response, err
}

// confirm returns nil if no other node can have acknowledged a record that this one lacks. A node
// that is cut off or was frozen does not know that it has been deposed. So it asks each node that
// could have become the leader. That costs a round trip, and writes nothing.
func (r *Registry) confirm(ctx context.Context, own leadership) error {
	nodes, err := r.successors(own)
	results := make(chan error, len(nodes))
	for _, node := range nodes {
		go func() {
			_, err := r.ask(ctx, node, nodecall.LaneSchemaConfirm, &message{Confirm: &own}, func() bool {
				now, _ := r.successors(own)
				return slices.Contains(now, node)
			})
			results <- err
		}()
	}
	for range nodes {
		if failed := <-results; failed != nil {
			err = retryf("the leader of the topic _schemas is not confirmed: %v", failed)
		}
	}
	return err
}

// successors returns the other nodes that the controller may elect, and those that are about to join
// them. Without a topic these are all brokers that run.
func (r *Registry) successors(own leadership) (nodes []int32, err error) {
	im := r.o.Image()
	t := im.TopicByName(schemas.Topic)
	if (t == nil && own != (leadership{})) || (t != nil && own != (leadership{t.ID, t.Partitions[0].LeaderEpoch})) {
		return nil, errMoved
	}
	im.EachBroker(func(b *meta.Broker) bool {
		may := !b.Fenced
		if t != nil {
			p := &t.Partitions[0]
			may = (may && slices.Contains(p.Replicas, b.ID)) || slices.Contains(p.ISR, b.ID) || slices.Contains(p.ELR, b.ID)
		}
		if may && b.ID != r.o.NodeID {
			nodes = append(nodes, b.ID)
		}
		return true
	})
	return nodes, nil
}

// Serve responds to the request of another node. It must be called on the event loop.
func (r *Registry) Serve(reply *netio.Reply, header wire.Header) {
	if !r.enter() {
		reply.Abort(netio.ErrShutdown)
		return
	}
	reply.Keep()
	go func() {
		defer r.running.Done()
		_, body, _ := wire.DecodeHeader(reply.Frame) // the frame may have moved since it was decoded
		var m message
		if err := json.Unmarshal(body, &m); err != nil {
			reply.Abort(fmt.Errorf("a request of another node's schema registry is not valid: %w", err))
			return
		}
		response := r.respond(&m)
		reply.Buf = wire.AppendResponseHeader(reply.Buf, header.Key, header.Version, header.CorrelationID)
		reply.Buf = append(binary.BigEndian.AppendUint16(reply.Buf, uint16(response.Status)), response.Body...)
		reply.Send()
	}()
}

func (r *Registry) respond(m *message) schemas.Response {
	ctx, cancel := context.WithTimeout(r.ctx, min(m.Within, respondWithin))
	defer cancel()
	response, err := schemas.Response{Status: statusConfirmed}, error(nil)
	switch {
	case m.Request != nil:
		response, err = r.decideAsLeader(ctx, m.Caller, m.Request)
		if errors.Is(err, context.Canceled) { // this node stops
			err = uncertain(m.Request, errMoved)
		}
	case m.Confirm != nil:
		if t := r.o.Image().TopicByName(schemas.Topic); t != nil && (t.ID != m.Confirm.Topic || t.Partitions[0].LeaderEpoch > m.Confirm.Epoch) {
			err = retryf("node %d knows a later leader", r.o.NodeID)
		}
	case m.Group:
		if err = r.checkGroupIsEmpty(ctx); err != nil && !errors.Is(err, errOtherRegistry) {
			err = retry(err.Error())
		}
	default:
		err = retryf("node %d does not know the request", r.o.NodeID)
	}
	if again := retry(""); errors.As(err, &again) {
		return schemas.Response{Status: statusRetry, Body: []byte(again)}
	} else if errors.Is(err, schemas.ErrNotQuick) {
		return schemas.Response{Status: statusNotQuick}
	} else if err != nil {
		return r.responseFor(err)
	}
	return response
}
