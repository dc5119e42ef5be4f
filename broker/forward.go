package broker

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"net/netip"
	"time"

	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/internal/node/quotas"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// propose lets the quorum decide a client's request. If this node ceases to be the leader
// meanwhile, the next leader is asked, because clients expect the brokers to find the controller.
// The first leader may have decided the request, too. It is then decided twice, as in Kafka: the
// topic exists already, for example.
func (h *controllerHalf) propose(c *call, decide func(im *meta.Image, now int64) ([]meta.Record, error), done func(im *meta.Image, err error)) {
	c.keep()
	h.quorum.Propose(decide, func(im *meta.Image, err error) {
		switch {
		case err == nil || member.Code(err) != wire.NotController:
			done(im, err)
		case c.client.node:
			// The request is undecided. The node that has forwarded it sends it again.
			c.respond(func(dst []byte) []byte { return dst })
		case !h.member.Client.Repeats(c.over):
			done(im, err)
		default:
			h.forward(c)
		}
	})
}

// forward sends a client's request to the controller, and its response to the client.
func (h *controllerHalf) forward(c *call) {
	c.keep()
	if c.over.IsZero() {
		c.over = time.Now().Add(member.AskFor)
	}
	frame := bytes.Clone(c.reply.Frame)
	switch {
	case h.image().Level() >= accessLevel:
		frame = (&origin{c.caller.Principal, c.caller.Host, c.refusals}).wrap(frame)
	case c.hasAuthorizer() && !h.permissions.rules.IsSuper(c.caller.Principal):
		c.fail(errOldController)
		return
	}
	h.member.Client.Forward(frame, c.over, func(response []byte) {
		a := apiFor(c.header.Key)
		if response == nil { // this node is the controller, or responds that it is not
			a.control(h, c)
			return
		}
		r := c.reply
		c.throttle(int64(quotas.Read(&c.header, response)) * 1000) // the controller cannot mute the client
		if a.amend != nil {
			response = a.amend(c, response)
		}
		r.Buf = append(r.Buf, response...)
		c.afterFollowUp(func() {
			c.finish()
			r.Send()
		})
	})
}

// errOldController is the reason for which a connection is closed.
var errOldController = errors.New("the cluster has nodes of an older release, which cannot check the permissions of clients: " +
	"only super users may change the cluster until all nodes are upgraded")

// origin is the identity of the client whose request is forwarded. The nodes exchange it as JSON, so
// the names of the fields must stay.
type origin struct {
	Principal string
	Host      netip.Addr
	Refusals  *settingsRefusals `json:",omitempty"` // older nodes ignore it
}

// maxOrigin is the largest size of an encoded origin in bytes.
const maxOrigin = 64 << 10

// wrap puts the origin in front of a request:
//
//	| nodecall.KeyForwarded 2 | size of the origin 4 | origin as JSON | request |
func (o *origin) wrap(frame []byte) []byte {
	text, err := json.Marshal(o)
	if err != nil { // an address and a string have a form in JSON
		panic("broker: " + err.Error())
	}
	b := binary.BigEndian.AppendUint32(nodecall.Forwarded.Frame(nil), uint32(len(text)))
	return append(append(b, text...), frame...)
}

var errOrigin = errors.New("a forwarded request has no valid identity of its client")

// unwrap returns the origin and the request. A frame without an origin is a request that the other
// node sends for itself: o is nil then.
func unwrap(b []byte) (o *origin, frame []byte, err error) {
	if nodecall.KeyOf(b) != nodecall.KeyForwarded {
		return nil, b, nil
	}
	if len(b) < 6 {
		return nil, nil, errOrigin
	}
	size, rest := binary.BigEndian.Uint32(b[2:]), b[6:]
	if size > maxOrigin || int(size) > len(rest) {
		return nil, nil, errOrigin
	}
	o = new(origin)
	if err := json.Unmarshal(rest[:size], o); err != nil || o.Principal == "" {
		return nil, nil, errOrigin
	}
	return o, rest[size:], nil
}
