package broker

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/base/deadline"
	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// A login is the state of one connection to a listener with SASL. It begins with these requests:
//
//	ApiVersions        optional, once if the client gets the versions
//	SaslHandshake      names the mechanism
//	SaslAuthenticate   carries the messages of the mechanism, one or more times
//
// After version 0 of SaslHandshake the messages have no header, only their size. Any other request
// closes the connection without a response, as in Kafka. So nothing but these three APIs can be
// reached without a login.
//
// A failed login is answered after a delay, and the connection closes then. Until then it is not
// read.
//
// A session may have an end, see sasl.Session and connections.max.reauth.ms. The client then logs in
// again on the live connection (KIP-368), with the same mechanism and user. After the end any other
// request closes the connection.
//
// The event loop of the connection owns a login.
type login struct {
	listener  *saslListener
	state     loginState
	again     bool        // the client has logged in before, on this connection
	headers   bool        // messages come as SaslAuthenticate requests
	mechanism string      // of the current login
	server    sasl.Server // nil unless a login is in progress
	// session, in and expires describe the last successful login.
	session sasl.Session
	in      string // its mechanism
	expires int64  // end in ms since 1970; 0: none
	began   int64  // start of the last repeated login, in ms since 1970
	// checked is the index of the image in which the credential was last seen.
	checked int64

	// clock closes the connection if the client does not log in, and later delays the answer to a
	// failed login.
	clock work.Timer
	late  func() // what clock does on the event loop
}

type loginState uint8

const (
	awaitsAny       loginState = iota // ApiVersions or SaslHandshake
	awaitsHandshake                   // SaslHandshake; the client has got the versions
	awaitsMessage                     // a message of the mechanism
	refusesMessage                    // a message that fails, because the client changed the mechanism
	loggedIn
	failed
)

// maxLogin is the time in ms that a client has for its first login. Some clients fetch a token
// meanwhile.
const maxLogin = 30_000

// minRepeat is the shortest time in ms between two logins on a connection, as in Kafka.
const minRepeat = 1000

var (
	errLoginSlow    = fmt.Errorf("the client did not log in within %d seconds", maxLogin/1000)
	errLoginExpired = errors.New("the session has expired, and the client did not log in again")
	errUserRemoved  = errors.New("the user does not exist any more")
)

// newLogin returns the state of a new connection, and starts the time limit.
func (n *Node) newLogin(conn *netio.Conn, s *saslListener) *login {
	l := &login{listener: s}
	l.clock.Fire = func() {
		conn.Post(func() {
			if l.late != nil {
				l.late()
			}
		})
	}
	l.late = func() { conn.Close(errLoginSlow) }
	n.logins.timers.Add(&l.clock, n.logins.timeLimit(n.logins.timers.Now()))
	conn.LimitFrame(s.maxFrame)
	return l
}

// admit handles a frame on a connection to a listener with SASL. It returns true if the frame is a
// request that the client may send after its login.
func (n *Node) admit(conn *netio.Conn, cl *client, reply *netio.Reply) bool {
	l := cl.login
	if l.state == loggedIn {
		key, now := keyOf(reply.Frame), n.nowOn(conn)
		switch {
		case key == wire.KeySaslHandshake && l.expires != 0 && now-l.began >= minRepeat:
			l.began, l.state, l.again, l.headers = now, awaitsHandshake, true, false
		case l.expires != 0 && now >= l.expires:
			reply.Abort(errLoginExpired)
			return false
		case !n.stillExists(l):
			reply.Abort(errUserRemoved)
			return false
		default:
			return true
		}
	}
	if l.state == awaitsMessage && !l.headers || l.state == refusesMessage {
		n.step(conn, cl, &loginRequest{reply: reply}, reply.Frame)
		return false
	}
	header, body, err := wire.DecodeHeader(reply.Frame)
	if err != nil {
		reply.Abort(fmt.Errorf("%w: the client may lack security.protocol=SASL_PLAINTEXT or SASL_SSL", err))
		return false
	}
	q := &loginRequest{reply: reply, header: header, headers: true}
	switch {
	case header.Key == wire.KeyApiVersions && l.state == awaitsAny:
		n.showVersions(conn, cl, q, body)
	case header.Key == wire.KeySaslHandshake && l.state != awaitsMessage:
		n.handshake(conn, cl, q, body)
	case header.Key == wire.KeySaslAuthenticate && l.state == awaitsMessage:
		n.authenticate(conn, cl, q, body)
	default:
		n.refuseOrder(conn, cl, q)
	}
	return false
}

// keyOf returns the API key of a frame, or -1 if the frame is too short.
func keyOf(frame []byte) int16 {
	if len(frame) < 2 {
		return -1
	}
	return int16(frame[0])<<8 | int16(frame[1])
}

// stillExists reports whether a SCRAM user still has a credential. Kafka lets removed users go on
// until they disconnect.
func (n *Node) stillExists(l *login) bool {
	m, scram := sasl.ScramOf(l.in)
	if !scram {
		return true // a node logs in at the controller listener before there is an image
	}
	im := n.image()
	if l.checked == im.Index() {
		return true
	}
	l.checked = im.Index()
	_, ok := im.ScramCredential(l.session.User, int8(m))
	return ok
}

