package login

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/testing/certtest"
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

// clientCertificate returns a new certificate of a client.
func clientCertificate(t *testing.T, a *certtest.Authority, name string) *x509.Certificate {
	t.Helper()
	stores := certs.Stores{KeyFile: a.Keystore("client.pem", name)}
	m, err := stores.Load()
	if err != nil {
		t.Fatal(err)
	}
	return m.Identities[0].Leaf
}

func TestRulesMapCertificatesToPrincipals(t *testing.T) {
	a := certtest.NewAuthority(t)
	ls, err := open(t, "listeners=SSL://127.0.0.1:0", "ssl.keystore.location="+a.Keystore("node.pem", "node"), "ssl.truststore.location="+a.File,
		"ssl.client.auth=requested", "ssl.principal.mapping.rules=RULE:^CN=app-(.*?),.*$/$1/U,RULE:^CN=web.*$/web/")
	if err != nil {
		t.Fatal(err)
	}
	s := ls.securityOf("SSL")
	for name, want := range map[string]string{"app-orders": "User:ORDERS", "web7": "User:web"} {
		if got := s.principalOf(clientCertificate(t, a, name)).String(); got != want {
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
	a := certtest.NewAuthority(t)
	openNode := func(settings ...string) (*Listeners, error) {
		return open(t, append([]string{"node.id=1", "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:1", "controller.quorum.voters=1@127.0.0.1:1,2@127.0.0.1:2",
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL",
			"ssl.keystore.location=" + a.Keystore("node.pem", "node"), "ssl.truststore.location=" + a.File,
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
		state := tls.ConnectionState{PeerCertificates: []*x509.Certificate{clientCertificate(t, a, name)}}
		if err := ls.TLS("CONTROLLER").VerifyConnection(state); (err == nil) != admitted {
			t.Errorf("%s: %v", name, err)
		}
	}
}
