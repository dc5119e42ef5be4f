package certs

import (
	"bytes"
	"crypto/tls"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func read(t testing.TB, name string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// write makes a file with this text.
func write(t testing.TB, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "store")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// The stores in testdata have the same private key and chain. openssl and keytool have made them.
func TestPrivateKeysAreReadFromEveryKindOfStore(t *testing.T) {
	chain := read(t, "chain.pem")
	key := read(t, "key-pkcs8.pem")
	oneLine := strings.ReplaceAll(strings.TrimSpace(key), "\n", " ")
	for _, test := range []struct {
		name string
		s    Stores
		want string // text of the error
	}{
		{"PEM", Stores{KeyFile: write(t, key+chain)}, ""},
		{"PEM with the certificates of the authority first", Stores{KeyFile: write(t, read(t, "ca.pem")+chain+key)}, ""},
		{"PEM with line ends of Windows", Stores{KeyFile: write(t, strings.ReplaceAll(key+chain, "\n", "\r\n"))}, ""},
		{"PEM with a key of openssl", Stores{KeyFile: write(t, read(t, "key-sec1.pem")+chain)}, ""},
		{"PEM with an encrypted key", Stores{KeyFile: write(t, read(t, "key-encrypted.pem")+chain), KeyPassword: "secret"}, ""},
		{"PEM with an old encrypted key", Stores{KeyFile: write(t, read(t, "key-old-encrypted.pem")+chain), KeyPassword: "secret"}, ""},
		{"PEM without the password", Stores{KeyFile: write(t, read(t, "key-encrypted.pem")+chain)}, "set ssl.key.password"},
		{"PEM with a wrong password", Stores{KeyFile: write(t, read(t, "key-encrypted.pem")+chain), KeyPassword: "x"}, "ssl.key.password is wrong"},
		{"PEM without a key", Stores{KeyFile: write(t, chain)}, "it has no private key"},
		{"PEM without a certificate", Stores{KeyFile: write(t, key)}, "it has no certificates"},
		{"PEM of another key", Stores{KeyFile: write(t, key+read(t, "ca.pem"))}, "the private key does not belong to the certificate of CN=ca,O=Test"},
		{"PEM without a dash, whose key must not be in the error", Stores{KeyFile: write(t, strings.Replace(key, "KEY-----", "KEY----", 1)+chain)}, ": the first line of a PEM block is damaged"},
		{"text in the settings", Stores{Key: key, Chain: chain}, ""},
		{"text on one line", Stores{Key: oneLine, Chain: strings.ReplaceAll(chain, "\n", " ")}, ""},
		{"text with \\n", Stores{Key: strings.ReplaceAll(key, "\n", `\n`), Chain: strings.ReplaceAll(chain, "\n", `\n`)}, ""},
		{"half of the settings", Stores{Key: key}, "one is missing"},
		{"file and text", Stores{Key: key, Chain: chain, KeyFile: "x"}, "both set"},
		{"PKCS12 of openssl", Stores{KeyFile: "testdata/openssl.p12", KeyStorePassword: "secret"}, ""},
		{"PKCS12 of an old openssl", Stores{KeyFile: "testdata/openssl-legacy.p12", KeyStorePassword: "secret"}, ""},
		{"PKCS12 of keytool", Stores{KeyFile: "testdata/keytool.p12", KeyStorePassword: "secret"}, ""},
		{"PKCS12 with a wrong password", Stores{KeyFile: "testdata/keytool.p12", KeyStorePassword: "x"}, "keytool.p12: the password is wrong"},
		{"PKCS12 without a password", Stores{KeyFile: "testdata/keytool.p12"}, "needs its password"},
		{"JKS", Stores{KeyFile: "testdata/keytool.jks", KeyStorePassword: "secret", KeyPassword: "keysecret"}, ""},
		{"JKS with a wrong password", Stores{KeyFile: "testdata/keytool.jks", KeyStorePassword: "x"}, "the password is wrong"},
		{"JKS with a wrong password of the key", Stores{KeyFile: "testdata/keytool.jks", KeyStorePassword: "secret"}, "ssl.key.password is wrong"},
		{"JKS without a key", Stores{KeyFile: "testdata/trust.jks", KeyStorePassword: "secret"}, "it has no private key"},
		{"no file", Stores{KeyFile: "testdata/none"}, "ssl.keystore.location: testdata/none: no such file"},
		{"a directory", Stores{KeyFile: "testdata"}, "it is a directory"},
		{"an empty file", Stores{KeyFile: write(t, "\n")}, "the file is empty"},
		{"another file", Stores{KeyFile: write(t, "hello")}, "neither PEM nor PKCS12 nor JKS"},
	} {
		m, err := test.s.Load()
		if test.want != "" || err != nil {
			if test.want == "" || err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("%s: got %v, want %q", test.name, err, test.want)
			}
			continue
		}
		one := m.Identities[0]
		if Subject(one.Leaf) != "CN=broker-1,O=Test" || !fits(one.PrivateKey, one.Leaf) || len(one.Certificate) < 2 || !bytes.Equal(one.Certificate[0], one.Leaf.Raw) {
			t.Errorf("%s: the certificate of %s, and %d in the chain", test.name, Subject(one.Leaf), len(one.Certificate))
		}
		if sum, err := test.s.Sum(); err != nil || sum != m.Sum {
			t.Errorf("%s: the sum is another one (%v)", test.name, err)
		}
	}
}

func TestTrustedCertificatesAreReadFromEveryKindOfStore(t *testing.T) {
	for _, test := range []struct {
		s    Stores
		want string
	}{
		{Stores{TrustFile: "testdata/ca.pem"}, "CN=ca,O=Test"},
		{Stores{TrustFile: "testdata/ca.der"}, "CN=ca,O=Test"},
		{Stores{Trusted: strings.ReplaceAll(read(t, "ca.pem"), "\n", " ")}, "CN=ca,O=Test"},
		{Stores{TrustFile: "testdata/trust.jks"}, "CN=ca,O=Test"}, // Java reads it without a password, too
		{Stores{TrustFile: "testdata/trust.p12", TrustPassword: "secret"}, "CN=ca,O=Test"},
		{Stores{TrustFile: "testdata/keytool.p12", TrustPassword: "secret"}, "CN=broker-1,O=Test"},
		{Stores{TrustFile: "testdata/keytool.jks", TrustPassword: "secret"}, "CN=broker-1,O=Test"},
		{Stores{TrustFile: "testdata/openssl-trust.p12", TrustPassword: "secret"}, "error: it has certificates that are not marked as trusted, as openssl writes them"},
		{Stores{TrustFile: "testdata/trust.p12"}, "error: needs its password"},
		{Stores{TrustFile: "testdata/trust.p12", TrustPassword: "x"}, "error: the password is wrong"},
		{Stores{TrustFile: "testdata/key-pkcs8.pem"}, "error: it has no certificates"},
	} {
		m, err := test.s.Load()
		if want, failed := strings.CutPrefix(test.want, "error: "); failed || err != nil {
			if !failed || err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%+v: got %v, want %s", test.s, err, test.want)
			}
			continue
		}
		if len(m.Trusted) != 1 || Subject(m.Trusted[0]) != test.want {
			t.Errorf("%+v: got %d certificates, the first of %s; want %s", test.s, len(m.Trusted), Subject(m.Trusted[0]), test.want)
		}
	}
}

