//go:build linux && !386 && !arm

package servercmd

import (
	"errors"
	"fmt"
	"maps"
	"syscall"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/config"
)

// withSchemas adds the default of --schemas to those of --secure, which are nil without that flag.
// The registry listens where the broker does by default.
func withSchemas(secure map[string]string, container bool) map[string]string {
	all := map[string]string{config.SchemasListener: config.LoopbackSchemas}
	if container || secure != nil {
		all[config.SchemasListener] = config.PublicSchemas
	}
	maps.Copy(all, secure)
	return all
}

// schemasFailure is startFailure for the listener of the schema registry.
func schemasFailure(cfg *config.Config, err error) error {
	const hint = "choose another address with -o millrace.schemas.listener=HOST:PORT"
	at := cfg.Schemas().Listener
	if errors.Is(err, syscall.EADDRINUSE) {
		return cli.NewFailure(cli.ExitFailed, "port_in_use", fmt.Sprintf("port %d of the schema registry is in use by %s", at.Port, holder(at)), hint)
	}
	return cli.NewFailure(cli.ExitFailed, "start", err.Error(), hint)
}

// schemasURL returns the URL of the registry for programs on this machine.
func schemasURL(node *broker.Node, address string) string {
	if node.View().TLS() != nil {
		return "https://" + reachable(address)
	}
	return "http://" + reachable(address)
}
