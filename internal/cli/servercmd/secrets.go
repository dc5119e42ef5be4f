//go:build linux && !386 && !arm

package servercmd

import (
	"bytes"
	"crypto/rand"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/admin"
	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/tools/backup"
)

// Files in the directory of --secrets, which all nodes of a cluster share and never write. The Helm
// chart has a Secret with the same keys.
const (
	sharedCertificates    = "ca.crt"           // certificates that the nodes trust
	sharedKey             = "ca.key"           // private key for one of these certificates
	sharedAdminPassword   = "admin-password"   // of the first user
	sharedMetricsUser     = "metrics-user"     // for Prometheus; the server does not read it
	sharedMetricsPassword = "metrics-password" // may be missing
)

// sharedSecrets is the content of the directory of --secrets.
type sharedSecrets struct {
	authority     *certs.Authority
	trusted       []byte // PEM text
	adminPassword string
}

func readSharedSecrets(dir string, now time.Time) (*sharedSecrets, error) {
	trusted, err := textfile.Read(filepath.Join(dir, sharedCertificates))
	if err != nil {
		return nil, err
	}
	key, err := textfile.Read(filepath.Join(dir, sharedKey))
	if err != nil {
		return nil, err
	}
	s := new(sharedSecrets)
	if s.authority, s.trusted, err = certs.FindAuthority([]byte(key), []byte(trusted)); err != nil {
		return nil, fmt.Errorf("%s and %s in %s: %w", sharedKey, sharedCertificates, dir, err)
	}
	if end := s.authority.Certificate.NotAfter; now.After(end) {
		return nil, fmt.Errorf("the certificate authority in %s expired on %s", filepath.Join(dir, sharedCertificates), end.Format(time.DateOnly))
	}
	if s.adminPassword, err = readPassword(filepath.Join(dir, sharedAdminPassword)); err != nil {
		return nil, err
	}
	if _, err := readPassword(filepath.Join(dir, sharedMetricsPassword)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return s, nil
}

// readPassword returns the only line of a file.
func readPassword(path string) (string, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return "", err
	}
	if text = strings.TrimRight(text, "\n"); text == "" || strings.Contains(text, "\n") {
		return "", fmt.Errorf("%s must have one line with a password", path)
	}
	return text, nil
}

// metricsPassword returns admin.Options.MetricsPassword for the directory of --secrets, which may
// be "".
func metricsPassword(dir string) func() (string, error) {
	if dir == "" {
		return nil
	}
	return func() (string, error) { return readPassword(filepath.Join(dir, sharedMetricsPassword)) }
}

// issueFromSecrets writes the files of a secure server into dir, the first of the data directories.
// Each start issues a new certificate, because a container has new addresses at each start. The key
// of the CA stays in the directory of the secrets.
func issueFromSecrets(f serverFlags, dir string, dirs []string, cfg *config.Config, log *slog.Logger) error {
	now := time.Now()
	s, err := readSharedSecrets(f.secrets, now)
	if err != nil {
		return cli.NewFailure(cli.ExitUsage, "secrets", "--secrets: "+err.Error(),
			"millrace cluster secrets DIR creates such a directory; all nodes need the same one")
	}
	node, err := s.authority.Issue(pkix.Name{CommonName: nodeName}, append(ownHosts(cfg), f.certificateNames...), now)
	if err != nil {
		return fmt.Errorf("the certificate of this node: %w", err)
	}
	for _, one := range dirs {
		if err := createPrivate(one); err != nil && one == dir { // the broker reports other directories as offline
			return startFailure(cfg, err)
		}
	}
	users := []byte(firstUser + ":" + s.adminPassword + "\n")
	trustedBefore, _ := os.ReadFile(filepath.Join(dir, trustedFile)) // missing at the first start
	usersBefore, _ := os.ReadFile(filepath.Join(dir, usersFile))
	if trustedBefore != nil && !bytes.Contains(trustedBefore, s.authority.Public()) {
		log.Warn("the certificate authority has changed since the last start; nodes and clients that do not trust the new one will refuse this node",
			"secrets", f.secrets)
	}
	if usersBefore != nil && !bytes.Equal(usersBefore, users) && string(usersBefore) != backup.RestoredUsers {
		log.Warn("the password in the secrets has changed since the last start, but the cluster keeps the one that it has",
			"user", firstUser, "remedy", "millrace user add "+firstUser+" --replace")
	}
	if !bytes.Equal(trustedBefore, s.trusted) || !bytes.Equal(usersBefore, users) {
		_ = os.Remove(filepath.Join(dir, environmentFile)) // clientFiles then writes its files again
	}
	err = errors.Join(
		writeChanged(filepath.Join(dir, trustedFile), trustedBefore, s.trusted, 0o644),
		writeChanged(filepath.Join(dir, usersFile), usersBefore, users, 0o600))
	if err != nil {
		return startFailure(cfg, err)
	}
	if err := certs.WriteSecret(filepath.Join(dir, nodeFile), node, 0o600); err != nil {
		if _, missing := os.Stat(filepath.Join(dir, nodeFile)); missing != nil {
			return startFailure(cfg, err)
		}
		// A node must start on a full disk, so that its topics can be deleted.
		log.Warn("the node keeps the certificate of its last start, because it cannot write a new one", "err", err)
	}
	return nil
}

