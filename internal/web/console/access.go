package console

import (
	"errors"
	"net/http"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/web"
)

const (
	offBySetting = "The console is off, because millrace.console is off. Remove that setting to turn it on."
	offByAddress = `The console is off: other machines can reach this address, and the cluster has no login.

To turn it on, do one of these:
  - Start the server with --secure. The console then needs TLS and a password.
  - Set millrace.admin.listener=127.0.0.1:9644, so that only this machine can reach it.
  - For tests, set millrace.console=insecure. In a container that is the variable KAFKA_MILLRACE_CONSOLE=insecure.
    Everybody who can reach this address can then read and write all records.`
	offByMechanism = `The console is off: clients of this cluster log in with certificates, tokens or Kerberos, and the console needs a password.

To turn it on, add a listener with SCRAM-SHA-512, SCRAM-SHA-256 or PLAIN that does not require a client certificate.`
	offByRole = `The console is off: this node has only the controller role.

Open the console of a broker. It shows the whole cluster.`
	needsTLS = `The console takes passwords from other machines only with TLS: use https:// at this address.

That needs TLS on the first listener for clients, whose certificate the console shows. Behind a proxy that ends TLS, set
millrace.console=insecure.`
)

// access is the result of decideAccess.
type access struct {
	login *web.Login // nil while the console is off
	off   string     // the reason why the console is off, or ""
}

// login returns the login for the listeners in force. A change of them may switch the console off
// during a request, which then finds a login that admits nobody.
func (c *Console) login() *web.Login {
	if a := c.access(); a.login != nil {
		return a.login
	}
	return web.NoLogin(c.view)
}

// decideAccess returns the login of the console, or the reason why the console is off.
func decideAccess(view broker.View, cfg *config.Config) (login *web.Login, off string) {
	mode := cfg.String("millrace.console")
	if mode == "off" {
		return nil, offBySetting
	}
	login, err := web.NewLogin(view, cfg, cfg.Admin().Loopback(), mode == "insecure")
	if errors.Is(err, web.ErrNoPasswords) {
		return nil, offByMechanism
	} else if errors.Is(err, web.ErrNoListener) {
		return nil, offByRole
	} else if err != nil {
		return nil, offByAddress
	}
	return login, ""
}

// Guard protects the routes of a console that has these host names besides localhost.
func Guard(hosts []string, next http.Handler) http.Handler {
	return web.Guard{Service: "console", Hosts: hosts, HostsSetting: "millrace.console.hosts", Refuse: http.Error}.Protect(next)
}
