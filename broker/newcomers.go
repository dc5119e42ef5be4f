package broker

import (
	"crypto/tls"
	"slices"

	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/security/join"
	"github.com/millrace/millrace/netio"
)

// New nodes get their certificate over the controller listener (package join). They have none yet, so
// their connections are told apart by the application protocol of the TLS handshake. Such a
// connection carries nothing but requests for Options.Join. It has the limits of a login.

// newcomers stands for the login of a new node.
var newcomers = &saslListener{maxFrame: join.MaxRequest}

// admitNewcomers lets new nodes connect to the controller listener without a certificate.
func (n *Node) admitNewcomers(s *listenerSecurity) {
	if n.options.Join == nil || s.listener.Name != n.config.ControllerListener().Name {
		return
	}
	config := certs.Newcomers(s.tls.config, join.Protocol)
	s.tls.config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if slices.Contains(hello.SupportedProtos, join.Protocol) {
			return config, nil
		}
		return nil, nil // the configuration of the listener applies
	}
}

// limitNewcomer applies the limits of a login to the connection of a new node.
func (n *Node) limitNewcomer(c *netio.Conn, cl *client) {
	if cl.login != nil {
		n.endLogin(cl.login)
	}
	cl.login = n.newLogin(c, newcomers)
}

// answerNewcomer passes the request of a new node to Options.Join, which works with files. Each
// connection has one request, so that nobody can keep the workers busy with many.
func (n *Node) answerNewcomer(reply *netio.Reply) {
	reply.Conn().Hold()
	reply.Keep()
	request, from := reply.Frame, reply.Conn().RemoteAddr().Addr()
	n.workers.Files.Go(func() {
		answer, err := n.options.Join(request, from)
		if err != nil {
			reply.Abort(err)
			return
		}
		reply.Buf = append(reply.Buf, answer...)
		reply.Send()
	})
}