// loginRequest is one request of a login.
type loginRequest struct {
	reply   *netio.Reply
	header  wire.Header
	headers bool // false for a message without a header
}

// respond appends the response to the reply.
func (q *loginRequest) respond(body func(version int16, dst []byte) []byte) {
	r := q.reply
	r.Buf = wire.AppendResponseHeader(r.Buf, q.header.Key, q.header.Version, q.header.CorrelationID)
	r.Buf = body(q.header.Version, r.Buf)
}

func (n *Node) showVersions(conn *netio.Conn, cl *client, q *loginRequest, body []byte) {
	c := calls.Get().(*call)
	c.node, c.conn, c.client, c.reply, c.header, c.body = n, conn, cl, q.reply, q.header, body
	if n.answerAPIVersions(c) {
		cl.login.state = awaitsHandshake
	}
}

// handshake chooses the mechanism.
func (n *Node) handshake(conn *netio.Conn, cl *client, q *loginRequest, body []byte) {
	l, own := cl.login, apiFor(wire.KeySaslHandshake)
	req := new(wire.SaslHandshakeRequest)
	if v := q.header.Version; v < own.min || v > own.max {
		q.reply.Abort(fmt.Errorf("%w: SaslHandshake version %d", errUnsupported, v))
		return
	}
	if err := req.Decode(q.header.Version, body); err != nil {
		q.reply.Abort(err)
		return
	}
	resp := new(wire.SaslHandshakeResponse)
	resp.Default()
	resp.Mechanisms = l.listener.mechanisms
	if !slices.Contains(l.listener.mechanisms, req.Mechanism) {
		resp.ErrorCode = wire.UnsupportedSASLMechanism
	}
	q.respond(func(version int16, dst []byte) []byte { return resp.Append(version, dst) })
	if resp.ErrorCode != wire.None {
		n.failLogin(conn, cl, q, unsupportedMechanism(req.Mechanism, l.listener.mechanisms))
		return
	}
	l.headers, l.mechanism, l.state = q.header.Version >= 1, req.Mechanism, awaitsMessage
	if l.again && req.Mechanism != l.in {
		l.state = refusesMessage
	} else {
		l.server = n.newSASLServer(l.listener, req.Mechanism)
	}
	q.reply.Send()
}

// unsupportedMechanism returns the error for the log. It names the setting of the client.
func unsupportedMechanism(name string, enabled []string) error {
	if name == "GSSAPI" {
		return fmt.Errorf("login failed: the client uses GSSAPI, the default of Java clients; set its sasl.mechanism to one of %s", strings.Join(enabled, ", "))
	}
	if len(name) > 40 {
		name = name[:40]
	}
	return fmt.Errorf("login failed: the mechanism %q is not enabled; sasl.enabled.mechanisms of this listener has %s", name, strings.Join(enabled, ", "))
}

// authenticate takes the next message out of a SaslAuthenticate request.
func (n *Node) authenticate(conn *netio.Conn, cl *client, q *loginRequest, body []byte) {
	own := apiFor(wire.KeySaslAuthenticate)
	if v := q.header.Version; v < own.min || v > own.max {
		q.reply.Abort(fmt.Errorf("%w: SaslAuthenticate version %d", errUnsupported, v))
		return
	}
	req := new(wire.SaslAuthenticateRequest)
	if err := req.Decode(q.header.Version, body); err != nil {
		q.reply.Abort(err)
		return
	}
	n.step(conn, cl, q, req.AuthBytes)
}

// step gives a message to the mechanism. A token is verified on a worker, because a signature takes
// too long for the event loop.
func (n *Node) step(conn *netio.Conn, cl *client, q *loginRequest, message []byte) {
	l := cl.login
	if l.state == refusesMessage {
		n.failLogin(conn, cl, q, fmt.Errorf("login failed: the client logged in with %s before and cannot change to %s", l.in, l.mechanism))
		return
	}
	if l.mechanism != sasl.OAuthBearer {
		answer, done, err := l.server.Step(message)
		n.stepped(conn, cl, q, answer, done, err)
		return
	}
	message = bytes.Clone(message)
	conn.Hold()
	n.workers.Check.Go(func() {
		answer, done, err := l.server.Step(message)
		conn.Post(func() {
			conn.Unhold()
			n.stepped(conn, cl, q, answer, done, err)
		})
	})
}

