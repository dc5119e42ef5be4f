//go:build compat

package compat

import (
	"bufio"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509/pkix"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/testfile"
)

// issuers are what makes the tokens and certificates of the conversations about logins.
type issuers struct {
	authority, foreign *certtest.Authority
	key                *ecdsa.PrivateKey // signs tokens; the brokers know its public part
	other              *ecdsa.PrivateKey
}

// newIssuers creates the issuers. It returns the settings of a broker that trusts them, on the
// listeners LOGIN and CERTIFICATE.
func newIssuers(t *testing.T) (*issuers, []string) {
	t.Helper()
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	s := &issuers{authority: certtest.NewAuthority(t), foreign: certtest.NewAuthority(t)}
	var err error
	for _, k := range []**ecdsa.PrivateKey{&s.key, &s.other} {
		*k, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		check(err)
	}
	keys, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: &s.key.PublicKey, KeyID: "1", Algorithm: "ES256", Use: "sig"}}})
	check(err)
	url := "file://" + testfile.Temp(t, "keys.json", keys)
	t.Setenv("JAVA_TOOL_OPTIONS", "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls="+url)
	const security = "org.apache.kafka.common.security."
	return s, []string{
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + s.authority.KeystoreFor("broker.pem", pkix.Name{CommonName: "broker"}, "127.0.0.1"),
		"ssl.truststore.type=PEM", "ssl.truststore.location=" + s.authority.File,
		"listener.name.certificate.ssl.client.auth=required",
		"listener.name.login.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
		"listener.name.login.plain.sasl.jaas.config=" + security + `plain.PlainLoginModule required user_alice="secret" user_bob="secret";`,
		"listener.name.login.scram-sha-256.sasl.jaas.config=" + security + "scram.ScramLoginModule required;",
		"listener.name.login.scram-sha-512.sasl.jaas.config=" + security + "scram.ScramLoginModule required;",
		"listener.name.login.oauthbearer.sasl.jaas.config=" + security + "oauthbearer.OAuthBearerLoginModule required;",
		"listener.name.login.oauthbearer.sasl.server.callback.handler.class=" + security + "oauthbearer.OAuthBearerValidatorCallbackHandler",
		"sasl.oauthbearer.jwks.endpoint.url=" + url, "sasl.oauthbearer.expected.issuer=https://id", "sasl.oauthbearer.expected.audience=kafka,other",
		"connection.failed.authentication.delay.ms=0",
	}
}

// openListeners adds listeners to a file of kafkaProperties. It returns their addresses by name.
func openListeners(t *testing.T, config string, names ...string) map[string]string {
	t.Helper()
	text := testfile.Read(t, config)
	found := map[string]string{}
	first := "listeners=PLAINTEXT://" + addressIn(text) // also the end of advertised.listeners
	all := first
	for _, name := range names {
		at := brokertest.FreeAddresses(t, "127.0.0.1")
		found[name] = at[0]
		all += "," + name + "://" + at[0]
	}
	testfile.Write(t, config, strings.ReplaceAll(text, first, all))
	return found
}

// token returns a signed token. change replaces claims, and removes those that are nil.
func (s *issuers) token(change map[string]any, key any, algorithm jose.SignatureAlgorithm, id string) sasl.Secret {
	now := time.Now().Unix()
	claims := map[string]any{"sub": "alice", "iss": "https://id", "aud": "kafka", "iat": now, "exp": now + 600}
	for name, value := range change {
		claims[name] = value
		if value == nil {
			delete(claims, name)
		}
	}
	payload, err := json.Marshal(claims)
	if err != nil {
		panic(err)
	}
	options := &jose.SignerOptions{}
	if id != "" {
		options.WithHeader("kid", id)
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: key}, options)
	if err != nil {
		panic(err)
	}
	signed, err := signer.Sign(payload)
	if err != nil {
		panic(err)
	}
	text, err := signed.CompactSerialize()
	if err != nil {
		panic(err)
	}
	return sasl.Secret(text)
}

// script is a client that sends fixed messages, whatever the broker answers.
type script struct {
	mechanism string
	messages  []string
}

func (s *script) Mechanism() string { return s.mechanism }
func (s *script) Done() bool        { return len(s.messages) == 0 }
func (s *script) Step([]byte) ([]byte, error) {
	next := s.messages[0]
	s.messages = s.messages[1:]
	return []byte(next), nil
}

// note records what has happened instead of a response.
func (c *talk) note(label, what, value string) {
	if n := len(c.exchanges); n == 0 || c.exchanges[n-1].label != label {
		c.exchanges = append(c.exchanges, &exchange{label: label})
	}
	e := c.exchanges[len(c.exchanges)-1]
	e.lines = append(e.lines, line{what, value})
}

