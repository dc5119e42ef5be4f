//go:build linux && !386 && !arm

package servercmd

import (
	"errors"
	"log/slog"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/growth"
	"github.com/millrace/millrace/internal/security/identity"
)

// errGrown ends a call of serveOnce, after which the node starts as a cluster.
var errGrown = errors.New("this node no longer runs alone")

// awaitSecondNode opens the controller listener of a single voter that runs alone. It returns nil for other
// nodes, and if the listener stays closed. secured is the directory of --secure, or "".
func awaitSecondNode(f serverFlags, alone *config.Config, portSet bool, secured string, log *slog.Logger) *growth.Listener {
	if !config.MayGrow(alone) {
		return nil
	}
	var defaults map[string]string
	if secured != "" {
		defaults = identity.Settings(secured, false)
	}
	f.grown = true
	cfg, err := loadConfig(f, defaults)
	if err == nil && portSet {
		err = cfg.SetPort(f.port)
	}
	var l *growth.Listener
	if err == nil {
		l, err = growth.Listen(cfg, log)
	}
	if err != nil {
		log.Info("the controller listener stays closed, so no other node can join this one", "reason", err)
	}
	return l
}
