// Package certs reads private keys and certificates from the stores that Kafka's users have, makes
// configurations for TLS of them, and derives the name of a client from its certificate.
//
//	stores := certs.StoresOf(get)       // the ssl.keystore.* and ssl.truststore.* settings
//	material, err := stores.Load()      // reads PEM, PKCS12, JKS and JCEKS
//	config, err := certs.Server(get, material)
//	name, ok := rules.Name(certs.Subject(certificate))
//
// The format of a store follows from its first bytes, because the declared type is often wrong and
// Java forgives that, too.
package certs

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"slices"
	"strings"
	"time"
)

// Stores says where the private key, the certificates and the trusted certificates are. The fields
// have the values of Kafka's settings.
type Stores struct {
	KeyFile, KeyStorePassword, KeyPassword string // ssl.keystore.location, .password, ssl.key.password
	Key, Chain                             string // PEM text: ssl.keystore.key, .certificate.chain
	TrustFile, TrustPassword               string // ssl.truststore.location, .password
	Trusted                                string // PEM text: ssl.truststore.certificates
}

// StoresOf reads the settings. get returns the value of a setting by its name in Kafka, or "".
func StoresOf(get func(key string) string) Stores {
	return Stores{
		KeyFile: get("ssl.keystore.location"), KeyStorePassword: get("ssl.keystore.password"), KeyPassword: get("ssl.key.password"),
		Key: get("ssl.keystore.key"), Chain: get("ssl.keystore.certificate.chain"),
		TrustFile: get("ssl.truststore.location"), TrustPassword: get("ssl.truststore.password"),
		Trusted: get("ssl.truststore.certificates"),
	}
}

// Material is the content of the stores.
type Material struct {
	Identities []tls.Certificate   // private keys with their chains; Leaf is set
	Trusted    []*x509.Certificate // nil: the certificates that the system trusts
	// Skipped has the errors of the certificates in the truststore that cannot be parsed. They are
	// not trusted.
	Skipped []error
	Sum     [sha256.Size]byte // hash of everything that was read
}

// Load reads the stores.
func (s *Stores) Load() (*Material, error) {
	m, sum := new(Material), sha256.New()
	read := func(path string) ([]byte, error) {
		b, err := readStore(path)
		_, _ = sum.Write(b) // never fails
		return b, err
	}
	var err error
	switch {
	case s.KeyFile != "" && (s.Key != "" || s.Chain != ""):
		return nil, errors.New("ssl.keystore.location and ssl.keystore.key are both set; remove one")
	case s.KeyFile != "":
		var b []byte
		if b, err = read(s.KeyFile); err == nil {
			m.Identities, err = s.Identities(b)
		}
		if err != nil {
			return nil, fmt.Errorf("ssl.keystore.location: %s: %w", s.KeyFile, err)
		}
	case s.Key != "" || s.Chain != "":
		if s.Key == "" || s.Chain == "" {
			return nil, errors.New("ssl.keystore.key and ssl.keystore.certificate.chain belong together, and one is missing")
		}
		one, err := pemIdentity([]byte(s.Key+"\n"+s.Chain), s.KeyPassword)
		if err != nil {
			return nil, fmt.Errorf("ssl.keystore.key: %w", err)
		}
		m.Identities = []tls.Certificate{one}
	}
	switch {
	case s.TrustFile != "" && s.Trusted != "":
		return nil, errors.New("ssl.truststore.location and ssl.truststore.certificates are both set; remove one")
	case s.TrustFile != "":
		var b []byte
		if b, err = read(s.TrustFile); err == nil {
			m.Trusted, m.Skipped, err = readTrusted(b, s.TrustPassword)
		}
		if err != nil {
			return nil, fmt.Errorf("ssl.truststore.location: %s: %w", s.TrustFile, err)
		}
	case s.Trusted != "":
		if m.Trusted, m.Skipped, err = pemCertificates([]byte(s.Trusted)); err != nil {
			return nil, fmt.Errorf("ssl.truststore.certificates: %w", err)
		}
	}
	s.addText(sum)
	sum.Sum(m.Sum[:0])
	return m, nil
}