// attempt logs in over TLS and records the answers.
func (c *talk) attempt(label string, s *issuers, client sasl.Client) {
	conn, err := tls.Dial("tcp", c.side.listeners["LOGIN"], &tls.Config{RootCAs: s.authority.Roots})
	if err != nil {
		panic(stop("cannot connect: " + err.Error()))
	}
	cl := &speaker{talk: c, id: "login", conn: conn, in: bufio.NewReader(conn)}
	defer cl.close()
	label = client.Mechanism() + " " + label
	h := kmsg.NewPtrSASLHandshakeRequest()
	h.Mechanism = client.Mechanism()
	shaken := cl.quiet(1, h).(*kmsg.SASLHandshakeResponse)
	if cl.conn == nil {
		c.note(label, "handshake", "the connection was closed")
		return
	}
	slices.Sort(shaken.SupportedMechanisms) // Kafka's order is that of a hash table
	c.note(label, "handshake", itoa(int(shaken.ErrorCode))+" "+strings.Join(shaken.SupportedMechanisms, ","))
	var said []byte
	for i := 1; shaken.ErrorCode == 0 && !client.Done(); i++ {
		a := kmsg.NewPtrSASLAuthenticateRequest()
		if a.SASLAuthBytes, err = client.Step(said); err != nil {
			c.note(label, "the client ends", err.Error())
			return
		}
		if len(a.SASLAuthBytes) == 0 && i > 1 {
			break // the client has checked the last answer
		}
		r := cl.quiet(2, a).(*kmsg.SASLAuthenticateResponse)
		step := "message " + itoa(i)
		if cl.conn == nil {
			c.note(label, step, "the connection was closed")
			return
		}
		message := "null"
		if r.ErrorMessage != nil {
			message = *r.ErrorMessage
		}
		if said = r.SASLAuthBytes; strings.HasPrefix(string(said), "{") {
			c.note(label, step+" is answered", string(said))
		}
		c.note(label, step, itoa(int(r.ErrorCode))+" "+message)
		if r.SessionLifetimeMillis > 0 {
			c.note(label, "lifetime", "limited")
		}
		if r.ErrorCode != 0 {
			return
		}
	}
	if shaken.ErrorCode == 0 {
		cl.quiet(1, kmsg.NewPtrMetadataRequest())
		c.note(label, "served afterwards", map[bool]string{true: "yes", false: "no"}[cl.conn != nil])
	}
}

// logins sends right and wrong passwords and tokens.
func logins(c *talk, s *issuers) {
	salt := []byte("salt")
	create := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	create.Upsertions = append(create.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{Name: "carol", Mechanism: 1, Iterations: 4096, Salt: salt,
		SaltedPassword: sasl.SHA256.Salted("secret", salt, 4096)})
	c.quiet(0, create)
	c.awaitUsers("carol:1=4096")

	for _, mechanism := range []string{"GSSAPI", "plain", "", "SCRAM-SHA-1", "OAUTHBEARER,PLAIN"} {
		c.attempt("is not enabled", s, &script{mechanism, []string{"x"}})
	}
	say := func(mechanism, label string, messages ...string) { c.attempt(label, s, &script{mechanism, messages}) }
	for label, message := range pairs(
		"with the password", "\x00alice\x00secret", "with a wrong password", "\x00alice\x00wrong", "of an unknown user", "\x00dave\x00secret", "of a SCRAM user", "\x00carol\x00secret",
		"of itself", "alice\x00alice\x00secret", "of another user", "bob\x00alice\x00secret", "with two parts", "alice\x00secret", "with four parts", "\x00alice\x00secret\x00", "of nobody", "\x00\x00secret",
		"without a password", "\x00alice\x00", "with another case", "\x00Alice\x00secret", "with a blank", "\x00alice\x00secret ",
	) {
		say(sasl.Plain, label, message)
	}
	scram := func(label string, m sasl.Scram, user string, password sasl.Secret) {
		c.attempt(label, s, &sasl.ScramClient{Scram: m, User: user, Password: password})
	}
	scram("with the password", sasl.SHA256, "carol", "secret")
	scram("with a wrong password", sasl.SHA256, "carol", "wrong")
	scram("of an unknown user", sasl.SHA256, "dave", "secret")
	scram("of a user without this mechanism", sasl.SHA512, "carol", "secret")
	scram("of a PLAIN user", sasl.SHA256, "alice", "secret")
	for label, message := range pairs("with channel binding", "p=tls-unique,,n=carol,r=abc", "without a nonce", "n,,n=carol", "with a bad name", "n,,n=c=arol,r=abc", "of another user", "n,a=bob,n=carol,r=abc",
		"with a token of a broker", "n,,n=carol,r=abc,tokenauth=true", "of nobody", "n,,n=,r=abc", "without a text", "\xff\xfe") {
		say(sasl.ScramSHA256, label, message)
	}
	say(sasl.ScramSHA256, "without a proof", "n,,n=carol,r=abc", "c=biws,r=abc")
	say(sasl.ScramSHA256, "with another nonce", "n,,n=carol,r=abc", "c=biws,r=abc,p=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=")

	now := time.Now().Unix()
	good := s.token(nil, s.key, jose.ES256, "1")
	for _, x := range []struct {
		label string
		token sasl.Secret
	}{
		{"that is valid", good},
		{"that has expired", s.token(map[string]any{"iat": now - 3600, "exp": now - 600}, s.key, jose.ES256, "1")},
		{"that has just expired", s.token(map[string]any{"iat": now - 3600, "exp": now - 10}, s.key, jose.ES256, "1")},
		{"of the future", s.token(map[string]any{"iat": now + 600, "exp": now + 1200}, s.key, jose.ES256, "1")},
		{"that is not valid yet", s.token(map[string]any{"nbf": now + 600}, s.key, jose.ES256, "1")},
		{"without an end", s.token(map[string]any{"exp": nil}, s.key, jose.ES256, "1")},
		{"without a beginning", s.token(map[string]any{"iat": nil}, s.key, jose.ES256, "1")},
		{"that ends before it begins", s.token(map[string]any{"iat": now + 20, "exp": now + 10}, s.key, jose.ES256, "1")},
		{"without a user", s.token(map[string]any{"sub": nil}, s.key, jose.ES256, "1")},
		{"of a user without a name", s.token(map[string]any{"sub": " "}, s.key, jose.ES256, "1")},
		{"of a number", s.token(map[string]any{"sub": 7}, s.key, jose.ES256, "1")},
		{"of another issuer", s.token(map[string]any{"iss": "https://other"}, s.key, jose.ES256, "1")},
		{"without an issuer", s.token(map[string]any{"iss": nil}, s.key, jose.ES256, "1")},
		{"for another service", s.token(map[string]any{"aud": "web"}, s.key, jose.ES256, "1")},
		{"for several services", s.token(map[string]any{"aud": []string{"web", "other"}}, s.key, jose.ES256, "1")},
		{"for no service", s.token(map[string]any{"aud": nil}, s.key, jose.ES256, "1")},
		{"with a scope", s.token(map[string]any{"scope": "a b"}, s.key, jose.ES256, "1")},
		{"with a foreign signature", s.token(nil, s.other, jose.ES256, "1")},
		{"with an unknown key", s.token(nil, s.other, jose.ES256, "2")},
		{"without the id of a key", s.token(nil, s.key, jose.ES256, "")},
		{"with a shared secret", s.token(nil, []byte(strings.Repeat("secret", 10)), jose.HS256, "1")},
		{"without a signature", sasl.UnsignedToken("alice", time.Unix(now, 0), time.Unix(now+600, 0))},
		{"that is changed", good[:len(good)-6] + "AAAAAA"},
		{"that is none", "abc"},
		{"with two parts", "a.b"},
	} {
		c.attempt("with a token "+x.label, s, &sasl.OAuthClient{Token: x.token})
	}
	bearer := "auth=Bearer " + string(good) + "\x01"
	for label, message := range pairs("of itself", "n,a=alice,\x01"+bearer+"\x01", "of another user", "n,a=bob,\x01"+bearer+"\x01", "with an extension", "n,,\x01"+bearer+"key=value\x01\x01",
		"with a bad extension", "n,,\x01"+bearer+"k1=value\x01\x01", "without the end", "n,,\x01"+bearer, "without a token", "n,,\x01key=value\x01\x01", "of another scheme", "n,,\x01auth=Basic abc\x01\x01", "of nothing", "") {
		say(sasl.OAuthBearer, label, message)
	}
}

