package broker

import (
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// errNodeLogin closes the connection of a node that does not log in.
var errNodeLogin = errors.New("login failed: the other node does not log in; its controller listener needs the same protocol in listener.security.protocol.map")

// admitNode handles a frame of a login at the controller listener. It returns true if the frame is a
// request of a node that may send it. It is member.Options.Admit.
func (n *Node) admitNode(conn *netio.Conn, reply *netio.Reply) bool {
	cl := conn.Context.(*client)
	if cl.login == nil {
		return true
	}
	if cl.login.listener == newcomers {
		n.answerNewcomer(reply)
		return false
	}
	if key := keyOf(reply.Frame); cl.login.state == awaitsAny && key != wire.KeySaslHandshake && key != wire.KeyApiVersions {
		if !n.unprotectedNodes() {
			reply.Abort(errNodeLogin)
			return false
		}
		cl.login = nil
		return true
	}
	return n.admit(conn, cl, reply)
}

// peerSASLClient returns the login of this node at another one, or nil without SASL.
func (n *Node) peerSASLClient() sasl.Client {
	if s := n.securityOf(n.config.ControllerListener().Name); s != nil && s.sasl != nil {
		return &sasl.PlainClient{User: s.sasl.user, Password: s.sasl.password}
	}
	return nil
}

// nodeFailures limits the log of failed connections to other nodes, which are tried again all the
// time.
type nodeFailures struct {
	mu     sync.Mutex
	logged map[string]int64 // time in ms since 1970, by address and kind of error
}

// noteNodeFailure logs a failed handshake or login at another node, each kind once in a minute.
func (n *Node) noteNodeFailure(err *peer.SetupError) {
	f, now, kind := &n.nodeFailures, n.now(), fmt.Sprintf("%s %T", err.Address, err.Unwrap())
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
	if refused := (*sasl.LoginError)(nil); errors.As(err, &refused) && wire.Code(refused.Code) == wire.SASLAuthenticationFailed {
		args = append(args, "remedy", fmt.Sprintf("compare listener.name.%s.plain.sasl.jaas.config of both nodes", strings.ToLower(n.config.ControllerListener().Name)))
	}
	n.log.Warn("the connection to another node has failed", args...)
}
