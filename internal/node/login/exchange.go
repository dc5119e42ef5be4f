package login

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/base/deadline"
	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/security/kerberos"
	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// A saslConn is the state of one connection to a listener with SASL. The connection begins with
// these requests:
//
//	ApiVersions        optional, once if the client gets the versions
//	SaslHandshake      names the mechanism
//	SaslAuthenticate   carries the messages of the mechanism, one or more times
//
// After version 0 of SaslHandshake the messages have no header, only their size. Any other request
// closes the connection without a response, as in Kafka. So nothing but these three APIs can be
// reached without authentication.
//
// A failed authentication gets its response after a delay, and the connection closes then. Until
// then it is not read.
//
// A session may have an end, see sasl.Session and connections.max.reauth.ms. The client then
// authenticates again on the live connection (KIP-368), with the same mechanism and user. After the
// end any other request closes the connection.
//
// The event loop of the connection owns its saslConn.
type saslConn struct {
	listener  *saslListener
	state     saslState
	repeated  bool        // the client has authenticated before, on this connection
	headers   bool        // messages come as SaslAuthenticate requests
	mechanism string      // mechanism of the current authentication
	server    sasl.Server // nil unless an authentication is in progress
	// session, sessionMechanism and expires describe the last successful authentication.
	session          sasl.Session
	sessionMechanism string
	expires          int64 // end on the monotonic clock, in ms; 0: none
	began            int64 // start of the last repeated authentication on the monotonic clock, in ms
	// checked is the index of the image in which the credential was last seen.
	checked int64
	token   *meta.Token // delegation token of the session in the checked image; nil if the session has none

	// timer closes the connection if the client does not authenticate, and later delays the
	// response to a failed authentication.
	timer   work.Timer
	onTimer func() // runs on the event loop when the timer fires
}

type saslState uint8

const (
	awaitsAny       saslState = iota // ApiVersions or SaslHandshake
	awaitsHandshake                  // SaslHandshake; the client has got the versions
	awaitsMessage                    // a message of the mechanism
	refusesMessage                   // a message that fails, because the client changed the mechanism
	authenticated
	failed
)

// authenticationTimeout is the time in ms that a client has for its first authentication. Some
// clients fetch a token meanwhile.
const authenticationTimeout = 30_000

// minReauthentication is the shortest time in ms between two authentications on a connection, as in
// Kafka.
const minReauthentication = 1000

var (
	errUnsupported        = errors.New("the broker does not serve this API key or version")
	errAuthenticationSlow = fmt.Errorf("the client did not log in within %d seconds", authenticationTimeout/1000)
	errSessionExpired     = errors.New("the session has expired, and the client did not log in again")
	errUserRemoved        = errors.New("the user does not exist any more")
)

// newSASLConn returns the state of a new connection, and starts the time limit.
func (ls *Listeners) newSASLConn(conn *netio.Conn, s *saslListener) *saslConn {
	l := &saslConn{listener: s}
	l.timer.Fire = func() {
		conn.Post(func() {
			if l.onTimer != nil {
				l.onTimer()
			}
		})
	}
	l.onTimer = func() { conn.Close(errAuthenticationSlow) }
	ls.timers.Add(&l.timer, ls.delays.timeLimit(ls.timers.Now()))
	conn.LimitFrame(s.maxFrame)
	return l
}