// pairs returns labels and texts in their order.
func pairs(texts ...string) func(yield func(label, text string) bool) {
	return func(yield func(label, text string) bool) {
		for i := 0; i < len(texts); i += 2 {
			if !yield(texts[i], texts[i+1]) {
				return
			}
		}
	}
}

// clientCertificates connects to a listener that needs certificates of clients.
func clientCertificates(c *talk, s *issuers) {
	issue := func(a *certtest.Authority, at time.Time) []tls.Certificate {
		text, err := a.Issue(pkix.Name{CommonName: "client"}, nil, at)
		if err != nil {
			panic(err)
		}
		one, err := tls.X509KeyPair(text, text)
		if err != nil {
			panic(err)
		}
		return []tls.Certificate{one}
	}
	for _, x := range []struct {
		label string
		own   []tls.Certificate
	}{
		{"a valid certificate", issue(s.authority, time.Now())},
		{"no certificate", nil},
		{"an expired certificate", issue(s.authority, time.Now().AddDate(-20, 0, 0))},
		{"a certificate of the future", issue(s.authority, time.Now().AddDate(1, 0, 0))},
		{"a certificate of another authority", issue(s.foreign, time.Now())},
	} {
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			label, outcome := tls.VersionName(version)+", "+x.label, "served"
			// The client sends its certificate even if the broker names other authorities.
			conn, err := tls.Dial("tcp", c.side.listeners["CERTIFICATE"], &tls.Config{RootCAs: s.authority.Roots, MinVersion: version, MaxVersion: version,
				GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
					if x.own == nil {
						return new(tls.Certificate), nil
					}
					return &x.own[0], nil
				}})
			if err == nil {
				cl := &speaker{talk: c, id: "certificate", conn: conn, in: bufio.NewReader(conn)}
				p := cl.send(0, kmsg.NewPtrApiVersionsRequest())
				_, _, err = p.read()
				_ = conn.Close()
			}
			if err != nil { // The alert is lost if the broker closes the connection before it has read everything.
				outcome = "refused"
			}
			c.note(label, "the client is", outcome)
		}
	}
}
