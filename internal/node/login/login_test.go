package login

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/meta"
)

// open returns the listeners of a node with these settings, in a cluster without users.
func open(t *testing.T, settings ...string) (*Listeners, error) {
	t.Helper()
	c, err := config.Load("", settings)
	if err != nil {
		t.Fatal(err)
	}
	ls, err := Open(Options{Config: c, Log: slog.New(slog.DiscardHandler), Image: meta.Empty})
	if err == nil {
		t.Cleanup(ls.Close)
	}
	return ls, err
}

// authority is a certificate authority of a test. It writes PEM files.
type authority struct {
	*certs.Authority
	t    *testing.T
	dir  string
	file string // its own certificate
}

func newAuthority(t *testing.T) *authority {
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

// issue writes a private key with a certificate for 127.0.0.1.
func (a *authority) issue(file, name string) string {
	a.t.Helper()
	text, err := a.Issue(pkix.Name{CommonName: name, Organization: []string{"Test"}}, []string{"127.0.0.1"}, time.Now())
	if err != nil {
		a.t.Fatal(err)
	}
	return a.write(file, text)
}

// certificate returns a new certificate of a client.
func (a *authority) certificate(name string) *x509.Certificate {
	a.t.Helper()
	stores := certs.Stores{KeyFile: a.issue("client.pem", name)}
	m, err := stores.Load()
	if err != nil {
		a.t.Fatal(err)
	}
	return m.Identities[0].Leaf
}

func TestRulesMapCertificatesToPrincipals(t *testing.T) {
	a := newAuthority(t)
	ls, err := open(t, "listeners=SSL://127.0.0.1:0", "ssl.keystore.location="+a.issue("node.pem", "node"), "ssl.truststore.location="+a.file,
		"ssl.client.auth=requested", "ssl.principal.mapping.rules=RULE:^CN=app-(.*?),.*$/$1/U,RULE:^CN=web.*$/web/")
	if err != nil {
		t.Fatal(err)
	}
	s := ls.securityOf("SSL")
	for name, want := range map[string]string{"app-orders": "User:ORDERS", "web7": "User:web"} {
		if got := s.principalOf(a.certificate(name)).String(); got != want {
			t.Errorf("%s is %s, want %s", name, got, want)
		}
	}
	if got := s.principalOf(nil); got != Anonymous {
		t.Errorf("a client without a certificate is %s", got)
	}
}

func TestReconfigureReplacesTheUsersOfPlain(t *testing.T) {
	const name, line = "listener.name.sasl_plaintext.plain.sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule required "
	ls, err := open(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0,PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", name+"="+line+`user_alice="secret";`)
	if err != nil {
		t.Fatal(err)
	}
	accepts := func(user string) bool { return ls.AcceptsPassword("SASL_PLAINTEXT", user, "secret") }
	if !accepts("alice") || accepts("bob") {
		t.Errorf("before the change: alice %v, bob %v", accepts("alice"), accepts("bob"))
	}
	if ls.AcceptsPassword("SASL_PLAINTEXT", "alice", "wrong") || ls.AcceptsPassword("PLAINTEXT", "alice", "secret") {
		t.Error("a wrong password is accepted, or one at a listener without SASL")
	}
	ls.o.Config.SetDynamic(map[string]string{name: line + `user_bob="secret";`}, nil)
	ls.Reconfigure()
	if accepts("alice") || !accepts("bob") {
		t.Errorf("after the change: alice %v, bob %v", accepts("alice"), accepts("bob"))
	}
}

// With an authorizer only super users may connect as nodes, because clients often have certificates
// of the same authority.
func TestOnlySuperUsersConnectAsNodes(t *testing.T) {
	a := newAuthority(t)
	openNode := func(settings ...string) (*Listeners, error) {
		return open(t, append([]string{"node.id=1", "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:1", "controller.quorum.voters=1@127.0.0.1:1,2@127.0.0.1:2",
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL", "ssl.keystore.location=" + a.issue("node.pem", "node"), "ssl.truststore.location=" + a.file,
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"}, settings...)...)
	}
	const auth, super = "listener.name.controller.ssl.client.auth=required", "super.users=User:CN=node,O=Test; User:admin"
	for _, test := range []struct{ settings, want string }{{super, "ssl.client.auth=required"}, {auth, "its certificate names User:CN=node,O=Test; add it to super.users"}} {
		if _, err := openNode(test.settings); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want %s", test.settings, err, test.want)
		}
	}
	ls, err := openNode(auth, super)
	if err != nil {
		t.Fatal(err)
	}
	for name, admitted := range map[string]bool{"node": true, "client": false} {
		if err := ls.TLS("CONTROLLER").VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{a.certificate(name)}}); (err == nil) != admitted {
			t.Errorf("%s: %v", name, err)
		}
	}
}
