package main

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/testing/wait"
)

// authority signs certificates for a test.
type authority struct {
	t    *testing.T
	dir  string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority(t *testing.T, name string) *authority {
	a := &authority{t: t, dir: t.TempDir()}
	a.issue(name, &x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign})
	return a
}

// issue writes a certificate with its key into one PEM file, and returns the path. The first one is
// that of the authority itself.
func (a *authority) issue(name string, c *x509.Certificate) string {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	c.SerialNumber = big.NewInt(time.Now().UnixNano())
	if c.NotAfter.IsZero() {
		c.NotAfter = time.Now().Add(time.Hour)
	}
	c.NotBefore = c.NotAfter.Add(-48 * time.Hour)
	parent, signer := a.cert, a.key
	if parent == nil {
		parent, signer = c, key
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, &key.PublicKey, signer)
	if err != nil {
		a.t.Fatal(err)
	}
	if a.cert == nil {
		if a.cert, err = x509.ParseCertificate(der); err != nil {
			a.t.Fatal(err)
		}
		a.key = key
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		a.t.Fatal(err)
	}
	path := filepath.Join(a.dir, name+".pem")
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...)
	if err := os.WriteFile(path, text, 0o600); err != nil {
		a.t.Fatal(err)
	}
	return path
}

// Each failed handshake has a sentence with its cause, and a remedy.
func TestFailedHandshakesAreExplained(t *testing.T) {
	t.Parallel()
	own, other := newAuthority(t, "own"), newAuthority(t, "other")
	here := func() *x509.Certificate {
		return &x509.Certificate{Subject: pkix.Name{CommonName: "broker"}, DNSNames: []string{"localhost"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	}
	expired := here()
	expired.NotAfter = time.Now().Add(-time.Hour)
	listeners := []struct{ name, protocol, store string }{
		{"login", "SASL_SSL", own.issue("broker", here())},
		{"expired", "SSL", own.issue("expired", expired)},
		{"elsewhere", "SSL", own.issue("elsewhere", &x509.Certificate{DNSNames: []string{"kafka.example.com"}})},
		{"mutual", "SSL", own.issue("mutual", here())},
	}
	ca := filepath.Join(own.dir, "own.pem")
	users := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(users, []byte("alice:secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	settings := []string{"sasl.enabled.mechanisms=SCRAM-SHA-512", "millrace.first.users.file=" + users, "listener.name.mutual.ssl.client.auth=required", "ssl.truststore.location=" + ca}
	var addresses, protocols []string
	for _, l := range listeners {
		addresses = append(addresses, strings.ToUpper(l.name)+"://127.0.0.1:0")
		protocols = append(protocols, strings.ToUpper(l.name)+":"+l.protocol)
		settings = append(settings, "listener.name."+l.name+".ssl.keystore.location="+l.store)
	}
	settings = append(settings, "listeners="+strings.Join(addresses, ","), "listener.security.protocol.map="+strings.Join(protocols, ","))
	server := startServer(t, t.TempDir(), settings...)
	at := map[string]string{}
	address := regexp.MustCompile(`([A-Z]+)://(127\.0\.0\.1:[1-9]\d*)`)
	wait.For(t, "the addresses in the banner, which follows the ports file", func() bool {
		for _, m := range address.FindAllStringSubmatch(server.Log(), -1) {
			at[m[1]] = m[2]
		}
		return len(at) >= len(listeners)
	})

	login := []string{"--tls-ca", ca, "--sasl-user", "alice"}
	certificate := own.issue("client", &x509.Certificate{Subject: pkix.Name{CommonName: "client"}})
	for _, c := range []struct {
		listener string
		flags    []string
		want     string // "": the command succeeds
		hint     string
	}{
		{"LOGIN", login, "", ""},
		{"MUTUAL", []string{"--tls-ca", ca, "--tls-cert", certificate, "--tls-key", certificate}, "", ""},
		{"EXPIRED", []string{"--tls-ca", ca}, "expired on", "new certificate"},
		{"ELSEWHERE", []string{"--tls-ca", ca}, "the certificate is for kafka.example.com, not for 127.0.0.1", "these names"},
		{"LOGIN", []string{"--tls-ca", filepath.Join(other.dir, "other.pem"), "--sasl-user", "alice"}, `issued by "CN=own", which this command does not trust`, "--tls-ca"},
		{"MUTUAL", []string{"--tls-ca", ca}, "refused the certificate", "--tls-cert"},
		{"LOGIN", nil, "SASL_SSL with SCRAM-SHA-512, and this command connects without TLS", "--tls-ca"},
		{"LOGIN", []string{"--tls-ca", ca}, "does not log in", "--sasl-user"},
		{"LOGIN", append([]string{"--sasl-mechanism", "PLAIN"}, login...), "logs in with PLAIN", "--sasl-mechanism SCRAM-SHA-512"},
		{"LOGIN", []string{"--tls-ca", ca, "--sasl-user", "bob"}, `refused the login of user "bob"`, "password"},
		{"EXPIRED", login, "expired on", "new certificate"},
	} {
		command := exec.Command(binary, append([]string{"topic", "list", "-b", at[c.listener]}, c.flags...)...)
		command.Env = append(os.Environ(), connect.PasswordVariable+"=secret")
		var text bytes.Buffer
		command.Stderr = &text
		err := command.Run()
		message, hint, _ := strings.Cut(text.String(), "hint: ")
		if (err == nil) != (c.want == "") || !strings.Contains(message, c.want) || !strings.Contains(hint, c.hint) {
			t.Errorf("%s %v: %v\n%s\nwant %q with the hint %q", c.listener, c.flags, err, text.String(), c.want, c.hint)
		}
	}

	// The load generator has a client of its own.
	bench := exec.Command(binary, append([]string{"bench", "run", "-b", at["LOGIN"], "--rate", "100", "--duration", "1s", "--warmup", "0s", "--idle-connections", "3", "--churn", "5", "--live", "off"}, login...)...)
	bench.Env = append(os.Environ(), connect.PasswordVariable+"=secret")
	out, err := bench.Output() // the exit code depends on the load of this machine
	if !strings.Contains(string(out), "100 attempted = 100 acked + 0 failed; 100 consumed") {
		t.Errorf("bench run: %v\n%s", err, out)
	}
}
