package sim

import (
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/cluster/forward"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// forwarding is the admin requests that brokers send to separate controllers. Each creates or
// deletes one of a few settings. Copies and responses are lost and delayed, also beyond failovers
// and restarts. The brokers repeat requests and give up. These invariants are checked:
//
//   - once: a request takes effect at most once, and never after its client has got a result.
//   - true result: a client gets a success if and only if its request has taken effect.
//   - forgetting: at the end the cluster remembers no request.
type forwarding struct {
	w       *world
	senders map[wire.UUID]*forward.Sender // senders by incarnation
	expiry  forward.Expiry
	count   int
	open    []*adminRequest
	copies  []adminCopy // copies on their way to the controller
}

type adminRequest struct {
	forward.Request
	number      int
	n           *node
	incarnation wire.UUID
	name        string
	deletes     bool
	attempt     int    // The broker waits only for the response to this copy.
	response    string // response to the awaited copy, on its way back; "": none
	effects     int
	answered    bool
}

type adminCopy struct {
	of      *adminRequest
	id      *forward.ID
	attempt int
}

const (
	succeeded = "success"
	unknown   = "unknown"
	// mostAdminRequests limits the open requests of all brokers.
	mostAdminRequests = 4
)

var adminResource = meta.Resource{Type: meta.GroupResource, Name: "admin"}

// step runs one random event.
func (f *forwarding) step() {
	f.open = slices.DeleteFunc(f.open, func(r *adminRequest) bool { return !r.n.up || r.n.incarnation() != r.incarnation })
	switch x := f.w.r.IntN(20); {
	case x < 4:
		f.begin()
	case x < 11:
		f.deliver()
	case x < 18:
		f.wait()
	default:
		f.forget()
	}
}

func (f *forwarding) senderOf(n *node) *forward.Sender {
	if f.senders[n.incarnation()] == nil {
		f.senders[n.incarnation()] = forward.NewSender(n.id, n.incarnation())
	}
	return f.senders[n.incarnation()]
}

func (f *forwarding) begin() {
	w := f.w
	n := w.anyNode()
	if w.healing || !n.runs() || n.known == nil || len(f.open) >= mostAdminRequests {
		return
	}
	f.count++
	r := &adminRequest{Request: f.senderOf(n).Begin(n.known), number: f.count, n: n, incarnation: n.incarnation(),
		name: fmt.Sprint("s", w.r.IntN(2)), deletes: w.r.IntN(2) == 0}
	f.open = append(f.open, r)
	w.sum.Quorum.Forwarded++
	f.send(r)
}

func (f *forwarding) send(r *adminRequest) {
	r.attempt++
	r.response = ""
	f.copies = append(f.copies, adminCopy{r, r.ID(), r.attempt})
	f.w.tell("broker %d sends copy %d of request %d: setting %s, deletes %v", r.n.id, r.attempt, r.number, r.name, r.deletes)
}

// wait lets a broker get a response, or lose its connection.
func (f *forwarding) wait() {
	w := f.w
	if len(f.open) == 0 {
		return
	}
	r := f.open[w.r.IntN(len(f.open))]
	switch {
	case !r.n.runs():
	case r.response != "" && (w.healing || w.r.IntN(3) > 0):
		f.end(r, r.response)
	case r.response == "" && w.r.IntN(2) == 0:
	default:
		r.Unanswered()
		if r.MayRepeat() && w.r.IntN(8) > 0 {
			f.send(r)
		} else {
			f.end(r, unknown)
		}
	}
}

func (f *forwarding) end(r *adminRequest, result string) {
	f.w.tell("request %d ends: %s", r.number, result)
	r.End()
	r.answered = result != unknown
	f.open = slices.DeleteFunc(f.open, func(other *adminRequest) bool { return other == r })
	if r.answered && (result == succeeded) != (r.effects == 1) {
		f.w.fail("true result: request %d has taken effect %d times, and its client gets %s", r.number, r.effects, result)
	}
}

// deliver lets the controller decide any of the copies.
func (f *forwarding) deliver() {
	w := f.w
	if len(f.copies) == 0 {
		return
	}
	i := w.r.IntN(len(f.copies))
	c := f.copies[i]
	r := c.of
	if !w.quorum.serves(r.n) {
		return
	}
	f.copies = slices.Delete(f.copies, i, i+1)
	response := func(err error) []byte {
		if err != nil {
			return []byte(err.Error())
		}
		return []byte(succeeded)
	}
	propose := func(decide func(*meta.Image, int64) ([]meta.Record, error), done func(*meta.Image, error)) {
		records, err := decide(w.controller.newest(), w.now)
		w.controller.commit(fmt.Sprintf("copy %d of request %d", c.attempt, r.number), records...)
		done(w.controller.newest(), err)
	}
	forward.Once(propose, c.id, response)(func(im *meta.Image, _ int64) ([]meta.Record, error) { return f.decide(im, r) }, func(_ *meta.Image, err error) {
		result := string(response(err))
		if before, repeated := errors.AsType[*forward.Decided](err); repeated {
			result = string(before.Response)
			w.sum.Quorum.Repeated++
		} else if errors.Is(err, forward.ErrUnknown) {
			result = unknown
			w.sum.Quorum.Late++
		}
		if c.attempt == r.attempt {
			r.response = result
		}
	})
}

func (f *forwarding) decide(im *meta.Image, r *adminRequest) ([]meta.Record, error) {
	if _, exists := im.Config(adminResource)[r.name]; exists != r.deletes {
		return nil, wire.InvalidRequest
	}
	r.effects++
	if r.effects > 1 || r.answered {
		f.w.fail("once: request %d takes effect again, or after its result", r.number)
	}
	return []meta.Record{meta.ConfigRecord{Resource: adminResource, Name: r.name, Remove: r.deletes}}, nil
}

// forget delivers the release of a broker, and lets the controller forget dead processes.
func (f *forwarding) forget() {
	w, c := f.w, &f.w.controller
	n := w.anyNode()
	if !n.runs() || n.known == nil || !w.quorum.serves(n) {
		return
	}
	if id := f.senderOf(n).DueRelease(n.known); id != nil {
		c.commit(fmt.Sprintf("broker %d releases its requests", n.id), forward.Release(c.newest(), id)...)
	}
	c.commit("requests of dead brokers are forgotten", f.expiry.Due(c.newest(), w.now)...)
}

// settled reports whether all requests have ended and are forgotten.
func (f *forwarding) settled() bool {
	for _, list := range f.w.controller.newest().Forwarded() {
		if len(list) > 1 {
			return false
		}
	}
	return len(f.open)+len(f.copies) == 0
}