// admit handles a frame on a connection to a listener with SASL. It returns true if the frame is a
// request that the client may send after authentication.
func (ls *Listeners) admit(conn *netio.Conn, st *State, reply *netio.Reply) bool {
	l := st.sasl
	if l.state == authenticated {
		key, now := keyOf(reply.Frame), ls.o.NowOn(conn)
		switch {
		case key == wire.KeySaslHandshake && l.expires != 0 && now-l.began >= minReauthentication:
			l.began = now
			l.state = awaitsHandshake
			l.repeated = true
			l.headers = false
		case l.expires != 0 && now >= l.expires:
			reply.Abort(errSessionExpired)
			return false
		case l.session.TokenID != "" && !ls.tokenIsValid(l, conn.Now()):
			reply.Abort(errTokenEnded)
			return false
		case !ls.stillExists(l):
			reply.Abort(errUserRemoved)
			return false
		default:
			return true
		}
	}
	if (l.state == awaitsMessage && !l.headers) || l.state == refusesMessage {
		ls.step(conn, st, &saslRequest{reply: reply}, reply.Frame)
		return false
	}
	if kerberos.IsFirstMessage(reply.Frame) {
		reply.Abort(errBareTicket)
		return false
	}
	header, body, err := wire.DecodeHeader(reply.Frame)
	if err != nil {
		reply.Abort(fmt.Errorf("%w: the client may lack security.protocol=SASL_PLAINTEXT or SASL_SSL", err))
		return false
	}
	q := &saslRequest{reply: reply, header: header, headers: true}
	switch {
	case header.Key == wire.KeyApiVersions && l.state == awaitsAny:
		if ls.o.RespondVersions(conn, reply, header, body) {
			l.state = awaitsHandshake
		}
	case header.Key == wire.KeySaslHandshake && l.state != awaitsMessage:
		ls.handshake(conn, st, q, body)
	case header.Key == wire.KeySaslAuthenticate && l.state == awaitsMessage:
		ls.authenticate(conn, st, q, body)
	default:
		ls.refuseOrder(conn, st, q)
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
func (ls *Listeners) stillExists(l *saslConn) bool {
	m, scram := sasl.ScramOf(l.sessionMechanism)
	if !scram || l.session.TokenID != "" || l.session.OfNode || l.listener.ofNodes {
		return true // a node authenticates at the controller listener before there is an image
	}
	im := ls.o.Image()
	if l.checked == im.Index() {
		return true
	}
	l.checked = im.Index()
	_, ok := im.ScramCredential(l.session.User, int8(m))
	return ok
}

// saslRequest is one request of an authentication.
type saslRequest struct {
	reply   *netio.Reply
	header  wire.Header
	headers bool // false for a message without a header
}

// respond appends the response to the reply.
func (q *saslRequest) respond(body func(version int16, dst []byte) []byte) {
	r := q.reply
	r.Buf = wire.AppendResponseHeader(r.Buf, q.header.Key, q.header.Version, q.header.CorrelationID)
	r.Buf = body(q.header.Version, r.Buf)
}

// serves reports whether the node has the version of a request.
func (ls *Listeners) serves(h wire.Header) bool {
	_, lowest, highest := ls.o.API(h.Key)
	return lowest <= h.Version && h.Version <= highest
}

// handshake chooses the mechanism.
func (ls *Listeners) handshake(conn *netio.Conn, st *State, q *saslRequest, body []byte) {
	l := st.sasl
	req := new(wire.SaslHandshakeRequest)
	v := q.header.Version
	if !ls.serves(q.header) {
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
		ls.failAuthentication(conn, st, q, l.listener.unsupportedMechanism(req.Mechanism))
		return
	}
	l.headers = q.header.Version >= 1
	l.mechanism = req.Mechanism
	l.state = awaitsMessage
	if l.repeated && req.Mechanism != l.sessionMechanism {
		l.state = refusesMessage
	} else {
		l.server = ls.newSASLServer(l.listener, req.Mechanism)
	}
	q.reply.Send()
}

// unsupportedMechanism returns the error for the log. It names the setting of the client.
func (l *saslListener) unsupportedMechanism(name string) error {
	name, enabled := name[:min(len(name), 40)], strings.Join(l.mechanisms, ", ")
	switch {
	case l.ofNodes:
		return fmt.Errorf("login failed: the mechanism %q is not enabled; this listener has %s, and a node uses its sasl.mechanism.controller.protocol",
			name, enabled)
	case name == sasl.GSSAPI:
		return fmt.Errorf("login failed: the client uses GSSAPI, the default of Java clients; set its sasl.mechanism to one of %s", enabled)
	}
	return fmt.Errorf("login failed: the mechanism %q is not enabled; sasl.enabled.mechanisms of this listener has %s", name, enabled)
}

// authenticate takes the next message out of a SaslAuthenticate request.
func (ls *Listeners) authenticate(conn *netio.Conn, st *State, q *saslRequest, body []byte) {
	v := q.header.Version
	if !ls.serves(q.header) {
		q.reply.Abort(fmt.Errorf("%w: SaslAuthenticate version %d", errUnsupported, v))
		return
	}
	req := new(wire.SaslAuthenticateRequest)
	if err := req.Decode(q.header.Version, body); err != nil {
		q.reply.Abort(err)
		return
	}
	ls.step(conn, st, q, req.AuthBytes)
}

// step gives a message to the mechanism. Tokens and tickets are verified on a worker, because that
// takes too long for the event loop.
func (ls *Listeners) step(conn *netio.Conn, st *State, q *saslRequest, message []byte) {
	l := st.sasl
	if l.state == refusesMessage {
		ls.failAuthentication(conn, st, q,
			fmt.Errorf("login failed: the client logged in with %s before and cannot change to %s", l.sessionMechanism, l.mechanism))
		return
	}
	if l.mechanism != sasl.OAuthBearer && l.mechanism != sasl.GSSAPI && !namesToken(message) {
		response, done, err := l.server.Step(message)
		ls.stepped(conn, st, q, response, done, err)
		return
	}
	message = bytes.Clone(message)
	conn.Hold()
	ls.o.Workers.Check.Go(func() {
		response, done, err := l.server.Step(message)
		conn.Post(func() {
			conn.Unhold()
			ls.stepped(conn, st, q, response, done, err)
		})
	})
}

// stepped sends the response of the mechanism.
func (ls *Listeners) stepped(conn *netio.Conn, st *State, q *saslRequest, response []byte, done bool, err error) {
	l := st.sasl
	now := ls.o.NowOn(conn)
	var session sasl.Session
	if err == nil && done {
		session = l.server.Session()
		principal := User(session.User).String()
		switch {
		case l.listener.allowed != nil && !slices.Contains(l.listener.allowed, principal):
			text := principal + " is not one of super.users, so it may not connect as a node"
			err = &sasl.Refusal{Reason: text, Client: text}
		case l.repeated && session.User != l.session.User:
			err = &sasl.Refusal{
				Reason: fmt.Sprintf("the client logged in as %q before and cannot change to %q", l.session.User, session.User),
				Client: fmt.Sprintf("Cannot change principals during re-authentication from %s.%s: %s.%s", userType, l.session.User, userType, session.User)}
		}
	}
	if err != nil {
		q.refuse(l, err)
		ls.failAuthentication(conn, st, q, fmt.Errorf("login failed: %s: %w", l.mechanism, err))
		return
	}
	var lifetime int64
	if done {
		l.session = session
		l.sessionMechanism = l.mechanism
		l.server = nil
		l.state = authenticated
		l.checked = -1
		ls.counts.add(conn.Listener(), l.mechanism, true)
		var limited bool
		lifetime, limited = l.listener.lifetime(l.mechanism, session, conn.Now())
		l.expires = 0
		if limited {
			l.expires = deadline.After(now, lifetime)
		}
		st.Principal = User(session.User)
		if !l.repeated {
			ls.timers.Cancel(&l.timer)
			l.onTimer = nil
			conn.LimitFrame(0)
		}
	}
	if !q.headers && done && l.mechanism == sasl.GSSAPI { // the client expects no further message
		q.reply.Discard()
		return
	}
	if !q.headers {
		q.reply.Buf = append(q.reply.Buf, response...)
		q.reply.Send()
		return
	}
	resp := new(wire.SaslAuthenticateResponse)
	resp.Default()
	resp.ErrorMessage = wire.Str("") // not null, as in Kafka
	resp.AuthBytes = response
	resp.SessionLifetimeMs = lifetime
	q.respond(func(version int16, dst []byte) []byte { return resp.Append(version, dst) })
	q.reply.Send()
}

// refuse appends the response to a failed message. Only a Refusal tells the client the cause.
func (q *saslRequest) refuse(l *saslConn, err error) {
	refusal := new(sasl.Refusal)
	errors.As(err, &refusal)
	if !q.headers || refusal.Transient {
		return
	}
	verb := "authentication"
	if l.repeated {
		verb = "re-authentication"
	}
	text := fmt.Sprintf("Authentication failed during %s due to invalid credentials with SASL mechanism %s", verb, l.mechanism)
	if refusal.Client != "" {
		text = refusal.Client
	}
	resp := new(wire.SaslAuthenticateResponse)
	resp.Default()
	resp.ErrorCode, resp.ErrorMessage = wire.SASLAuthenticationFailed, wire.Str(text)
	q.respond(func(version int16, dst []byte) []byte { return resp.Append(version, dst) })
}

// refuseOrder closes the connection after a request that is not allowed now. During the exchange of
// messages Kafka first responds with ILLEGAL_SASL_STATE. Here only the APIs of an authentication
// get that response, because no other request is decoded before authentication.
func (ls *Listeners) refuseOrder(conn *netio.Conn, st *State, q *saslRequest) {
	l := st.sasl
	name, _, _ := ls.o.API(q.header.Key)
	if name == "" {
		name = fmt.Sprintf("API key %d", q.header.Key)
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
	ls.failAuthentication(conn, st, q, err)
}

// failAuthentication sends the response that the reply contains, if any, and closes the connection,
// both after connection.failed.authentication.delay.ms or later, see failurePause. This slows down
// clients that try passwords, or that repeat a wrong one without a pause.
func (ls *Listeners) failAuthentication(conn *netio.Conn, st *State, q *saslRequest, err error) {
	l := st.sasl
	conn.LoginFailed()
	ls.counts.add(conn.Listener(), l.mechanism, false)
	l.state, l.server = failed, nil
	conn.Hold()
	if !l.repeated { // the time limit of the authentication uses the same timer
		ls.timers.Cancel(&l.timer)
	}
	l.onTimer = func() {
		l.onTimer = nil
		if len(q.reply.Buf) == netioSize {
			q.reply.Abort(err)
			return
		}
		q.reply.Send()
		conn.Post(func() { conn.Close(err) }) // the response is sent first
	}
	ls.timers.Add(&l.timer, ls.delays.failureDelay(ls.timers.Now(), l.listener.delay))
}

// netioSize is the number of bytes at the start of a reply that netio fills.
const netioSize = 4

// stopTimer cancels the timer of a connection. If the response to a failed authentication waits for
// the timer, it is sent now, so that its reply is released.
func (ls *Listeners) stopTimer(l *saslConn) {
	if onTimer := l.onTimer; onTimer != nil {
		ls.timers.Cancel(&l.timer)
		l.onTimer = nil
		if l.state == failed {
			onTimer()
		}
	}
}
