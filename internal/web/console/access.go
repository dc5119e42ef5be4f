package console

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/config"
)

// access says who may use the console. It is decided at the start.
type access struct {
	off      string // the reason why the console is off, or ""
	listener string // the listener for clients through which the console connects
	login    bool
	insecure bool // millrace.console=insecure
}

const (
	offBySetting = "The console is off, because millrace.console is off. Remove that setting to turn it on."
	offByAddress = `The console is off: other machines can reach this address, and the cluster has no login.

To turn it on, do one of these:
  - Start the server with --secure. The console then needs TLS and a password.
  - Set millrace.admin.listener=127.0.0.1:9644, so that only this machine can reach it.
  - For tests, set millrace.console=insecure. In a container that is the variable KAFKA_MILLRACE_CONSOLE=insecure.
    Everybody who can reach this address can then read and write all records.`
	offByMechanism = `The console is off: clients of this cluster log in with certificates or tokens, and the console needs a password.

To turn it on, add a listener with SCRAM-SHA-512, SCRAM-SHA-256 or PLAIN that does not require a client certificate.`
	needsTLS = `The console takes passwords from other machines only with TLS: use https:// at this address.

That needs TLS on the first listener for clients, whose certificate the console shows. Behind a proxy that ends TLS, set
millrace.console=insecure.`
)

func decideAccess(view broker.View, cfg *config.Config) access {
	mode, listeners := cfg.String("millrace.console"), cfg.Listeners()
	a := access{listener: listeners[0].Name, insecure: mode == "insecure"}
	withPassword := slices.IndexFunc(listeners, func(l config.Listener) bool { return view.TakesPasswords(l.Name) && !view.NeedsCertificate(l.Name) })
	switch {
	case mode == "off":
		a.off = offBySetting
	case withPassword >= 0:
		a.listener, a.login = listeners[withPassword].Name, true
	case slices.ContainsFunc(listeners, func(l config.Listener) bool { return l.SASL() || view.NeedsCertificate(l.Name) }):
		a.off = offByMechanism
	case !cfg.Admin().Loopback() && !a.insecure:
		a.off = offByAddress
	default:
		// In containers, the brokers reach each other only at the addresses of this listener.
		inner := strings.ToUpper(cfg.String("inter.broker.listener.name"))
		if slices.ContainsFunc(listeners, func(l config.Listener) bool { return l.Name == inner }) {
			a.listener = inner
		}
	}
	return a
}

// refusal returns the reason why a request gets nothing from the console, or "".
func (a access) refusal(r *http.Request) string {
	if a.off == "" && a.login && !a.insecure && r.TLS == nil && !peerOf(r).IsLoopback() {
		return needsTLS
	}
	return a.off
}

func peerOf(r *http.Request) netip.Addr {
	peer, _ := netip.ParseAddrPort(r.RemoteAddr) // an invalid address is not on loopback
	return peer.Addr().Unmap()
}
