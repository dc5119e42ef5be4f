//go:build linux && !386 && !arm

package servercmd

import (
	"errors"
	"fmt"
	"log/slog"
	"syscall"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/admin"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/launch"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/identity"
	"github.com/millrace/millrace/internal/web/console"
)

// adminListener is the admin listener of the server, which may be off.
type adminListener struct {
	server *admin.Server // nil if it is off
	// note: reason for the user, if it is off although the configuration does not say so
	note string
	// taken: the address in use by another process, until findPortUser has found that process
	taken   config.Listener
	console *console.Console // nil until the broker serves
}

// listenAdmin opens the admin listener. A configured address must be free. If the default port is
// in use, by another process or by a client listener, the broker runs without an admin listener.
// secured reports that the server runs with --secure. secrets is the directory of --secrets, or "".
func listenAdmin(cfg *config.Config, secured bool, secrets string, log *slog.Logger) (*adminListener, error) {
	at := cfg.Admin()
	if at.Off {
		return &adminListener{}, nil
	}
	for _, l := range cfg.Listeners() {
		if l.Port != at.Port || at.Port == 0 {
			continue
		}
		if at.Asked && l.Host == at.Host {
			return nil, cli.NewFailure(cli.ExitUsage, "config", fmt.Sprintf("the admin listener and %s have the same address", l),
				"set millrace.admin.listener to another address, or to off")
		}
		if !at.Asked {
			note := fmt.Sprintf("metrics are off: listener %[2]s has port %[1]d of the admin listener; set millrace.admin.listener to another address",
				at.Port, l.Name)
			log.Warn("metrics and health checks are off, because a client listener has the port of the admin listener",
				"address", at.Address(), "listener", l.String())
			return &adminListener{note: note}, nil
		}
	}
	options := adminOptions(cfg, secured, log)
	options.MetricsPassword = identity.MetricsPassword(secrets)
	s, err := admin.Listen(options)
	switch {
	case err == nil:
		return &adminListener{server: s}, nil
	case !errors.Is(err, syscall.EADDRINUSE):
		return nil, cli.NewFailure(cli.ExitFailed, "start", err.Error(), "set millrace.admin.listener to another address, or to off")
	}
	if at.Asked {
		return nil, cli.NewFailure(cli.ExitFailed, "port_in_use", taken(at.Port, holder(at.Listener)),
			"set millrace.admin.listener to another address, or to off")
	}
	return &adminListener{taken: at.Listener}, nil
}

// adminOptions returns the options of the admin listener. A secure server shows its metrics to
// other machines without a login only if the user has chosen such an address.
func adminOptions(cfg *config.Config, secured bool, log *slog.Logger) admin.Options {
	at := cfg.Admin()
	return admin.Options{
		Host:     at.Host,
		Port:     at.Port,
		Pprof:    at.Pprof,
		Loopback: at.Loopback(),
		Login:    secured && !at.Asked && !at.Loopback(),
		TLS:      !at.Loopback(),
		Series:   cfg.Int("millrace.metrics.cardinality.limit"),
		Log:      log,
	}
}

// findPortUser finds the process that uses the port of the admin listener. It reads the open files
// of all processes, which can take tens of milliseconds, so it is called after the broker is ready.
func (a *adminListener) findPortUser(log *slog.Logger) {
	if a.taken.Port == 0 {
		return
	}
	by := holder(a.taken)
	a.note = "metrics are off: " + taken(a.taken.Port, by) + "; set millrace.admin.listener to another address"
	log.Warn("metrics and health checks are off, because another process uses the port of the admin listener", "address", a.taken.Address(), "by", by)
	a.taken = config.Listener{}
}

func holder(l config.Listener) string {
	if pid, command, ok := launch.PortHolder(l); ok {
		return fmt.Sprintf("process %d (%s)", pid, command)
	}
	return "a process of another user or container"
}

func taken(port int, by string) string {
	return fmt.Sprintf("port %d of the admin listener is in use by %s", port, by)
}

func (a *adminListener) address() string {
	if a.server == nil {
		return ""
	}
	return a.server.Addr().String()
}

func (a *adminListener) show(node *broker.Node, cfg *config.Config) {
	if a.server != nil {
		a.server.Show(node.View())
		a.console = console.New(node.View(), cfg, cli.Version, cli.Hint)
		a.server.ShowConsole(a.console)
	}
}

// consoleAddress returns the address of the console for a browser on this machine, or "" if it is
// off.
func (a *adminListener) consoleAddress() string {
	if a.console == nil || a.console.Off() != "" {
		return ""
	}
	return "http://" + reachable(a.address()) + "/"
}

func (a *adminListener) stopping() {
	if a.server != nil {
		a.server.Stopping()
	}
}

func (a *adminListener) close() {
	if a.server != nil {
		_ = a.server.Close() // there is nothing to save
	}
	if a.console != nil {
		a.console.Close()
	}
}