// Sum returns the sum of what Load would read now. It equals Material.Sum as long as neither the files
// nor the settings have changed.
func (s *Stores) Sum() (sum [sha256.Size]byte, err error) {
	h := sha256.New()
	for _, path := range []string{s.KeyFile, s.TrustFile} {
		if path == "" {
			continue
		}
		b, err := readStore(path)
		if err != nil {
			return sum, fmt.Errorf("%s: %w", path, err)
		}
		_, _ = h.Write(b) // never fails
	}
	s.addText(h)
	h.Sum(sum[:0])
	return sum, nil
}

// addText adds the parts of the stores that are no files.
func (s *Stores) addText(h hash.Hash) {
	_, _ = io.WriteString(h, strings.Join([]string{s.Key, s.Chain, s.Trusted, s.KeyPassword, s.KeyStorePassword, s.TrustPassword}, "\x00")) // never fails
}

// CheckFiles returns an error if a store is a pipe or a device, whose read may never end.
func (s *Stores) CheckFiles() error {
	for _, path := range []string{s.KeyFile, s.TrustFile} {
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() && !info.IsDir() {
			return fmt.Errorf("%s: it is not a regular file", path)
		}
	}
	return nil
}

// maxStore is the size of the largest store that is read.
const maxStore = 64 << 20

func readStore(path string) ([]byte, error) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, errors.Unwrap(err) // the caller names the path
	case info.IsDir():
		return nil, errors.New("it is a directory, not a file")
	case info.Size() > maxStore:
		return nil, fmt.Errorf("the file has %d bytes, and at most %d are read", info.Size(), maxStore)
	}
	var b []byte
	f, err := os.Open(path)
	if err == nil {
		defer f.Close()
		b, err = io.ReadAll(io.LimitReader(f, maxStore+1)) // a pipe or a device has no size
	}
	if len(b) > maxStore {
		return nil, fmt.Errorf("it has more than %d MiB, the limit for a store", maxStore>>20)
	}
	if on, ok := errors.AsType[*os.PathError](err); ok {
		err = on.Err
	}
	return b, err
}

// format is what the first bytes of a store say.
type format int

const (
	unknownFormat format = iota
	pemFormat
	derFormat // PKCS12, or one certificate
	jksFormat // JKS or JCEKS
)

func formatOf(b []byte) format {
	switch {
	case bytes.HasPrefix(b, []byte{0xfe, 0xed, 0xfe, 0xed}), bytes.HasPrefix(b, []byte{0xce, 0xce, 0xce, 0xce}):
		return jksFormat
	case bytes.Contains(plainText(b), []byte("-----BEGIN ")):
		return pemFormat
	case len(b) > 0 && b[0] == 0x30:
		return derFormat
	}
	return unknownFormat
}

var (
	errFormat = errors.New("it is neither PEM nor PKCS12 nor JKS")
	errEmpty  = errors.New("the file is empty")
	errNoKey  = errors.New("it has no private key")
	errNoPass = errors.New("a PKCS12 store needs its password")

	errNoCertificates = errors.New("it has no trusted certificates; add them with keytool -importcert")
	errNotMarked      = errors.New("it has certificates that are not marked as trusted, as openssl writes them; " +
		"Java ignores those, too: add them with keytool -importcert, or use a PEM file")
)

// Identities reads the private keys of a store with their chains.
func (s *Stores) Identities(b []byte) ([]tls.Certificate, error) {
	// As in Kafka the password of the store does not apply to PEM, but people write it there.
	password := cmp.Or(s.KeyPassword, s.KeyStorePassword)
	switch formatOf(b) {
	case pemFormat:
		one, err := pemIdentity(b, password)
		return []tls.Certificate{one}, err
	case jksFormat:
		store, err := ParseJKS(b, s.KeyStorePassword)
		if err != nil {
			return nil, err
		}
		return store.Identities(password)
	case derFormat:
		store, err := parsePKCS12(b, s.KeyStorePassword)
		if err != nil {
			return nil, err
		}
		return store.identities(s.KeyPassword)
	}
	return nil, unreadable(b)
}

// maxKeys is the largest number of private keys in a store.
const maxKeys = 1000

