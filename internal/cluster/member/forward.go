package member

import (
	"encoding/json"
	"errors"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/cluster/forward"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Forwarding is a client's request on its way to the controller, which may be this node. Package
// forward explains how it takes effect once. One goroutine at a time may use it.
type Forwarding struct {
	forward.Request
	// Timeout is that of the client. 0 or less: the request has none.
	Timeout time.Duration
	// ReadOnly allows repetitions also where the cluster does not remember requests.
	ReadOnly bool
	// AwaitsElections is set if the controller responds only after handovers or comparisons of logs.
	AwaitsElections bool

	began time.Time
}

// BeginForwarding returns the state for a request that has just arrived. The caller must end it.
func (c *Client) BeginForwarding() *Forwarding {
	return &Forwarding{Request: c.sender.Begin(c.image()), began: time.Now()}
}

// over returns the time of the last attempt.
func (f *Forwarding) over() time.Time {
	if f.Timeout <= 0 {
		return f.began.Add(AskFor)
	}
	return f.began.Add(min(f.Timeout, forward.Longest))
}

// responseGrace extends the wait for a controller that has the request. Its own response to a
// timeout tells more than that of this node.
const responseGrace = 500 * time.Millisecond

// patience returns the time that is left for a response of the controller.
func (f *Forwarding) patience() time.Duration {
	if f.Timeout <= 0 {
		return time.Until(f.began.Add(forward.Longest))
	}
	return time.Until(f.over()) + responseGrace
}

// These are the errors of a request that has had no effect.
var (
	errNoController = &meta.Refusal{Code: wire.NotController,
		Message: "No controller was found, so the request has had no effect. Check that a majority of the voters runs."}
	errNoControllerInTime = &meta.Refusal{Code: wire.RequestTimedOut,
		Message: "No controller was found in time, so the request has had no effect. Check that a majority of the voters runs."}
)

// Failure returns the error for the client if no further attempt may follow, and otherwise nil.
func (c *Client) Failure(f *Forwarding) error {
	switch {
	case c.Repeats(f.over()) && (f.MayRepeat() || f.ReadOnly):
		return nil
	case f.InDoubt():
		return forward.ErrUnknown
	case f.Timeout > 0 && c.Repeats(time.Time{}):
		return errNoControllerInTime
	}
	return errNoController
}

// undecided is the largest length of a response that has only a header, in bytes. A node that is no
// longer the controller sends one. Its decision may still be committed.
const undecided = 5

// Forward sends a client's request to the controller. frame returns the next copy. done gets the
// response as soon as this node has applied the decision, so a client that continues at once finds
// its result here. Otherwise done gets the error for the client.
//
// done gets neither if this node has to handle the request itself: because it is the controller
// now, or because the controller has refused the request as broken.
func (c *Client) Forward(f *Forwarding, frame func(*forward.ID) []byte, done func(response []byte, err error)) {
	leader := c.quorum.Leader()
	if leader == c.id {
		done(nil, nil)
		return
	}
	again := func() { c.ForwardAgain(f, frame, done) }
	l := c.links.to(leader)
	link := f.linkOf(l)
	if link == nil {
		again()
		return
	}
	send := func() {
		askWithin(link, frame(f.ID()), f.patience(), func(response []byte, err error) {
			switch {
			case errors.Is(err, nodecall.ErrUnreachable):
				again()
			case err == nil && len(response) == 0:
				done(nil, nil)
			case err != nil || len(response) <= undecided:
				f.Unanswered()
				again()
			default:
				c.whenDecided(l, f.patience(), func(bool) { done(response, nil) })
			}
		})
	}
	if f.Numbered() || f.ReadOnly {
		send()
		return
	}
	// This request can be sent only once. So the controller must first show that it runs and leads.
	c.whenDecided(l, f.patience(), func(leads bool) {
		if leads {
			send()
		} else {
			again()
		}
	})
}

// linkOf returns the connection for the request, or nil if the controller has none. l may be nil.
func (f *Forwarding) linkOf(l *nodeLinks) *peer.Link {
	switch {
	case l == nil:
		return nil
	case f.AwaitsElections:
		return l.lane(nodecall.LaneElections)
	}
	return l.ask
}

// ForwardAgain is Forward after an attempt without a result.
func (c *Client) ForwardAgain(f *Forwarding, frame func(*forward.ID) []byte, done func(response []byte, err error)) {
	if err := c.Failure(f); err != nil {
		done(nil, err)
		return
	}
	time.AfterFunc(askAgain, func() { c.Forward(f, frame, done) })
}

// askWithin is Link.Ask with a time limit. It leaves the connection open, which other requests
// share.
func askWithin(l *peer.Link, frame []byte, limit time.Duration, done func(response []byte, err error)) {
	var ended atomic.Bool
	late := time.AfterFunc(max(limit, responseGrace), func() {
		if !ended.Swap(true) {
			done(nil, peer.ErrLost)
		}
	})
	l.Ask(frame, func(response []byte, err error) {
		late.Stop()
		if !ended.Swap(true) {
			done(response, err)
		}
	})
}

// whenDecided calls then when this node has applied all decisions that the leader has made so far.
// If the leader is gone or the limit has passed, then gets false.
func (c *Client) whenDecided(leader *nodeLinks, limit time.Duration, then func(applied bool)) {
	var ended atomic.Bool
	late := time.AfterFunc(max(limit, responseGrace), func() {
		if !ended.Swap(true) {
			then(false)
		}
	})
	askOver(leader.ask, []byte("{}"), func(at *controllerResponse) {
		c.images.when(func(im *meta.Image) bool { return im.Index() >= at.Index }, func() {
			late.Stop()
			if !ended.Swap(true) {
				then(at.Code == wire.None)
			}
		})
	})
}

// These are the numbers of heartbeats between two calls of releaseRequests and of forgetRequests.
const (
	releaseEvery = 5
	forgetEvery  = 50
)

// releaseRequests lets the cluster forget the requests that this node repeats no more.
func (c *Client) releaseRequests() {
	id := c.sender.DueRelease(c.image())
	if id == nil || c.releasing.Swap(true) {
		return
	}
	c.askControllerOnce(&controllerRequest{Release: id}, func(*controllerResponse) { c.releasing.Store(false) }) // the next call checks the result
}

// forgetRequests forgets the requests of brokers that have died.
func (c *Controller) forgetRequests() {
	if len(c.image().Forwarded()) == 0 || c.expiring.Swap(true) {
		return
	}
	c.quorum.ProposeAdministration(func(im *meta.Image, now int64) ([]meta.Record, error) { return c.expiry.Due(im, now), nil },
		func(*meta.Image, error) { c.expiring.Store(false) }) // the next call checks the result
}

// mayUndoOthers reports whether a late copy of the request could undo a later change, such as the
// deletion of a topic. The other requests have epochs, or ask for a state that no client removes.
func (a *controllerRequest) mayUndoOthers() bool {
	createsTopics := a.Create != nil || a.Streams != nil || a.DeadLetters != "" || a.Schemas != ""
	changesLink := a.Link != nil && a.Link.Findings == nil // the next round corrects outdated findings
	return createsTopics || changesLink || a.Found != nil || a.Cordons != nil || a.Endpoints != nil || a.Demote != nil
}

// proposeOnce returns the way to propose a request of another node. b is the response that the
// decision fills. A repeated request gets the same one.
func (c *Controller) proposeOnce(a *controllerRequest, b *controllerResponse) forward.Propose {
	propose := c.quorum.Propose
	if a.Create != nil || a.Streams != nil || a.Link != nil {
		// These may be large, and an automatic creation must not pass the client's earlier CreateTopics.
		propose = c.quorum.ProposeAdministration
	}
	once := forward.Once(c.watched(propose, a.origin()), a.Request, func(err error) []byte {
		response := b
		if err != nil {
			response = refusedResponse(err)
		}
		text, _ := json.Marshal(response) // this type can always be encoded
		return text
	})
	return func(decide func(*meta.Image, int64) ([]meta.Record, error), done func(*meta.Image, error)) {
		once(decide, func(im *meta.Image, err error) {
			if before, repeated := errors.AsType[*forward.Decided](err); repeated {
				err = json.Unmarshal(before.Response, b)
			}
			done(im, err)
		})
	}
}
