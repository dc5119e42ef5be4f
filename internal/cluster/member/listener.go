package member

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"sync/atomic"

	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/wire"
)

// controllerListener handles the connections from other nodes. They begin with a login if the
// listener has SASL (Options.Admit). Package nodecall has the table of their requests. A frame
// with any other key is the request of a client, which another node has forwarded to this one.
type controllerListener struct{ m *Member }

// Opened is called by netio for a new connection.
func (l controllerListener) Opened(c *netio.Conn) { l.m.o.Clients.Opened(c) }

// Frame handles one frame of another node.
func (l controllerListener) Frame(c *netio.Conn, r *netio.Reply) {
	key, open := nodecall.KeyOf(r.Frame), l.m.quorumOpen.Load()
	// The response to ApiVersions needs an image of the cluster, also before a login.
	if admit := l.m.o.Admit; admit != nil && (open || key != wire.KeyApiVersions) && !admit(c, r) {
		return
	}
	if !open && key != nodecall.KeyController {
		r.Abort(errNoQuorum)
		return
	}
	switch key {
	case nodecall.KeyRaft:
		if err := l.m.quorum.Receive(bytes.Clone(r.Frame[2:])); err != nil {
			r.Abort(err)
			return
		}
		r.Discard()
	case nodecall.KeyController:
		a := new(controllerRequest)
		if err := json.Unmarshal(r.Frame[2:], a); err != nil {
			r.Abort(fmt.Errorf("a request of another node cannot be decoded: %w", err))
			return
		}
		respond := func(resp *controllerResponse) {
			b, err := json.Marshal(resp)
			if err != nil {
				r.Abort(err)
				return
			}
			r.Buf = append(r.Buf, b...)
			r.Send()
		}
		if a.Offer == nil {
			l.decide(a, c, respond)
		} else if refusal := l.m.acceptOffer(a, c, r); refusal != nil {
			respond(refusal)
		}
	case nodecall.KeyProbe:
		AnswerProbe(r)
	case nodecall.KeyStream:
		if less := l.m.o.LessProtected; less != nil && less() {
			r.Abort(ErrLessProtected)
			return
		}
		l.m.TakeStream(c, r)
	default:
		l.m.o.Clients.Frame(c, r)
	}
}

// ErrLessProtected closes a connection that asks for records at a controller listener with less protection
// than the listener between brokers.
var ErrLessProtected = errors.New("this broker serves records only at its listener between brokers, which has more protection")

// errNoQuorum is the response to requests that come before this node has found its quorum.
var errNoQuorum = &meta.Refusal{Code: wire.NotController, Message: "this node is not a member of a metadata quorum yet"}

// decide responds to a controllerRequest.
func (l controllerListener) decide(a *controllerRequest, c *netio.Conn, done func(*controllerResponse)) {
	inside := l.m.quorumOpen.Load()
	if a.Unreachable != "" {
		l.m.o.Log.Warn("another node cannot connect to this one", "node", a.From, "address", a.Unreachable, "remedy", "open this address to the other nodes")
	}
	switch {
	case a.Time:
		done(&controllerResponse{Time: l.m.o.Clock.Reading()})
	case a.Who && inside && a.Brief:
		done(&controllerResponse{Who: &quorum.Introduction{Node: l.m.id, ClusterID: l.m.ownCluster()}})
	case a.Who && inside:
		done(&controllerResponse{Who: l.m.locator.introduction(), Seen: c.RemoteAddr().Addr().Unmap().String()})
	case a.Who:
		done(&controllerResponse{Who: l.m.locator.search.introduction(), Seen: c.RemoteAddr().Addr().Unmap().String()})
	case !inside:
		done(refusedResponse(errNoQuorum))
	case a.Leaders != nil:
		done(&controllerResponse{Leaders: a.Leaders.AnswerFrom(l.m.image())})
	case a.Standing != nil:
		done(l.m.standingOf(*a.Standing))
	case a.Admit != nil:
		if known := l.m.image().Node(a.Admit.ID); known != nil && known.Directory == a.Admit.Directory && known.ID != l.m.id {
			l.m.locator.consider(addressOf(a.Admit)) // an election may need this node
		}
		// A node that looks for the quorum does not know its leader yet.
		l.m.Client.askControllerOnce(a, done)
	default:
		l.m.Controller.decideRequest(a, done)
	}
}

// Closed is called by netio when a connection has closed.
func (l controllerListener) Closed(c *netio.Conn, err error) { l.m.o.Clients.Closed(c, err) }

// expectedErrors returns netio.Options.Expected for the controller listener.
//
//   - Other nodes send requests while this one is still starting, and repeat them.
//   - A new broker in a container first tries the TLS of the listener between brokers at a separate
//     controller (config.InterBroker.BorrowedTLS). The log has such attempts once in a minute, because
//     they may also come from a wrong setting.
func (n *local) expectedErrors() func(netip.AddrPort, error) bool {
	var next atomic.Int64 // time of the next line in the log
	return func(from netip.AddrPort, err error) bool {
		if size, ok := errors.AsType[*netio.FrameSizeError](err); !ok || !size.IsTLS() || !n.controllerOnly {
			return errors.Is(err, errNoQuorum)
		}
		if now, at := n.o.Now(), next.Load(); now >= at && next.CompareAndSwap(at, now+60_000) {
			n.o.Log.Info("a node has tried TLS, which the controller listener does not have; a new broker in a container then goes on without it",
				"from", from.Addr())
		}
		return true
	}
}