// usableIdentities opens the keys of a store. It skips kinds of keys that TLS cannot use if there
// are others. TLS takes the first key that suits the client, so the keys of CAs come last.
func usableIdentities(count int, open func(i int) (tls.Certificate, error)) ([]tls.Certificate, error) {
	if count > maxKeys {
		return nil, fmt.Errorf("it has %d private keys; the limit is %d", count, maxKeys)
	}
	var servers, cas []tls.Certificate
	none := errNoKey
	for i := range count {
		switch one, err := open(i); {
		case errors.Is(err, errKeyKind):
			none = err
		case err != nil:
			return nil, err
		case one.Leaf.IsCA:
			cas = append(cas, one)
		default:
			servers = append(servers, one)
		}
	}
	if len(servers)+len(cas) == 0 {
		return nil, none
	}
	return slices.Concat(servers, cas), nil
}

// Trusted reads the certificates of a truststore.
func Trusted(b []byte, password string) ([]*x509.Certificate, error) {
	list, _, err := readTrusted(b, password)
	return list, err
}

// readTrusted also returns the errors of the certificates that it skips. A bundle of CAs may
// have old certificates that Java accepts and Go does not.
func readTrusted(b []byte, password string) (list []*x509.Certificate, skipped []error, err error) {
	switch formatOf(b) {
	case pemFormat:
		return pemCertificates(b)
	case jksFormat:
		store, err := ParseJKS(b, password)
		if err != nil {
			return nil, nil, err
		}
		list = store.Trusted
		for _, key := range store.Keys { // Java trusts the certificate of each own key, too
			list = append(list, key.Chain[:min(len(key.Chain), 1)]...)
		}
		return someCertificates(list, store.skipped, errNoCertificates)
	case derFormat:
		if one, err := x509.ParseCertificate(b); err == nil {
			return []*x509.Certificate{one}, nil, nil
		}
		store, err := parsePKCS12(b, password)
		if err != nil {
			return nil, nil, err
		}
		if list = store.trusted(); len(list) == 0 && len(store.certificates) > 0 {
			return nil, nil, errNotMarked
		}
		return someCertificates(list, store.skipped, errNoCertificates)
	}
	return nil, nil, unreadable(b)
}

// someCertificates returns its arguments, or an error if the list is empty.
func someCertificates(list []*x509.Certificate, skipped []error, none error) ([]*x509.Certificate, []error, error) {
	switch {
	case len(list) > 0:
		return list, skipped, nil
	case len(skipped) > 0:
		return nil, nil, skipped[0]
	}
	return nil, nil, none
}

func unreadable(b []byte) error {
	if len(bytes.TrimSpace(b)) == 0 {
		return errEmpty
	}
	return errFormat
}

// identity joins a private key with its chain. The certificate of the key comes first, whatever the
// order of the store is.
func identity(key any, chain []*x509.Certificate) (tls.Certificate, error) {
	one := tls.Certificate{PrivateKey: key}
	for i, c := range chain {
		if !fits(key, c) {
			continue
		}
		one.Leaf, one.Certificate = c, append(one.Certificate, c.Raw)
		for j, other := range chain {
			if j != i {
				one.Certificate = append(one.Certificate, other.Raw)
			}
		}
		return one, nil
	}
	if len(chain) == 0 {
		return one, errors.New("it has no certificate for the private key")
	}
	return one, fmt.Errorf("the private key does not belong to the certificate of %s", Subject(chain[0]))
}

// Trusts reports whether the trusted certificates vouch for the first identity of other.
func (m *Material) Trusts(other *Material) bool {
	one := other.Identities[0]
	v := x509.VerifyOptions{Roots: pool(m.Trusted), Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	for _, der := range one.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			v.Intermediates.AddCert(c)
		}
	}
	_, err := one.Leaf.Verify(v)
	return err == nil
}

// Expiry returns the time at which the first certificate of the material expires. It is zero
// without certificates.
func (m *Material) Expiry() (first time.Time) {
	for _, one := range m.Identities {
		if end := one.Leaf.NotAfter; first.IsZero() || end.Before(first) {
			first = end
		}
	}
	return first
}
