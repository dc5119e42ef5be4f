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

// loadGrown loads the configuration that a single voter has as a cluster. secured is the directory of
// --secure, or "".
func loadGrown(f serverFlags, secured string) (*config.Config, error) {
	var defaults map[string]string
	if secured != "" {
		defaults = identity.Settings(secured, false)
	}
	f.grown = true
	cfg, err := loadConfig(f, defaults)
	if err == nil && f.dataDir != "" {
		cfg.SetDataDir(f.dataDir)
	}
	return cfg, err
}

// asCluster returns the configuration under which other nodes join the node of cfg.
func asCluster(f serverFlags, cfg *config.Config, secured string) *config.Config {
	if secured == "" || !config.MayGrow(cfg) {
		return cfg
	}
	grown, err := loadGrown(f, secured)
	if err != nil { // awaitSecondNode logs it.
		return cfg
	}
	return grown
}

// awaitSecondNode opens the controller listener of a single voter that runs alone. It returns nil for other
// nodes, and if the listener stays closed.
func awaitSecondNode(f serverFlags, alone *config.Config, cluster string, portSet bool, secured string, log *slog.Logger) *growth.Listener {
	if !config.MayGrow(alone) {
		return nil
	}
	cfg, err := loadGrown(f, secured)
	if err == nil && portSet {
		err = cfg.SetPort(f.port)
	}
	var l *growth.Listener
	if err == nil {
		l, err = growth.Listen(cfg, cluster, log)
	}
	if err != nil {
		log.Info("the controller listener stays closed, so no other node can join this one", "reason", err)
	}
	return l
}
