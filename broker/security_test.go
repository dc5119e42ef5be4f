package broker

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/meta"
)

// authority is a certificate authority of a test. It writes PEM files.
type authority struct {
	*certs.Authority
	t    testing.TB
	dir  string
	file string // its own certificate
}

func newAuthority(t testing.TB) *authority {
	t.Helper()
	one, err := certs.NewAuthority("authority", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	a := &authority{Authority: one, t: t, dir: t.TempDir()}
	a.file = a.write("ca.pem", one.Public())
	return a
}

func (a *authority) write(name string, text []byte) string {
	a.t.Helper()
	path := filepath.Join(a.dir, name)
	if err := os.WriteFile(path, text, 0o600); err != nil {
		a.t.Fatal(err)
	}
	return path
}

// issue writes a private key with a certificate for 127.0.0.1 and the other hosts.
func (a *authority) issue(file, name string, hosts ...string) string {
	a.t.Helper()
	text, err := a.Issue(pkix.Name{CommonName: name, Organization: []string{"Test"}}, append(hosts, "127.0.0.1"), time.Now())
	if err != nil {
		a.t.Fatal(err)
	}
	return a.write(file, text)
}

// client returns the configuration of a client, with a private key unless file is empty.
func (a *authority) client(file string) *tls.Config {
	a.t.Helper()
	out, err := certs.ReadOutgoing(func(key string) string {
		return map[string]string{"ssl.truststore.location": a.file, "ssl.keystore.location": file, "ssl.endpoint.identification.algorithm": "https"}[key]
	})
	if err != nil {
		a.t.Fatal(err)
	}
	return out.To("127.0.0.1")
}

// ping sends a request over TLS and returns the certificate of the server.
func ping(n *Node, config *tls.Config) (*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	var server *x509.Certificate
	c, err := kgo.NewClient(kgo.SeedBrokers(n.Addrs()["SSL"].String()), kgo.RequestRetries(0), kgo.Dialer(func(ctx context.Context, network, host string) (net.Conn, error) {
		conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, network, host)
		if err == nil {
			server = conn.(*tls.Conn).ConnectionState().PeerCertificates[0]
		}
		return conn, err
	}))
	if err != nil {
		return nil, err
	}
	defer c.Close()
	err = c.Ping(ctx)
	return server, err
}

func TestAClientCertificateNamesThePrincipal(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	n := startNode(t, "listeners=SSL://127.0.0.1:0,PLAINTEXT://127.0.0.1:0", "ssl.keystore.location="+a.issue("node.pem", "node"), "ssl.truststore.location="+a.file,
		"ssl.client.auth=requested", "ssl.principal.mapping.rules=RULE:^CN=app-(.*?),.*$/$1/U,RULE:^CN=web.*$/web/")
	for _, name := range []string{"app-orders", "web7"} {
		if _, err := ping(n, a.client(a.issue("client.pem", name))); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := ping(n, a.client("")); err != nil {
		t.Errorf("a client without a certificate: %v", err)
	}
	if _, err := ping(n, a.client(a.issue("client.pem", "other"))); err == nil {
		t.Error("a client is admitted for whom there is no rule")
	}
	if _, err := ping(n, newAuthority(t).client("")); err == nil || !strings.Contains(err.Error(), "unknown authority") {
		t.Errorf("a client that does not know the authority: %v", err)
	}
}

// New certificates are taken over while a connection stays open. Files that cannot be used leave the
// old ones in place.
func TestNewCertificatesNeedNoRestart(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	n := startNode(t, "listeners=SSL://127.0.0.1:0", "ssl.keystore.location="+a.issue("node.pem", "node", "localhost"), "ssl.truststore.location="+a.file)
	config := a.client("")
	open, err := tls.Dial("tcp", n.Addrs()["SSL"].String(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close()
	serial := func() string {
		t.Helper()
		c, err := ping(n, config)
		if err != nil {
			t.Fatal(err)
		}
		return c.SerialNumber.String()
	}
	first := serial()
	for _, step := range []struct {
		what   string
		change func()
		takes  bool
		failed bool
	}{
		{"the same names", func() { a.issue("node.pem", "node", "localhost") }, true, false},
		{"another subject", func() { a.issue("node.pem", "other", "localhost") }, false, true},
		{"fewer hosts", func() { a.issue("node.pem", "node") }, false, true},
		{"half of a file", func() { a.write("node.pem", []byte("-----BEGIN CERT")) }, false, true},
		{"no file", func() { _ = os.Remove(filepath.Join(a.dir, "node.pem")) }, false, true},
		{"good files again", func() { a.issue("node.pem", "node", "localhost", "more") }, true, false},
		{"another file, set at run time", func() {
			n.config.SetDynamic(map[string]string{"listener.name.ssl.ssl.keystore.location": a.issue("new.pem", "node", "localhost", "more")}, nil)
		}, true, false},
	} {
		step.change()
		n.listeners.RenewCertificates()
		if got := serial(); got != first {
			t.Errorf("%s: taken over at the first look", step.what)
		}
		n.listeners.RenewCertificates()
		got := serial()
		if got != first != step.takes {
			t.Errorf("%s: taken over: %v", step.what, !step.takes)
		}
		if c := n.View().Node().Certificates; len(c) != 1 || c[0].Failed != step.failed {
			t.Errorf("%s: %+v", step.what, c)
		}
		first = got
	}
	// an ApiVersions request, version 0
	if _, err := open.Write([]byte{0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 255, 255}); err != nil {
		t.Fatal(err)
	}
	_ = open.SetReadDeadline(time.Now().Add(patience))
	if _, err := open.Read(make([]byte, 4)); err != nil {
		t.Errorf("the connection from before: %v", err)
	}
}

// ssl.client.auth can be set at run time. After a restart it applies from the first connection on.
func TestClientsNeedACertificateFromNowOn(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	dir, settings := t.TempDir(), []string{"listeners=SSL://127.0.0.1:0,PLAINTEXT://127.0.0.1:0", "ssl.keystore.location=" + a.issue("node.pem", "node"), "ssl.truststore.location=" + a.file}
	n := startNodeIn(t, dir, settings...)
	if _, err := ping(n, a.client("")); err != nil {
		t.Fatal(err)
	}
	if err := n.decide(func(*meta.Image, int64) ([]meta.Record, error) {
		return []meta.Record{meta.ConfigRecord{Resource: meta.Resource{Type: meta.BrokerResource, Name: "1"}, Name: "listener.name.ssl.ssl.client.auth", Value: "required"}}, nil
	}); err != nil {
		t.Fatal(err)
	}
	n.listeners.RenewCertificates()
	n.listeners.RenewCertificates()
	for _, when := range []string{"after the change", "after a restart"} {
		if _, err := ping(n, a.client("")); err == nil {
			t.Error(when + " a client without a certificate is admitted")
		}
		if _, err := ping(n, a.client(a.issue("client.pem", "app"))); err != nil {
			t.Errorf("%s: %v", when, err)
		}
		stopNode(t, n)
		n = startNodeIn(t, dir, settings...)
	}
}
