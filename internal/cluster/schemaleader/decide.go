package schemaleader

import (
	"context"
	"errors"
	"net/http"
	"runtime/debug"

	"github.com/millrace/millrace/internal/capacity"
	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/internal/security/acl"
)

// outcome is the result of a decision. The response is sent when the records are durable.
type outcome struct {
	schemas.Response
	records []schemas.Record
}

// getsSchema reports whether a successful response stays true under any later leader, because an id
// never gets another schema.
func getsSchema(q *schemas.Request) bool {
	return (q.Op == schemas.GetByID || q.Op == schemas.GetByGUID) && !q.FetchMaxID
}

// isFinal reports whether a response without records may be sent by a node that may have been
// deposed.
func (o *outcome) isFinal(q *schemas.Request) bool {
	return (o.Status == http.StatusOK && getsSchema(q)) || o.Status == http.StatusBadRequest || o.Status == http.StatusForbidden
}

// getLoaded is the short way for the most frequent request: a known id at the leader.
func (r *Registry) getLoaded(q *schemas.Request) (schemas.Response, bool) {
	l := r.current.Load()
	if !getsSchema(q) || q.Serialized || l == nil || !l.valid() || !l.reachedHighWatermark() {
		return schemas.Response{}, false
	}
	body, _, err := schemas.Decide(l.state, q, new(schemas.Env))
	return schemas.Response{Status: http.StatusOK, Body: body}, err == nil
}

// decide decides a request on a state. A refusal is a response. turn is Env.AwaitTurn.
func (r *Registry) decide(ctx context.Context, state *schemas.State, who acl.Caller, q *schemas.Request, turn func(schemas.Work) error) (o outcome, err error) {
	defer func() {
		// The parsers are libraries, and a client's schema must not end the broker.
		if cause := recover(); cause != nil {
			r.o.Log.Error("a request of the schema registry has caused a panic", "subject", q.Subject, "panic", cause, "stack", string(debug.Stack()))
			err = schemas.Errorf(http.StatusInternalServerError, "The request has caused an internal error. The log of node %d has the details.", r.o.NodeID)
		}
	}()
	env := schemas.Env{Parser: r.parser, MaxBytes: r.o.MaxBytes, Expired: ctx.Err, AwaitTurn: turn, Rules: r.o.Rules, Image: r.o.Image(), Caller: who}
	env.OnFull = func() { r.noteFull(who, q.Subject) }
	o.Status = http.StatusOK
	o.Body, o.records, err = schemas.Decide(state, q, &env)
	if refusal := (*schemas.Error)(nil); errors.As(err, &refusal) {
		return outcome{Response: refusal.Response()}, nil
	}
	return o, err
}

// noteFull records that a request was refused for a lack of memory.
func (r *Registry) noteFull(who acl.Caller, subject string) {
	if r.o.OnEvent == nil {
		return
	}
	e := capacity.Schemas.Refusal("a change")
	e.Resource = "subject " + subject
	e.Principal = who.Principal
	if who.Host.IsValid() {
		e.Host = who.Host.String()
	}
	r.o.OnEvent(e)
}

// decideInTurn is decide within the limits of requests that parse at the same time.
func (r *Registry) decideInTurn(ctx context.Context, state *schemas.State, who acl.Caller, q *schemas.Request) (outcome, error) {
	var held chan struct{}
	release := func() {
		if held != nil {
			<-held
			held = nil
		}
	}
	defer release()
	return r.decide(ctx, state, who, q, func(w schemas.Work) error {
		release() // a request that waits must not keep out cheaper ones
		err := take(ctx, r.working[w])
		if err == nil {
			held = r.working[w]
		}
		return err
	})
}

// decideWithoutTopic decides a request for an empty registry. The first write creates the topic.
func (r *Registry) decideWithoutTopic(ctx context.Context, who acl.Caller, q *schemas.Request) (schemas.Response, error) {
	o, err := r.decideInTurn(ctx, schemas.NewState(), who, q)
	if err != nil || (len(o.records) == 0 && o.isFinal(q)) {
		return o.Response, err
	}
	if len(o.records) > 0 {
		if err := checkNotLinked(r.o.Image()); err != nil {
			return o.Response, err
		}
		if err := await(ctx, r.o.CreateTopic); err != nil {
			return o.Response, retryf("the topic _schemas cannot be created: %v", err)
		}
		return o.Response, errMoved
	}
	// Another node may have created the topic and acknowledged a schema.
	if err := await(ctx, r.o.CatchUp); err != nil {
		return o.Response, retryf("the controller cannot be reached: %v", err)
	}
	return o.Response, r.confirm(ctx, leadership{})
}

// decideAsLeader decides a request on this node. It forwards nothing.
func (r *Registry) decideAsLeader(ctx context.Context, who acl.Caller, q *schemas.Request) (response schemas.Response, err error) {
	l, err := r.lead()
	if err != nil {
		return response, err
	}
	if getsSchema(q) {
		// A known id needs no replica, so it is served while the end of the log waits for them.
		if err := l.readCommitted(ctx); err != nil {
			return response, err
		}
		if o, err := r.decideInTurn(ctx, l.state, who, q); err != nil || o.isFinal(q) {
			return o.Response, err
		}
	}
	if err := l.catchUp(ctx, false); err != nil {
		return response, err
	}
	end := l.next.Load()
	o, err := r.decideInTurn(ctx, l.state, who, q)
	if err == nil && len(o.records) > 0 {
		o, err = r.write(ctx, l, end, o, who, q)
	}
	if err == nil && len(o.records) == 0 && !o.isFinal(q) {
		err = r.confirm(ctx, leadership{l.partition.Topic.ID, l.epoch})
	}
	return o.Response, err
}

// write stores the records of a decision that began when the log ended at an offset. It decides
// again if the log has grown since, and returns the outcome that holds.
func (r *Registry) write(ctx context.Context, l *replay, end int64, o outcome, who acl.Caller, q *schemas.Request) (outcome, error) {
	if err := checkNotLinked(r.o.Image()); err != nil {
		return o, err
	}
	if err := checkWritable(l.partition.Topic.Config()); err != nil {
		return o, err
	}
	if err := r.checkNoOtherRegistry(ctx); err != nil {
		return o, err
	}
	if err := take(ctx, r.writing); err != nil {
		return o, err
	}
	defer func() { <-r.writing }()
	err := l.catchUp(ctx, true)
	if err == nil {
		err = l.skipLostIDs(ctx)
	}
	if now := l.next.Load(); err == nil && now != end {
		end = now
		o, err = r.decide(ctx, l.state, who, q, nil) // all other writes would wait with this one
	}
	if err != nil || len(o.records) == 0 {
		return o, err
	}
	if err := l.append(ctx, end, o.records); errors.Is(err, errDeposed) {
		return o, uncertain(q, err)
	} else if err != nil {
		return o, err
	}
	return o, nil
}