// writeChanged writes a file, unless it has that content.
func writeChanged(path string, before, text []byte, mode os.FileMode) error {
	if bytes.Equal(before, text) {
		return nil
	}
	return certs.WriteSecret(path, text, mode)
}

// NewSecrets returns the command cluster secrets.
func NewSecrets() *cobra.Command {
	c := &cobra.Command{
		Use:   "secrets DIR",
		Short: "Create the certificate authority and the passwords that the nodes of a secure cluster share",
		Long: `Create the directory for millrace server --secrets DIR. Nodes with this directory form a secure cluster without join tokens, which
suits containers. Files that exist stay as they are, so the command can run before each start.

  ca.crt            the certificate of the CA, which clients need
  ca.key            its private key, with which each node issues its own certificate
  admin-password    the password of the first user, admin
  metrics-user      the user for Prometheus, metrics
  metrics-password  its password, which is valid only for /metrics`,
		Example: `  millrace cluster secrets ./secrets
  millrace cluster secrets ./secrets && kubectl create secret generic millrace-secrets --from-file=./secrets`,
		Args: cli.Needs("DIR"),
	}
	output := cli.AddOutput(c, "text", "json")
	c.RunE = func(_ *cobra.Command, args []string) error {
		created, err := createSharedSecrets(args[0], time.Now())
		switch {
		case err != nil:
			return err
		case *output == "json":
			return cli.PrintJSON(os.Stdout, secretsDocument{"millrace.cluster.secrets/v1", args[0], append([]string{}, created...)})
		case created == nil:
			return cli.PrintLine(args[0] + " has all files already")
		}
		return cli.PrintLine("created " + strings.Join(created, ", ") + " in " + args[0])
	}
	return c
}

type secretsDocument struct {
	Schema    string   `json:"schema"`
	Directory string   `json:"directory"`
	Created   []string `json:"created"` // names of the new files
}

// createSharedSecrets creates the missing files of a directory for --secrets, and returns their
// names.
func createSharedSecrets(dir string, now time.Time) (created []string, err error) {
	if err := createPrivate(filepath.Clean(dir)); err != nil {
		return nil, err
	}
	missing := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return errors.Is(err, fs.ErrNotExist)
	}
	type file struct {
		name string
		text []byte
		mode os.FileMode
	}
	var files []file
	if missing(sharedKey) && missing(sharedCertificates) { // with one of the two, the check below names the other
		authority, err := certs.NewAuthority("Millrace authority", now)
		if err != nil {
			return nil, err
		}
		key, err := authority.Key()
		if err != nil {
			return nil, err
		}
		files = []file{{sharedKey, key, 0o600}, {sharedCertificates, authority.Public(), 0o644}}
	}
	// The files have no line end, because Kubernetes would pass it on as a part of the value.
	for _, f := range append(files,
		file{sharedAdminPassword, []byte(rand.Text()), 0o600},
		file{sharedMetricsUser, []byte(admin.MetricsUser), 0o644},
		file{sharedMetricsPassword, []byte(rand.Text()), 0o600}) {
		if !missing(f.name) {
			continue
		}
		if err := certs.WriteSecret(filepath.Join(dir, f.name), f.text, f.mode); err != nil {
			return nil, err
		}
		created = append(created, f.name)
	}
	_, err = readSharedSecrets(dir, now)
	return created, err
}
