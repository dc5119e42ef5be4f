package broker

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"net/netip"
	"time"

	"github.com/millrace/millrace/internal/cluster/forward"
	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/internal/node/quotas"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/wire"
)

// forwardingOf returns the state of a client's request that the controller decides.
func (h *controllerHalf) forwardingOf(c *call) *member.Forwarding {
	if c.forwarding == nil {
		c.forwarding = h.member.Client.BeginForwarding()
	}
	return c.forwarding
}

// forward sends a client's request to the controller, and its response to the client.
func (h *controllerHalf) forward(c *call) { h.forwardWith(c, h.member.Client.Forward) }

// forwardAfter continues a client's request that this node has tried to decide. err is the reason
// why it could not. inLog reports whether its decision may still be committed.
func (h *controllerHalf) forwardAfter(c *call, r *responder, err error, inLog bool) {
	if inLog {
		c.forwarding.Unanswered()
	}
	if !c.forwarding.InDoubt() && !h.member.Client.Repeats(time.Time{}) {
		h.respondDecided(c, r, err) // there is no other controller, so the client learns the reason of this one
		return
	}
	h.forwardWith(c, h.member.Client.ForwardAgain)
}

func (h *controllerHalf) forwardWith(c *call, send func(*member.Forwarding, func(*forward.ID) []byte, func([]byte, error))) {
	withOrigin := h.image().Level() >= accessLevel
	if !withOrigin && c.hasAuthorizer() && !h.permissions.rules.IsSuper(c.caller.Principal) {
		c.fail(errOldController)
		return
	}
	if err := h.checkEndOfTiering(c); err != nil {
		c.refusal = err
		apiFor(c.header.Key).control(h, c)
		return
	}
	f := h.forwardingOf(c)
	f.Timeout = time.Duration(c.timeoutMs()) * time.Millisecond
	f.ReadOnly = c.header.Key == wire.KeyDescribeQuorum
	f.AwaitsElections = c.header.Key == wire.KeyElectLeaders || c.header.Key == wire.KeyAlterPartitionReassignments
	frame := func(id *forward.ID) []byte {
		if !withOrigin {
			return bytes.Clone(c.reply.Frame)
		}
		return (&origin{c.caller.Principal, c.caller.Host, c.refusals, id}).wrap(c.reply.Frame)
	}
	send(f, frame, func(response []byte, err error) {
		c.resume(c.adminLane(), func() {
			if response != nil {
				h.passOn(c, response)
				return
			}
			c.refusal = err // without one this node is the controller, or closes the connection
			apiFor(c.header.Key).control(h, c)
		})
	})
}

// passOn sends the response of a controller, with its header, to the client.
func (h *controllerHalf) passOn(c *call, response []byte) {
	r := c.reply
	c.throttle(int64(quotas.Read(&c.header, response)) * 1000) // the controller cannot mute the client
	if a := apiFor(c.header.Key); a.amend != nil {
		response = a.amend(c, response)
	}
	r.Buf = append(r.Buf, response...)
	c.afterFollowUp(func() {
		c.finish()
		r.Send()
	})
}

// timeoutMs returns the time for which the client waits. It is 0 for a request without that field.
func (c *call) timeoutMs() int32 {
	switch c.header.Key {
	case wire.KeyCreateTopics:
		return decodedOrZero[wire.CreateTopicsRequest](c).TimeoutMs
	case wire.KeyDeleteTopics:
		return decodedOrZero[wire.DeleteTopicsRequest](c).TimeoutMs
	case wire.KeyCreatePartitions:
		return decodedOrZero[wire.CreatePartitionsRequest](c).TimeoutMs
	case wire.KeyElectLeaders:
		return decodedOrZero[wire.ElectLeadersRequest](c).TimeoutMs
	case wire.KeyAlterPartitionReassignments:
		return decodedOrZero[wire.AlterPartitionReassignmentsRequest](c).TimeoutMs
	case wire.KeyUpdateFeatures:
		return decodedOrZero[wire.UpdateFeaturesRequest](c).TimeoutMs
	case wire.KeyAddRaftVoter:
		return decodedOrZero[wire.AddRaftVoterRequest](c).TimeoutMs
	}
	return 0
}

// decodedOrZero returns the request of a call. The handler reports one that cannot be decoded.
func decodedOrZero[R any, P interface {
	*R
	Decode(version int16, body []byte) error
}](c *call) P {
	req := P(new(R))
	if req.Decode(c.header.Version, c.body) != nil {
		return new(R)
	}
	return req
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
	Request   *forward.ID       `json:",omitempty"` // set from the cluster level forward.Level on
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
