package broker

import (
	"crypto/tls"
	"net/netip"
	"slices"

	"github.com/millrace/millrace/netio"
)

// reachedHost returns the host that this node tells a client if it advertises none. A name in the
// setting listeners comes first, as in Kafka. Otherwise it is the address that the client has reached.
// If the certificate is not valid for that address, it is the name that the client has asked for.
func (n *Node) reachedHost(conn *netio.Conn) string {
	for _, l := range n.config.Listeners() {
		if l.Name != conn.Listener() || l.Host == "" {
			continue
		}
		if _, err := netip.ParseAddr(l.Host); err != nil {
			return l.Host
		}
	}
	address := conn.LocalAddr().Addr().Unmap().String()
	name, own := conn.ServerName(), n.listeners.TLS(conn.Listener())
	if name == "" || len(name) > maxHostName || own == nil {
		return address
	}
	if slices.ContainsFunc(own.Certificates, func(c tls.Certificate) bool { return c.Leaf.VerifyHostname(address) == nil }) {
		return address
	}
	return name
}

// maxHostName is the length of the longest name in DNS, in bytes.
const maxHostName = 253
