//go:build linux && !386 && !arm

package servercmd

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/security/identity"
)

// Permissions in the cluster are worth little if other users of the machine can read the files.
func TestSecureServerCreatesPrivateDataDirectories(t *testing.T) {
	parent := filepath.Join(t.TempDir(), "parent")
	dirs := []string{filepath.Join(parent, "a"), filepath.Join(parent, "b")}
	for _, f := range []serverFlags{
		{secure: true, dataDir: filepath.Join(parent, "c")},
		{secure: true, options: []string{"log.dirs=" + dirs[0] + "," + dirs[1]}},
	} {
		if _, _, err := loadSecureConfig(t.Context(), f, slog.Default()); err != nil {
			t.Fatal(err)
		}
	}
	for _, dir := range append(dirs, filepath.Join(parent, "c")) {
		if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
			t.Errorf("%s: %v, %v", dir, info, err)
		}
	}
}

// A crash may come between the files of a node that joins. The next start must not create another
// cluster.
func TestAnInterruptedJoinCreatesNoAuthority(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, identity.TrustedFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_, _, err := loadSecureConfig(t.Context(), serverFlags{secure: true, dataDir: dir}, slog.Default())
	if _, created := os.Stat(filepath.Join(dir, identity.AuthorityFile)); err == nil || !strings.Contains(cli.Explain(err).Hint, "join-token") || created == nil {
		t.Errorf("%v, the authority: %v", err, created)
	}
}
