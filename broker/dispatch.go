package broker

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/cluster/forward"
	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/login"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/node/oldclients"
	"github.com/millrace/millrace/internal/node/quotas"
	"github.com/millrace/millrace/internal/security/acl"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// call is one request that a handler works on. It is pooled. Exactly one of respond, fail, drop or
// finish ends each call, on any goroutine and at any time. The call returns to the pool then and
// must not be used any more.
type call struct {
	node   *common
	broker *brokerHalf // the handlers of the controller half must not use this field
	conn   *netio.Conn
	client *client // state of the connection
	reply  *netio.Reply
	// header.ClientID and body are views of the frame. They are valid after Frame has returned only
	// if keep was called.
	header wire.Header
	body   []byte
	kept   bool
	holds  bool // the connection passes no further request until the call ends
	job    *job // the latest stay with the workers; nil: none
	// caller is the client for which the request is authorized. Without an authorizer it is empty
	// for the requests of producers and consumers.
	caller acl.Caller
	// sender is the client for events. It is immutable, and nil for most requests of other nodes.
	sender *events.Client
	// mayManageTokens is a copy of the connection's state for a handler on a worker.
	mayManageTokens bool
	// spent is set if request_percentage applies to the client. The response may be sent by any
	// goroutine, which must not read the state of the connection.
	spent     quotas.HandlerTime
	throttled int32 // ms for which the client should wait
	bodyAt    int   // position of the response's body in reply.Buf
	// trusted is true for a request that another node sends for itself.
	trusted bool
	// forwarding is the state of a client's request that the controller decides, from its first
	// attempt on.
	forwarding *member.Forwarding
	// forwardedAs identifies a request that another node may send again. It may be nil.
	forwardedAs *forward.ID
	// refusals is the result of checkSettingsFirst, on this node or on the one that has forwarded the
	// request. nil: it has not run.
	refusals *settingsRefusals
	// followUp runs between the controller's decision on changed settings and the response, never on
	// an event loop. nil: the response is sent at once.
	followUp func(respond func())
	// refusal is the result of a request that must not be proposed, or for which no controller was
	// found.
	refusal error
	// loggers has the results of loggers.alter, once that has run.
	loggers map[int]meta.ResourceResult
}

var calls = sync.Pool{New: func() any { return new(call) }}

// statePool keeps the states of finished requests, so that the next requests allocate none.
type statePool[T any] struct{ pool sync.Pool }

// get returns a state. A new one is given to bind, which sets the funcs that it keeps.
func (p *statePool[T]) get(bind func(*T)) *T {
	if s, ok := p.pool.Get().(*T); ok {
		return s
	}
	s := new(T)
	bind(s)
	return s
}

func (p *statePool[T]) put(s *T) { p.pool.Put(s) }

// client is the node's state of one connection. The event loop of the connection owns it.
type client struct {
	parked list.List[fetch] // fetches that wait for bytes; dropped when the connection closes
	// node reports that the other end is another node, which forwards requests to the controller.
	node      bool
	peer      bool // the node is a broker at a listener for clients
	traced    traced
	auth      login.State
	rights    rights
	budgets   quotas.Client
	share     shareClient
	forwarded *work.Limiter // see forwardedQueue
	// id and host are those of the last heartbeat, as groups store them.
	id, host string
	software string // name and version from ApiVersions, for client telemetry
	// These two fields are for lastFillerRule.
	hasAskedVersions, hasGotLastFiller bool

	refusedInIsolation atomic.Bool // see isolation.go
}

var errUnsupported = errors.New("the broker does not serve this API key or version")

// Opened is called by netio for a new connection.
func (n *Node) Opened(c *netio.Conn) { n.listeners.Opened(c, &attachClient(c, n.metrics).auth) }

// attachClient creates the state of a connection.
func attachClient(c *netio.Conn, m *metrics) *client {
	cl := &client{traced: traced{loop: m.recorderOf(c.Loop())}}
	c.Context = cl
	return cl
}

