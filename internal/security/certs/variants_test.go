package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"slices"
	"strings"
	"testing"

	"software.sslmate.com/src/go-pkcs12"
)

// The files of these tests are from OpenSSL 3.0 and the keytool of Java 17:
//
//	keys-encrypted.pem   openssl pkcs8 -topk8, with the options in the line above each key
//	both.*               keytool.p12, and negative-serial.pem as a trusted certificate
//	both-legacy.p12      the same with the algorithms of Java 8: RC2, 3DES and SHA-1
//	many.*               both.p12, brainpool.pem, a DSA key, the key of an authority, and a secret key
//	key-password.p12     from Java's API, with the password keysecret for the key
//	trust-open.p12       without encryption and without a MAC, like the cacerts of Java 18

// mustServe checks that the first key of the stores is that of broker-1, with its whole chain.
func mustServe(t *testing.T, name string, s Stores) {
	t.Helper()
	m, err := s.Load()
	if err != nil {
		t.Errorf("%s: %v", name, err)
		return
	}
	if one := m.Identities[0]; Subject(one.Leaf) != "CN=broker-1,O=Test" || !fits(one.PrivateKey, one.Leaf) || len(one.Certificate) != 2 {
		t.Errorf("%s: the certificate of %s, and %d in the chain", name, Subject(one.Leaf), len(one.Certificate))
	}
}

func TestKeysWithEveryEncryptionOfOpenSSL(t *testing.T) {
	if testing.Short() {
		t.Skip("it has a single goroutine")
	}
	keys := strings.Split(read(t, "keys-encrypted.pem"), "# ")[1:]
	if len(keys) != 16 {
		t.Fatalf("%d keys", len(keys))
	}
	for _, key := range keys {
		options, _, _ := strings.Cut(key, "\n")
		s := Stores{Key: key, Chain: read(t, "chain.pem"), KeyPassword: "secret"}
		mustServe(t, options, s)
		s.KeyPassword = "wrong"
		if _, err := s.Load(); err == nil || !strings.Contains(err.Error(), "ssl.key.password is wrong") {
			t.Errorf("%s with a wrong password: %v", options, err)
		}
	}
}

// indefinite encodes DER again as BER, with indefinite lengths and with octet strings in two pieces.
func indefinite(t *testing.T, der []byte) (ber []byte) {
	for len(der) > 0 {
		var v asn1.RawValue
		var err error
		if der, err = asn1.Unmarshal(der, &v); err != nil {
			t.Fatal(err)
		}
		switch half := len(v.Bytes) / 2; {
		case v.IsCompound:
			ber = slices.Concat(ber, []byte{v.FullBytes[0], 0x80}, indefinite(t, v.Bytes), []byte{0, 0})
		case v.Tag == asn1.TagOctetString:
			ber = slices.Concat(ber, []byte{0x24, 0x80}, appendValue(nil, 4, v.Bytes[:half]), appendValue(nil, 4, v.Bytes[half:]), []byte{0, 0})
		default:
			ber = append(ber, v.FullBytes...)
		}
	}
	return ber
}

func TestKeystoresWithWhichKafkaServes(t *testing.T) {
	if testing.Short() {
		t.Skip("it has a single goroutine")
	}
	for _, name := range []string{"both.p12", "both-legacy.p12", "both.jceks", "many.p12", "many.jks", "openssl-plain.p12", "openssl-sha384.p12"} {
		mustServe(t, name, Stores{KeyFile: "testdata/" + name, KeyStorePassword: "secret"})
	}
	mustServe(t, "an empty password", Stores{KeyFile: "testdata/openssl-empty-password.p12"})
	mustServe(t, "a password beyond ASCII", Stores{KeyFile: "testdata/openssl-umlaut.p12", KeyStorePassword: "sécret"})
	mustServe(t, "a password of the key", Stores{KeyFile: "testdata/key-password.p12", KeyStorePassword: "secret", KeyPassword: "keysecret"})
	mustServe(t, "a password that keytool has ignored", Stores{KeyFile: "testdata/keytool.p12", KeyStorePassword: "secret", KeyPassword: "other"})
	mustServe(t, "BER", Stores{KeyFile: write(t, string(indefinite(t, []byte(read(t, "both.p12"))))), KeyStorePassword: "secret"})

	key, leaf, others, err := pkcs12.DecodeChain([]byte(read(t, "keytool.p12")), "secret")
	if err != nil {
		t.Fatal(err)
	}
	store, err := pkcs12.Modern2026.Encode(key, leaf, others, "secret")
	if err != nil {
		t.Fatal(err)
	}
	mustServe(t, "PBMAC1", Stores{KeyFile: write(t, string(store)), KeyStorePassword: "secret"})
	if _, err := (&Stores{KeyStorePassword: "wrong"}).Identities(store); err != errPassword {
		t.Errorf("PBMAC1 with a wrong password: %v", err)
	}
	if _, err := (&Stores{KeyFile: "testdata/key-password.p12", KeyStorePassword: "secret"}).Load(); err == nil || !strings.Contains(err.Error(), "ssl.key.password") {
		t.Errorf("without the password of the key: %v", err)
	}
}

