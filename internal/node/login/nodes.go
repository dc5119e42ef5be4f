package login

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/internal/security/join"
	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// errNodeUnauthenticated closes the connection of a node that does not authenticate.
var errNodeUnauthenticated = errors.New(
	"login failed: the other node does not log in; its controller listener needs the same protocol in listener.security.protocol.map")

// NodeOpened is Opened for a connection to the controller listener.
func (ls *Listeners) NodeOpened(conn *netio.Conn, st *State) {
	ls.Opened(conn, st)
	if conn.Protocol() == join.Protocol {
		ls.limitNewcomer(conn, st)
		return
	}
	st.unprotected = ls.o.Config.ControllerListener().TLS() && !conn.TLS()
	if st.sasl != nil && ls.unprotectedNodes() {
		// The other node may not use SASL yet, so the limits of time and size do not apply.
		ls.stopTimer(st.sasl)
		conn.LimitFrame(0)
	}
}

// AdmitNode is Admit for a connection to the controller listener.
func (ls *Listeners) AdmitNode(conn *netio.Conn, st *State, reply *netio.Reply) bool {
	if st.unprotected && config.InterBrokerOf(ls.o.Config).Borrowed() && !ls.unprotectedNodes() { // it came before the first image
		reply.Abort(errBorrowedProtection)
		return false
	}
	if st.sasl == nil {
		return true
	}
	if st.sasl.listener == newcomers {
		ls.respondToNewcomer(reply)
		return false
	}
	if key := keyOf(reply.Frame); st.sasl.state == awaitsAny && key != wire.KeySaslHandshake && key != wire.KeyApiVersions {
		if !ls.unprotectedNodes() {
			reply.Abort(errNodeUnauthenticated)
			return false
		}
		st.sasl, st.unprotected = nil, true
		return true
	}
	return ls.admit(conn, st, reply)
}

// Dialer returns the dialer for connections to other nodes. It uses the certificates and the
// login that are current at each attempt.
func (ls *Listeners) Dialer() peer.Dialer {
	failed := func(err *peer.SetupError) { ls.noteNodeFailure(ls.o.Config.ControllerListener().Name, err) }
	return peer.Dialer{TLS: ls.tlsToNode, Login: ls.loginAtNode, Plain: ls.unprotectedNodes, Failed: failed}
}

// loginAtNode is loginAt for the controller listener.
func (ls *Listeners) loginAtNode(ctx context.Context, host string) (sasl.Client, error) {
	if ls.skips(config.InterBrokerOf(ls.o.Config).BorrowedLogin) {
		return nil, nil
	}
	return ls.loginAt(ctx, ls.o.Config.ControllerListener().Name, host)
}

// loginAt returns the client that authenticates this node at a listener of another, or nil without
// SASL.
func (ls *Listeners) loginAt(ctx context.Context, listener, host string) (sasl.Client, error) {
	switch s := ls.securityOf(listener); {
	case s == nil || s.sasl == nil:
		return nil, nil
	case s.sasl.own == nil:
		return nil, s.sasl.noOwn
	default:
		return s.sasl.own.client(ctx, host)
	}
}

// nodeFailures limits the log of failed connections to other nodes, which are retried
// continuously.
type nodeFailures struct {
	mu     sync.Mutex
	logged map[string]int64 // monotonic time in ms, by address and kind of error
}

// noteNodeFailure logs a failed handshake or authentication at another node, each kind once in a
// minute.
func (ls *Listeners) noteNodeFailure(listener string, err *peer.SetupError) {
	f := &ls.nodeFailures
	now := ls.o.Now()
	kind := fmt.Sprintf("%s %T", err.Address, err.Unwrap())
	f.mu.Lock()
	last, again := f.logged[kind]
	if again && now-last < 60_000 {
		f.mu.Unlock()
		return
	}
	if f.logged == nil {
		f.logged = map[string]int64{}
	}
	f.logged[kind] = now
	f.mu.Unlock()
	args := []any{"err", err}
	if refused := (*sasl.LoginError)(nil); errors.As(err, &refused) {
		switch wire.Code(refused.Code) {
		case wire.SASLAuthenticationFailed:
			args = append(args, "remedy", ls.loginRemedy(listener))
		case wire.UnsupportedSASLMechanism:
			args = append(args, "remedy", ls.mechanismRemedy(listener))
		}
	}
	ls.o.Log.Warn("the connection to another node has failed", args...)
}

// mechanismRemedy says what to do if another node does not offer the mechanism of this one.
func (ls *Listeners) mechanismRemedy(listener string) string {
	setting := "sasl.mechanism.inter.broker.protocol"
	if listener == ls.o.Config.ControllerListener().Name {
		setting = "sasl.mechanism.controller.protocol"
	}
	return fmt.Sprintf("give all nodes the same %s, or add this node's mechanism to listener.name.%s.sasl.enabled.mechanisms on the other node",
		setting, strings.ToLower(listener))
}

// loginRemedy says what to do if another node refuses the login of this one.
func (ls *Listeners) loginRemedy(listener string) string {
	s := ls.securityOf(listener)
	if s == nil || s.sasl == nil || s.sasl.own == nil {
		return "the log of the other node has the reason"
	}
	login := s.sasl.own.settings
	line := strings.ToLower("listener.name." + listener + "." + login.Mechanism + ".sasl.jaas.config")
	if login.Accepted != nil {
		return fmt.Sprintf("give all nodes the same user in %s, or add user_%s=\"PASSWORD\" to that line on the other node", line, login.User)
	}
	return "compare " + line + " of both nodes; the log of the other node has the reason"
}

// tlsToNode returns the configuration for a connection to the controller listener of another node.
func (ls *Listeners) tlsToNode(host string) *tls.Config {
	if ls.skips(config.InterBrokerOf(ls.o.Config).BorrowedTLS) {
		return nil
	}
	return ls.tlsTo(ls.o.Config.ControllerListener().Name, host)
}

// tlsTo returns the configuration for a connection to a listener of another node, or nil without TLS.
func (ls *Listeners) tlsTo(listener, host string) *tls.Config {
	if s := ls.securityOf(listener); s != nil && s.tls != nil {
		return s.tls.outgoing.To(host)
	}
	return nil
}

// unprotectedNodes reports whether the nodes also accept connections without TLS and SASL. That is
// the case while a cluster migrates to them, and if the controllers may lack a borrowed protection.
func (ls *Listeners) unprotectedNodes() bool {
	return ls.o.Config.Bool("millrace.controller.allow.plaintext") || (config.InterBrokerOf(ls.o.Config).Borrowed() && ls.founders.Load() != foundersCombined)
}
