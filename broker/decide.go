package broker

import (
	"encoding/json"
	"errors"
	"sync/atomic"

	"github.com/millrace/millrace/internal/cluster/forward"
	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// A request with the column decided may reach its handler several times, on several nodes. It takes
// effect once if the handler follows two rules:
//
//   - Each check that depends on the cluster is part of the decision. That includes permissions,
//     which the first copy may have changed.
//   - The response is a function of the decision and its error, which the handler does not send
//     itself.

// response is a response of package wire.
type response interface {
	Append(version int16, dst []byte) []byte
}

// responder makes the response to a request that the controller decides.
type responder struct {
	// build gets the error of the decision, which may not have run. In a cluster it also runs on
	// the quorum's goroutine, and the metadata log gets its result.
	build func(err error) response
	// complete adds the parts that the log must not have. It may be nil. Otherwise the log has the
	// response as JSON, which is decoded into blank.
	complete func(response)
	blank    response
}

// stored returns the response for later copies of the request.
func (r *responder) stored(c *call, err error) []byte {
	if r.complete == nil {
		return r.build(err).Append(c.header.Version, nil)
	}
	text, _ := json.Marshal(r.build(err)) // a response has a form in JSON
	return text
}

// appendBody appends the encoded response.
func (r *responder) appendBody(dst []byte, c *call, err error) []byte {
	resp := r.blank
	switch before, repeated := errors.AsType[*forward.Decided](err); {
	case !repeated:
		resp = r.build(err)
	case r.complete == nil:
		return append(dst, before.Response...)
	case json.Unmarshal(before.Response, resp) != nil:
		resp = r.build(forward.ErrUnknown)
	}
	if r.complete != nil {
		r.complete(resp)
	}
	return resp.Append(c.header.Version, dst)
}

// proposals makes the proposals of a request, and calls done with the result of the last one.
type proposals func(propose forward.Propose, done func(error))

func oneProposal(decide func(im *meta.Image, now int64) ([]meta.Record, error)) proposals {
	return func(propose forward.Propose, done func(error)) {
		propose(decide, func(_ *meta.Image, err error) { done(err) })
	}
}

// propose lets the quorum decide a request, and responds. build is that of a responder.
func (h *controllerHalf) propose(c *call, decide func(im *meta.Image, now int64) ([]meta.Record, error), build func(err error) response) {
	h.proposeWith(c, oneProposal(decide), responder{build: build})
}

// proposeWith is propose for any request. If this node ceases to be the leader meanwhile, the next
// leader is asked, because clients expect the brokers to find the controller.
func (h *controllerHalf) proposeWith(c *call, run proposals, r responder) {
	if c.refusal != nil {
		h.respondDecided(c, &r, c.refusal)
		return
	}
	id := c.forwardedAs
	if !c.client.node {
		id = h.forwardingOf(c).ID()
	}
	var inLog atomic.Bool // the last proposal has had records
	propose := func(decide func(*meta.Image, int64) ([]meta.Record, error), done func(*meta.Image, error)) {
		inLog.Store(false)
		h.quorum.ProposeAdministration(func(im *meta.Image, now int64) ([]meta.Record, error) {
			records, err := decide(im, now)
			inLog.Store(err == nil && len(records) > 0)
			return records, err
		}, done)
	}
	run(forward.Once(h.changes.Watch(propose, c.changeOrigin()), id, func(err error) []byte { return r.stored(c, err) }), func(err error) {
		switch {
		case err == nil && inLog.Load(): // a crash right after the response must not lose the line in the log
			h.events.AfterLogged(func() { h.respondDecided(c, &r, nil) })
		case isResult(err):
			h.respondDecided(c, &r, err)
		case !c.client.node:
			c.resume(c.adminLane(), func() { h.forwardAfter(c, &r, err, inLog.Load()) })
		case id == nil && inLog.Load(): // the sender would repeat the request, and nothing would notice that
			h.respondDecided(c, &r, forward.ErrUnknown)
		case c.trusted && h.image().Level() >= accessLevel: // the client has connected to the controller listener
			h.respondDecided(c, &r, err)
		default: // the node that has forwarded the request sends it again
			c.respond(func(dst []byte) []byte { return dst })
		}
	})
}

// isResult reports whether a proposal has ended with a result for the client, and needs no other
// leader.
func isResult(err error) bool {
	_, repeated := errors.AsType[*forward.Decided](err)
	return err == nil || repeated || member.Code(err) != wire.NotController
}

// respondDecided responds with the result of a proposal.
func (h *controllerHalf) respondDecided(c *call, r *responder, err error) {
	_, repeated := errors.AsType[*forward.Decided](err)
	respond := func() {
		c.resume(c.adminLane(), func() { // a long response is not encoded on the quorum's goroutine
			if repeated && !c.client.node { // another node may have made that response
				h.passOn(c, r.appendBody(wire.AppendResponseHeader(nil, c.header.Key, c.header.Version, c.header.CorrelationID), c, err))
				return
			}
			c.respond(func(dst []byte) []byte { return r.appendBody(dst, c, err) })
		})
	}
	if err == nil {
		c.afterFollowUp(respond)
	} else {
		respond()
	}
}

// respondWith sends a response that needs no decision.
func (c *call) respondWith(resp response) {
	c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
}