// handshake connects two configurations and returns the errors of client and server.
func handshake(t *testing.T, client, server *tls.Config) (state tls.ConnectionState, failed error) {
	t.Helper()
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	result := make(chan error, 1)
	s := tls.Server(b, server)
	go func() { result <- s.Handshake(); _ = b.Close() }()
	c := tls.Client(a, client)
	if failed = c.Handshake(); failed == nil {
		_, _ = c.Read(make([]byte, 1)) // the server refuses a certificate of TLS 1.3 later
	}
	_ = a.Close()
	err := <-result
	if failed == nil {
		failed = err
	}
	return c.ConnectionState(), failed
}

func TestSettingsDecideTheHandshake(t *testing.T) {
	store := write(t, read(t, "key-pkcs8.pem")+read(t, "chain.pem"))
	for _, test := range []struct{ server, client, host, want string }{
		{"", "", "broker-1", "1.3"},
		{"", "", "127.0.0.1", "1.3"},
		{"", "", "broker-2", "the certificate is for broker-1, 127.0.0.1, not for broker-2"},
		{"", "ssl.endpoint.identification.algorithm=", "broker-2", "1.3"},
		{"", "ssl.truststore.location=testdata/chain.pem", "broker-1", "1.3"},
		{"", "ssl.truststore.location=", "broker-1", "unknown authority"},
		{"ssl.enabled.protocols=TLSv1.2,TLSv1.1", "", "broker-1", "1.2"},
		{"ssl.enabled.protocols=TLSv1.1", "", "broker-1", "no supported version"},
		{"ssl.enabled.protocols=TLSv1.3", "ssl.enabled.protocols=TLSv1.2", "broker-1", "protocol version"},
		{"ssl.cipher.suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "", "broker-1", "1.2 TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"},
		{"ssl.cipher.suites=TLS_AES_256_GCM_SHA384", "ssl.enabled.protocols=TLSv1.2", "broker-1", "protocol version"},
		{"ssl.cipher.suites=TLS_DHE_RSA_WITH_AES_256_GCM_SHA384", "", "broker-1", "none is supported"},
		{"ssl.client.auth=required", "", "broker-1", "certificate"},
		{"ssl.client.auth=requested", "", "broker-1", "1.3"},
		{"ssl.client.auth=required", "ssl.keystore.location=" + store, "broker-1", "1.3"},
		{"ssl.client.auth=sometimes", "", "broker-1", "not an allowed value"},
	} {
		settings := func(text string) Settings {
			set := map[string]string{"ssl.keystore.location": store, "ssl.truststore.location": "testdata/ca.pem", "ssl.endpoint.identification.algorithm": "https"}
			for item := range strings.FieldsSeq(text) {
				key, value, _ := strings.Cut(item, "=")
				set[key] = value
			}
			return func(key string) string { return set[key] }
		}
		get := settings(test.server)
		stores := StoresOf(get)
		m, err := stores.Load()
		if err != nil {
			t.Fatal(err)
		}
		server, _, err := Server(get, m)
		var got string
		if err == nil {
			text := test.client
			if !strings.Contains(text, "ssl.keystore.location") {
				text += " ssl.keystore.location="
			}
			var out *Outgoing
			if out, err = ReadOutgoing(settings(text)); err != nil {
				t.Fatal(err)
			}
			var state tls.ConnectionState
			if state, err = handshake(t, out.To(test.host), server); err == nil {
				got = strings.TrimPrefix(tls.VersionName(state.Version), "TLS ") + " " + tls.CipherSuiteName(state.CipherSuite)
			}
		}
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("server %q, client %q, %s: got %s, want %s", test.server, test.client, test.host, got, test.want)
		}
	}
}
