//go:build linux && !386 && !arm

package servercmd

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/admin"
	"github.com/millrace/millrace/internal/security/identity"
)

func newSecrets(t *testing.T, created time.Time) string {
	t.Helper()
	folder := filepath.Join(t.TempDir(), "secrets")
	if _, err := identity.CreateSecrets(folder, admin.MetricsUser, created); err != nil {
		t.Fatal(err)
	}
	return folder
}

func fileText(t *testing.T, folder, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(folder, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func putFile(t *testing.T, folder, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(folder, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// issued prepares a start, and returns the certificate of the node after checking it for a name.
func issued(t *testing.T, f serverFlags, name string) *x509.Certificate {
	t.Helper()
	if _, _, err := loadSecureConfig(t.Context(), f, slog.Default()); err != nil {
		t.Fatal(err)
	}
	node := []byte(fileText(t, f.dataDir, identity.NodeFile))
	pair, err := tls.X509KeyPair(node, node)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(fileText(t, f.dataDir, identity.TrustedFile)))
	if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: name}); err != nil {
		t.Fatal(err)
	}
	return pair.Leaf
}

func TestEachStartWithSecretsIssuesACertificate(t *testing.T) {
	f := serverFlags{secrets: newSecrets(t, time.Now()), dataDir: t.TempDir(), certificateNames: []string{"kafka.example"}}
	issued(t, f, "kafka.example")
	f.options = []string{"advertised.listeners=SASL_SSL://192.0.2.7:9092"}
	putFile(t, f.secrets, identity.SharedAdminPassword, "\ufeffa:b\r\n")
	issued(t, f, "192.0.2.7")
	if users := fileText(t, f.dataDir, identity.UsersFile); users != "admin:a:b\n" {
		t.Errorf("the first users are %q", users)
	}
	if _, err := os.Stat(filepath.Join(f.dataDir, identity.AuthorityFile)); err == nil {
		t.Error("the key of the authority is in the data directory")
	}
	if created, err := identity.CreateSecrets(f.secrets, admin.MetricsUser, time.Now()); created != nil || err != nil {
		t.Errorf("a second run has created %v: %v", created, err)
	}
}

// An authority of the user may have an RSA key, end soon, and come with others.
func TestSecretsWithAnAuthorityOfTheUser(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	own := &x509.Certificate{SerialNumber: big.NewInt(1), IsCA: true, BasicConstraintsValid: true, NotAfter: time.Now().Add(time.Hour).Truncate(time.Second)}
	own.Subject.CommonName = "own"
	der, err := x509.CreateCertificate(rand.Reader, own, own, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	f := serverFlags{secrets: newSecrets(t, time.Now()), dataDir: t.TempDir()}
	putFile(t, f.secrets, identity.SharedCertificates, fileText(t, f.secrets, identity.SharedCertificates)+string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	putFile(t, f.secrets, identity.SharedKey, string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})))
	if node := issued(t, f, "localhost"); node.Issuer.CommonName != "own" || !node.NotAfter.Equal(own.NotAfter) {
		t.Errorf("issued by %s until %v", node.Issuer, node.NotAfter)
	}
}

func TestWrongSecretsAreRefused(t *testing.T) {
	other, expired := newSecrets(t, time.Now()), newSecrets(t, time.Now().AddDate(-31, 0, 0))
	for want, files := range map[string]map[string]string{
		"does not belong":                {identity.SharedKey: fileText(t, other, identity.SharedKey)},
		"ca.crt":                         {identity.SharedCertificates: ""},
		"expired on":                     {identity.SharedKey: fileText(t, expired, identity.SharedKey), identity.SharedCertificates: fileText(t, expired, identity.SharedCertificates)},
		"admin-password must have one":   {identity.SharedAdminPassword: "one\nroot:two"},
		"metrics-password must have one": {identity.SharedMetricsPassword: "\n"},
	} {
		f := serverFlags{secrets: newSecrets(t, time.Now()), dataDir: t.TempDir()}
		for name, text := range files {
			putFile(t, f.secrets, name, text)
		}
		if _, _, err := loadSecureConfig(t.Context(), f, slog.Default()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
