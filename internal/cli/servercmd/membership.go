//go:build linux && !386 && !arm

package servercmd

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/security/identity"
)

// placeFile has the settings with which a secure node last ran in its cluster, one key=value a line.
const placeFile = engine.SecurePrefix + "place"

// placeSettings say which node of which cluster a server is. The settings of one group depend on each
// other, so an option for one of them replaces the whole group.
var placeSettings = [][]string{
	{"node.id", "broker.id"},
	{"process.roles"},
	{"controller.quorum.voters", "controller.quorum.bootstrap.servers"},
	{"controller.quorum.auto.join.enable"},
	{"listeners", "advertised.listeners"},
	{"broker.rack"},
}

// keepsPlace reports whether the command line is the only source of the server's settings.
func (f *serverFlags) keepsPlace() bool { return f.config == "" && !f.container }

// recallPlace adds the settings of the last start that the options do not replace.
func (f *serverFlags) recallPlace() {
	if !f.keepsPlace() {
		return
	}
	given := map[string]string{}
	for _, option := range f.options {
		name, value, _ := strings.Cut(option, "=")
		given[strings.TrimSpace(name)] = value
	}
	dir := f.dataDir
	if dir == "" {
		dir, _, _ = strings.Cut(given["log.dirs"], ",")
	}
	if dir = strings.TrimSpace(dir); dir == "" {
		dir = "millrace-data"
	}
	text, err := textfile.Read(filepath.Join(dir, placeFile))
	if err != nil || isNew([]string{dir}) {
		return
	}
	for line := range strings.Lines(text) {
		name, _, _ := strings.Cut(line, "=")
		for _, group := range placeSettings {
			if slices.Contains(group, name) && !slices.ContainsFunc(group, func(name string) bool { _, set := given[name]; return set }) {
				f.options = append(f.options, strings.TrimSpace(line))
			}
		}
	}
}

// rememberPlace stores the options of a secure node that has started. dir is "" without --secure.
func (f *serverFlags) rememberPlace(dir string, cfg *config.Config, log *slog.Logger) {
	if dir == "" || !f.keepsPlace() {
		return
	}
	var text []byte
	for _, option := range f.options {
		name, value, _ := strings.Cut(option, "=")
		if name = strings.TrimSpace(name); slices.Contains(slices.Concat(placeSettings...), name) {
			text = append(text, name+"="+strings.Join(strings.Fields(value), " ")+"\n"...)
		}
	}
	path := filepath.Join(dir, placeFile)
	old, err := os.ReadFile(path)
	switch {
	case cfg.Voters() == nil:
		err = os.Remove(path)
	case string(old) != string(text):
		err = certs.WriteSecret(path, text, 0o600)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("the next start needs the same options, because they cannot be stored", "err", err)
	}
}

// awaitSwitchOff waits for a signal after the node has been removed from its cluster. If the process
// ended, a supervisor would start it again, and it would join as a new broker.
func awaitSwitchOff(ctx context.Context, dir string, log *slog.Logger) {
	if _, err := os.Stat(filepath.Join(dir, identity.AuthorityFile)); dir != "" && err == nil {
		log.Warn("this node has the key with which new nodes join; copy it into the data directory of another node before you erase this one",
			"file", filepath.Join(dir, identity.AuthorityFile))
	}
	log.Info("this node has left the cluster and serves nothing; switch it off")
	<-ctx.Done()
}
