package login

import (
	"crypto/tls"
	"slices"

	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/security/join"
	"github.com/millrace/millrace/netio"
)

// New nodes get their certificate over the controller listener (package join). They have none yet,
// so their connections are told apart by the application protocol of the TLS handshake. Such a
// connection carries nothing but requests for Options.Join. It has the limits of a connection that
// has not authenticated.

// newcomers takes the place of the SASL settings on the connection of a new node. AdmitNode
// recognizes these connections by this pointer.
var newcomers = &saslListener{maxFrame: join.MaxRequest}

// admitNewcomers lets new nodes connect to the controller listener without a certificate.
func (ls *Listeners) admitNewcomers(s *listenerSecurity) {
	if ls.o.Join == nil || s.listener.Name != ls.o.Config.ControllerListener().Name {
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

// limitNewcomer limits the time and the frame size of the connection of a new node.
func (ls *Listeners) limitNewcomer(c *netio.Conn, st *State) {
	if st.sasl != nil {
		ls.stopTimer(st.sasl)
	}
	st.sasl = ls.newSASLConn(c, newcomers)
}

// respondToNewcomer passes the request of a new node to Options.Join, which works with files. Each
// connection has one request, so that no client can keep the workers busy with many.
func (ls *Listeners) respondToNewcomer(reply *netio.Reply) {
	reply.Conn().Hold()
	reply.Keep()
	request, from := reply.Frame, reply.Conn().RemoteAddr().Addr()
	ls.o.Workers.Files.Go(func() {
		response, err := ls.o.Join(request, from)
		if err != nil {
			reply.Abort(err)
			return
		}
		reply.Buf = append(reply.Buf, response...)
		reply.Send()
	})
}
