// Package certtest gives tests a certificate authority that writes PEM files.
package certtest

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"path/filepath"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/testing/testfile"
)

// Authority is the certificate authority of a test.
type Authority struct {
	*certs.Authority
	Dir   string         // directory of all its files
	File  string         // path of its own certificate
	Roots *x509.CertPool // pool with only the authority's own certificate
	t     testing.TB
}

// NewAuthority creates a certificate authority with a new key and the subject CN=authority.
func NewAuthority(t testing.TB) *Authority { return NewNamedAuthority(t, "authority") }

// NewNamedAuthority is like NewAuthority with another common name.
func NewNamedAuthority(t testing.TB, name string) *Authority {
	t.Helper()
	ca, err := certs.NewAuthority(name, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	file := testfile.Temp(t, "ca.pem", ca.Public())
	return &Authority{Authority: ca, Dir: filepath.Dir(file), File: file, Roots: Roots(t, file), t: t}
}

// Keystore writes a new key with a certificate into a file in Dir, and returns the path. The
// certificate has the subject CN=name,O=Test and is for 127.0.0.1 and the other hosts.
func (a *Authority) Keystore(file, name string, hosts ...string) string {
	a.t.Helper()
	return a.KeystoreFor(file, pkix.Name{CommonName: name, Organization: []string{"Test"}}, append(hosts, "127.0.0.1")...)
}

// KeystoreFor is like Keystore for exactly this subject and these hosts.
func (a *Authority) KeystoreFor(file string, subject pkix.Name, hosts ...string) string {
	a.t.Helper()
	text, err := a.Issue(subject, hosts, time.Now())
	if err != nil {
		a.t.Fatal(err)
	}
	return testfile.Write(a.t, filepath.Join(a.Dir, file), text)
}

// Client returns the configuration of a client that expects a certificate of this authority for
// 127.0.0.1. The client has the key in keystore, unless that path is empty.
func (a *Authority) Client(keystore string) *tls.Config {
	a.t.Helper()
	settings := map[string]string{"ssl.truststore.location": a.File, "ssl.keystore.location": keystore, "ssl.endpoint.identification.algorithm": "https"}
	out, err := certs.ReadOutgoing(func(key string) string { return settings[key] })
	if err != nil {
		a.t.Fatal(err)
	}
	return out.To("127.0.0.1")
}

// Roots returns the certificates in the PEM file whose path has these elements.
func Roots(t testing.TB, path ...string) *x509.CertPool {
	t.Helper()
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM([]byte(testfile.Read(t, path...))) {
		t.Fatalf("%s has no certificate", filepath.Join(path...))
	}
	return pool
}