// The lists are those of Java's trust manager, without the certificate that Go cannot parse. The
// authority in the chain of the key is not trusted.
func TestTruststoresHaveWhatJavaTrusts(t *testing.T) {
	const both, many = "broker-1 negative", "broker-1 dsa negative own-ca"
	for _, test := range []struct {
		file, password, want string
		skipped              int
	}{
		{"testdata/both.p12", "secret", both, 0},
		{"testdata/both-legacy.p12", "secret", both, 0},
		{"testdata/both.jceks", "secret", both, 0},
		{"testdata/many.p12", "secret", many, 1},
		{"testdata/many.jks", "secret", many, 1},
		{"testdata/trust-open.p12", "", "ca", 0},
		{"testdata/trust-open.p12", "changeit", "ca", 0},
		{"testdata/ca-trusted.pem", "", "ca", 0},
		{write(t, read(t, "negative-serial.pem")+read(t, "brainpool.pem")+read(t, "ca.pem")), "", "ca negative", 1},
	} {
		m, err := (&Stores{TrustFile: test.file, TrustPassword: test.password}).Load()
		if err != nil {
			t.Errorf("%s: %v", test.file, err)
			continue
		}
		var names []string
		for _, c := range m.Trusted {
			names = append(names, c.Subject.CommonName)
		}
		slices.Sort(names)
		if strings.Join(names, " ") != test.want || len(m.Skipped) != test.skipped {
			t.Errorf("%s: got %v and skipped %v, want %s", test.file, names, m.Skipped, test.want)
		}
	}
}

func TestOneStoreIsKeystoreAndTruststore(t *testing.T) {
	m, err := (&Stores{KeyFile: "testdata/both.p12", KeyStorePassword: "secret", TrustFile: "testdata/both.p12", TrustPassword: "secret"}).Load()
	if err != nil {
		t.Fatal(err)
	}
	server, _, err := Server(func(key string) string { return map[string]string{"ssl.client.auth": "required"}[key] }, m)
	if err != nil {
		t.Fatal(err)
	}
	one, err := pemIdentity([]byte(read(t, "negative-serial-key.pem")+read(t, "negative-serial.pem")), "")
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(read(t, "ca.pem")))
	if _, err := handshake(t, &tls.Config{RootCAs: roots, ServerName: "broker-1", Certificates: []tls.Certificate{one}}, server); err != nil {
		t.Error(err)
	}
}

// Without a MAC every damaged byte reaches the decoders.
func TestDamagedStoresGiveErrors(t *testing.T) {
	if testing.Short() {
		t.Skip("it has a single goroutine")
	}
	s := Stores{KeyStorePassword: "secret"}
	whole := []byte(read(t, "openssl-plain.p12"))
	for i := range whole {
		if _, err := s.Identities(whole[:i]); err == nil {
			t.Fatalf("the first %d bytes are accepted", i)
		}
		damaged := bytes.Clone(whole)
		damaged[i] ^= 0x81
		if list, err := s.Identities(damaged); err == nil && !fits(list[0].PrivateKey, list[0].Leaf) {
			t.Fatalf("byte %d: the key is not that of its certificate", i)
		}
	}
	sealed := []byte(read(t, "both.p12"))
	sealed[len(sealed)/2] ^= 1
	if _, err := Trusted(sealed, "secret"); err == nil {
		t.Error("a store with a wrong MAC is accepted")
	}
}
