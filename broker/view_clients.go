package broker

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/millrace/millrace/meta"
)

// The console is a Kafka client inside the process of a node. These methods let it connect and log
// in as its user would. They give it no right of the node.

// Dial connects to the listener of a broker at its advertised address, with TLS if the listener has
// it. It shows no client certificate. The empty address is this node. This node is reached at the
// address on which it listens, because a container often cannot reach the one that it advertises.
func (v View) Dial(ctx context.Context, listener, address string) (net.Conn, error) {
	n := v.n
	local := n.server.Addr(listener)
	if local.Addr().IsUnspecified() {
		local = netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), local.Port())
	}
	self := address == "" || address == local.String()
	n.image().EachBroker(func(b *meta.Broker) bool {
		self = self || (b.ID == n.id && slices.ContainsFunc(b.Endpoints, func(e meta.Endpoint) bool {
			return e.Name == listener && net.JoinHostPort(e.Host, strconv.Itoa(e.Port)) == address
		}))
		return true
	})
	if self {
		address = local.String()
	}
	own := n.listeners.TLS(listener)
	if own == nil {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	host, _, _ := net.SplitHostPort(address) // the dialer reports an invalid address
	config := n.listeners.ClientTLS(listener, host)
	if self {
		// The certificate need not name the local address. It must be that of this node.
		config.InsecureSkipVerify = true
		config.VerifyConnection = func(state tls.ConnectionState) error {
			if slices.ContainsFunc(own.Certificates, func(c tls.Certificate) bool { return bytes.Equal(c.Leaf.Raw, state.PeerCertificates[0].Raw) }) {
				return nil
			}
			return errors.New("the listener has not shown the certificate of this node")
		}
	}
	return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", address)
}

// TakesPasswords reports whether a listener has a SASL mechanism with passwords.
func (v View) TakesPasswords(listener string) bool { return v.n.listeners.TakesPasswords(listener) }

// NeedsCertificate reports whether a listener refuses clients without a certificate.
func (v View) NeedsCertificate(listener string) bool {
	own := v.n.listeners.TLS(listener)
	return own != nil && own.ClientAuth == tls.RequireAndVerifyClientCert
}

// PasswordMechanism returns a SASL mechanism with which the user can log in at a listener, or "".
// It computes for some milliseconds, for unknown users as well.
func (v View) PasswordMechanism(listener, user, password string) string {
	if v.n.registration.Stale() {
		return ""
	}
	return v.n.listeners.PasswordMechanism(listener, user, password)
}

// MetadataIndex returns a number that grows with each change of the metadata, such as of a user. It
// is -1 while the node knows that its metadata is outdated, and accepts no password.
func (v View) MetadataIndex() int64 {
	if v.n.registration.Stale() {
		return -1
	}
	return v.n.image().Index()
}

// RightsDependOnHost reports whether an ACL of a principal, such as "User:alice", names a host.
func (v View) RightsDependOnHost(principal string) (depend bool) {
	if rules := v.n.permissions.rules; rules == nil || rules.IsSuper(principal) {
		return false
	}
	v.n.image().EachACL(func(a *meta.ACL) bool {
		depend = a.Host != "*" && (a.Principal == principal || a.Principal == "User:*")
		return !depend
	})
	return depend
}