// stepped sends the answer of the mechanism.
func (n *Node) stepped(conn *netio.Conn, cl *client, q *loginRequest, answer []byte, done bool, err error) {
	l := cl.login
	now := n.nowOn(conn)
	var session sasl.Session
	if err == nil && done {
		session = l.server.Session()
		who := principal{Type: userType, Name: session.User}.String()
		switch {
		case l.listener.allowed != nil && !slices.Contains(l.listener.allowed, who):
			text := who + " is not one of super.users, so it may not connect as a node"
			err = &sasl.Refusal{Reason: text, Client: text}
		case l.again && session.User != l.session.User:
			err = &sasl.Refusal{
				Reason: fmt.Sprintf("the client logged in as %q before and cannot change to %q", l.session.User, session.User),
				Client: fmt.Sprintf("Cannot change principals during re-authentication from %s.%s: %s.%s", userType, l.session.User, userType, session.User)}
		}
	}
	if err != nil {
		q.refuse(l, err)
		n.failLogin(conn, cl, q, fmt.Errorf("login failed: %s: %w", l.mechanism, err))
		return
	}
	var lifetime int64
	if done {
		l.session, l.in, l.server, l.state = session, l.mechanism, nil, loggedIn
		l.checked = -1
		var limited bool
		lifetime, limited = l.listener.lifetime(l.mechanism, session, conn.Now())
		if l.expires = 0; limited {
			l.expires = deadline.After(now, lifetime)
		}
		cl.principal = principal{Type: userType, Name: session.User}
		if !l.again {
			n.logins.timers.Cancel(&l.clock)
			l.late = nil
			conn.LimitFrame(0)
			n.logins.succeeded.Add(1)
		}
	}
	if !q.headers {
		q.reply.Buf = append(q.reply.Buf, answer...)
		q.reply.Send()
		return
	}
	resp := new(wire.SaslAuthenticateResponse)
	resp.Default()
	resp.ErrorMessage, resp.AuthBytes, resp.SessionLifetimeMs = wire.Str(""), answer, lifetime // not null, as in Kafka
	q.respond(func(version int16, dst []byte) []byte { return resp.Append(version, dst) })
	q.reply.Send()
}

// refuse appends the response to a failed message. It tells the client no more than Kafka does.
func (q *loginRequest) refuse(l *login, err error) {
	if !q.headers {
		return
	}
	verb := "authentication"
	if l.again {
		verb = "re-authentication"
	}
	text := fmt.Sprintf("Authentication failed during %s due to invalid credentials with SASL mechanism %s", verb, l.mechanism)
	if refusal := (*sasl.Refusal)(nil); errors.As(err, &refusal) && refusal.Client != "" {
		text = refusal.Client
	}
	resp := new(wire.SaslAuthenticateResponse)
	resp.Default()
	resp.ErrorCode, resp.ErrorMessage = wire.SASLAuthenticationFailed, wire.Str(text)
	q.respond(func(version int16, dst []byte) []byte { return resp.Append(version, dst) })
}

// refuseOrder closes the connection after a request that is not allowed now. During the exchange of
// messages Kafka answers with ILLEGAL_SASL_STATE before. Here only the APIs of a login get that
// answer, because no other request is decoded before the login.
func (n *Node) refuseOrder(conn *netio.Conn, cl *client, q *loginRequest) {
	l := cl.login
	name := fmt.Sprintf("API key %d", q.header.Key)
	if a := apiFor(q.header.Key); a != nil {
		name = a.name
	}
	err := fmt.Errorf("login failed: %s came before the end of the login; the client may lack security.protocol=SASL_PLAINTEXT or SASL_SSL", name)
	if l.state != awaitsMessage {
		q.reply.Abort(err)
		return
	}
	switch q.header.Key {
	case wire.KeySaslHandshake:
		resp := new(wire.SaslHandshakeResponse)
		resp.Default()
		resp.ErrorCode = wire.IllegalSASLState
		q.respond(func(version int16, dst []byte) []byte { return resp.Append(version, dst) })
	case wire.KeyApiVersions:
		resp := new(wire.ApiVersionsResponse)
		resp.Default()
		resp.ErrorCode = wire.IllegalSASLState
		q.respond(func(version int16, dst []byte) []byte { return resp.Append(version, dst) })
	}
	n.failLogin(conn, cl, q, err)
}

// failLogin sends the response that the reply contains, if any, and closes the connection, both
// after connection.failed.authentication.delay.ms or later, see failurePause. This slows down clients
// that try passwords, or that repeat a wrong one without a pause.
func (n *Node) failLogin(conn *netio.Conn, cl *client, q *loginRequest, err error) {
	l := cl.login
	n.logins.failed.Add(1)
	conn.LoginFailed()
	l.state, l.server = failed, nil
	conn.Hold()
	if !l.again { // the time limit of the login uses the same timer
		n.logins.timers.Cancel(&l.clock)
	}
	l.late = func() {
		l.late = nil
		if len(q.reply.Buf) == netioSize {
			q.reply.Abort(err)
			return
		}
		q.reply.Send()
		conn.Post(func() { conn.Close(err) }) // the reply leaves before
	}
	n.logins.timers.Add(&l.clock, n.logins.failureDelay(n.logins.timers.Now(), l.listener.delay))
}

// netioSize is the number of bytes at the start of a reply that netio fills.
const netioSize = 4

// endLogin stops the timer of a connection that has closed.
func (n *Node) endLogin(l *login) {
	if late := l.late; late != nil {
		n.logins.timers.Cancel(&l.clock)
		l.late = nil
		if l.state == failed {
			late()
		}
	}
}