// Frame decodes the request header and calls the handler of the API. Like Kafka, it closes the
// connection on an unknown API key or version. Only ApiVersions gets a response in every version,
// because clients use it to learn the versions.
func (n *Node) Frame(conn *netio.Conn, reply *netio.Reply) {
	switch cl := conn.Context.(*client); {
	case cl.peer:
		if !n.controller.member.TakeStream(conn, reply) && !member.AnswerProbe(reply) {
			n.controller.Frame(conn, reply)
		}
	case n.broker.registration.Stale():
		reply.Abort(member.ErrStale)
	case !n.listeners.Admit(conn, &cl.auth, reply):
	case member.IsPeerGreeting(reply.Frame):
		n.broker.admitPeer(conn, reply)
	default:
		n.frame(conn, reply, nil)
	}
}

// frame does the work of Frame after authentication. from is the client of a request that another
// node has forwarded, or nil.
func (n *Node) frame(conn *netio.Conn, reply *netio.Reply, from *origin) {
	header, body, err := wire.DecodeHeader(reply.Frame)
	if err != nil {
		n.metrics.unknown.Add(1)
		reply.Abort(err)
		return
	}
	a := apiFor(header.Key)
	if a == nil && header.Version == 0 && from == nil {
		if own, ok := ownAPIs[header.Key]; ok && (own.forNodes || !conn.Context.(*client).node) {
			own.handle(n, conn, reply, header, body)
			return
		}
	}
	c := n.newCall(conn, reply, a, &header, body, from)
	if c == nil {
		return
	}
	c.broker = n.broker
	// a forwarded request is counted by the broker to which the client has sent it
	if !c.client.node {
		c.trace(a)
	}
	if n.options.Intercept != nil && !c.client.node && n.intercept(c, a) {
		return
	}
	n.serve(c, a)
}

// newCall returns the call for a request. It closes the connection and returns nil if the request
// is not served. a is nil for an unknown API key.
func (n *common) newCall(conn *netio.Conn, reply *netio.Reply, a *api, header *wire.Header, body []byte, from *origin) *call {
	if a == nil || (!a.anyVersion && (header.Version < a.min || header.Version > a.max)) || (a.level > 0 && n.image().Level() < a.level) {
		n.metrics.unknown.Add(1)
		reply.Abort(n.unsupported(conn, a, header))
		return nil
	}
	if a.maxBody > 0 && len(body) > a.maxBody {
		n.metrics.closed[a.row].Add(1)
		reply.Abort(fmt.Errorf("%s request of %d bytes: the limit of this API is %d", a.name, len(body), a.maxBody))
		return nil
	}
	c := calls.Get().(*call)
	c.node = n
	c.conn = conn
	c.reply = reply
	c.header = *header
	c.body = body
	c.client, _ = conn.Context.(*client)
	switch {
	case from != nil:
		c.caller = acl.Caller{Principal: from.Principal, Host: from.Host}
		c.refusals = from.Refusals
		c.forwardedAs = from.Request
	case c.client.node:
		c.trusted = true
	case a.cost.loopBody == 0 || n.permissions.rules != nil:
		c.caller = c.client.callerOf(c)
	}
	return c
}

// unsupported returns the error that closes the connection of a request that is not served.
func (n *common) unsupported(conn *netio.Conn, a *api, header *wire.Header) error {
	id := observe.ShortClientID(header.ClientID)
	switch {
	case a == nil:
		return fmt.Errorf("%w: key %d version %d from the client %q", errUnsupported, header.Key, header.Version, id)
	case header.Version >= 0 && header.Version < a.min:
		n.oldClients.Note(n.log, time.Now(), conn.RemoteAddr().Addr(), header, a.name, a.min)
		return oldclients.ErrTooOld
	case header.Version < 0 || header.Version > a.max:
		return fmt.Errorf("%w: %s version %d from the client %q; let it use a version from %d to %d", errUnsupported, a.name, header.Version, id, a.min, a.max)
	}
	return fmt.Errorf("%w: %s from the client %q needs level %d of the cluster; upgrade all nodes", errUnsupported, a.name, id, a.level)
}

// serve handles a request on the event loop or on a worker. It must be called on the event loop.
func (n *Node) serve(c *call, a *api) {
	if b := c.budgets(); b != nil {
		c.spent.Bucket = b.Request
	}
	switch {
	case !a.cost.staysOnLoop(c.body):
		c.offload(a, func() { n.route(c, a) })
	case c.spent.Bucket != nil:
		n.timed(c, a)
	default:
		n.route(c, a)
	}
}

