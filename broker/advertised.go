package broker

import (
	"cmp"
	"crypto/tls"
	"net/netip"
	"slices"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/login"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
)

// advertiser chooses the addresses of brokers that this node tells its clients.
type advertiser struct {
	config    *config.Config
	listeners *login.Listeners
}

// addressOf returns the address of a broker for the client of a connection. It is the broker's
// address on the same listener. Only a node that runs alone registers without a host.
func (a advertiser) addressOf(b *meta.Broker, conn *netio.Conn) (host string, port int32, ok bool) {
	e := b.Endpoint(conn.Listener())
	if e == nil {
		return "", 0, false
	}
	if e.Host != "" {
		return e.Host, int32(e.Port), true
	}
	return a.reachedHost(conn), int32(cmp.Or(e.Port, int(conn.LocalAddr().Port()))), true
}

// reachedHost returns the host that this node tells a client if it advertises none. A name in the
// setting listeners comes first, as in Kafka. Otherwise it is the address that the client has reached.
// If the certificate is not valid for that address, it is the name that the client has asked for.
func (a advertiser) reachedHost(conn *netio.Conn) string {
	for _, l := range a.config.Listeners() {
		if l.Name != conn.Listener() || l.Host == "" {
			continue
		}
		if _, err := netip.ParseAddr(l.Host); err != nil {
			return l.Host
		}
	}
	address := conn.LocalAddr().Addr().Unmap().String()
	name, own := conn.ServerName(), a.listeners.TLS(conn.Listener())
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