// route calls the handler of the API, or sends the request to the controller.
func (n *Node) route(c *call, a *api) {
	switch {
	case a.before != nil && a.before(n, c, a):
	case a.decided && !c.client.node && n.quorum.Leader() != n.id && (a.local == nil || !a.local(c)):
		n.controller.forward(c)
	default:
		a.handle(n, c)
	}
}

// Closed is called by netio when a connection has closed.
func (n *Node) Closed(conn *netio.Conn, err error) {
	if cl, ok := conn.Context.(*client); ok {
		n.broker.connectionClosed(conn, cl)
		n.listeners.Closed(&cl.auth)
	}
}

// connectionClosed drops the parked fetches of a connection, and ends its share sessions.
func (h *brokerHalf) connectionClosed(conn *netio.Conn, cl *client) {
	cl.dropParked()
	if cl.share.settings != nil {
		h.shares.leader.ConnectionClosed(conn.ID())
	}
}

// keep makes the frame valid until the call ends, with header.ClientID, body and every view of it.
// It must be called before the handler returns. Further calls do nothing, and neither does the call
// of a handler on a worker.
func (c *call) keep() {
	if c.kept {
		return
	}
	c.kept = true
	before := c.reply.Frame
	c.reply.Keep()
	after := c.reply.Frame
	if len(before) == 0 || &before[0] == &after[0] {
		return
	}
	// The frame has moved, so the views must move, too. The header was decoded before, so this
	// cannot fail.
	if header, body, err := wire.DecodeHeader(after); err == nil {
		c.header, c.body = header, body
	}
}

// afterFollowUp calls respond when followUp is done.
func (c *call) afterFollowUp(respond func()) {
	if c.followUp == nil {
		respond()
		return
	}
	c.followUp(respond)
}

// respond sends the response header and the body that the func appends.
func (c *call) respond(body func(dst []byte) []byte) {
	r := c.begin()
	r.Buf = body(r.Buf)
	c.send()
}

// respondLong sends a response of about size bytes. A buffer that grows step by step would leave
// four times the response to the garbage collector.
func (c *call) respondLong(resp response, size int) {
	r := c.begin()
	r.Buf = resp.Append(c.header.Version, slices.Grow(r.Buf, size))
	c.send()
}

// begin writes the response header. The caller appends the body to the reply and calls send.
func (c *call) begin() *netio.Reply {
	r := c.reply
	r.Buf = wire.AppendResponseHeader(r.Buf, c.header.Key, c.header.Version, c.header.CorrelationID)
	c.bodyAt = len(r.Buf)
	return r
}

// send ends the call and sends its reply.
func (c *call) send() {
	r := c.reply
	if c.throttled > 0 || c.spent.Bucket != nil {
		c.tellThrottled()
	}
	c.finish()
	r.Send()
}

// fail closes the connection without a response, as Kafka does with a request that it cannot parse.
// The connection of a forwarded request has the requests of other clients, too. So it stays open,
// and an empty response lets the other node close the connection of its client.
func (c *call) fail(err error) {
	r, a := c.reply, apiByKey[c.header.Key]
	if c.client.node && a.decided {
		c.finish()
		r.Buf = r.Buf[:netioSize]
		r.Send()
		return
	}
	c.node.metrics.closed[a.row].Add(1)
	c.finish()
	r.Abort(err)
}

// drop ends the call without a response, as acks=0 requires.
func (c *call) drop() {
	r := c.reply
	c.finish()
	r.Discard()
}

// finish returns the call to the pool. The caller keeps the reply.
func (c *call) finish() {
	if c.forwarding != nil {
		c.forwarding.End()
	}
	if c.job != nil {
		c.job.traceEnd(&c.reply.Trace)
	}
	if c.holds {
		c.conn.Post(c.conn.Unhold)
	}
	*c = call{}
	calls.Put(c)
}

// netioSize is the number of bytes at the start of a reply that netio fills.
const netioSize = 4
