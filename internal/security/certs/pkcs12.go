package certs

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"hash"
	"slices"
	"strings"
)

// A PKCS12 store (RFC 7292) is a list of safes under one MAC. A safe may be encrypted, and has bags.
// A bag has a private key, which is usually encrypted, or a certificate. Attributes of the bags
// join a key with its certificate, and mark the certificates that Java trusts.

const (
	oidPlainSafe     = "1.2.840.113549.1.7.1"
	oidEncryptedSafe = "1.2.840.113549.1.7.6"
	oidPlainKeyBag   = "1.2.840.113549.1.12.10.1.1"
	oidKeyBag        = "1.2.840.113549.1.12.10.1.2"
	oidCertBag       = "1.2.840.113549.1.12.10.1.3"
	oidLocalKeyID    = "1.2.840.113549.1.9.21"
	oidJavaTrusts    = "2.16.840.1.113894.746875.1.1"
	oidPBMAC1        = "1.2.840.113549.1.5.14"
)

// digests has the hashes of a store's MAC.
var digests = map[string]func() hash.Hash{
	"1.3.14.3.2.26":          sha1.New,
	"2.16.840.1.101.3.4.2.1": sha256.New,
	"2.16.840.1.101.3.4.2.2": sha512.New384,
	"2.16.840.1.101.3.4.2.3": sha512.New,
	"2.16.840.1.101.3.4.2.4": sha256.New224,
	"2.16.840.1.101.3.4.2.5": sha512.New512_224,
	"2.16.840.1.101.3.4.2.6": sha512.New512_256,
}

// typed is a safe, a bag or the content of a bag. Content.Bytes is the value in DER.
type typed struct {
	Type       asn1.ObjectIdentifier
	Content    asn1.RawValue `asn1:"tag:0"`
	Attributes []struct {
		Type   asn1.ObjectIdentifier
		Values asn1.RawValue
	} `asn1:"set,optional"`
}

// attribute returns the encoded values of an attribute, and whether the bag has it.
func (t *typed) attribute(oid string) (values []byte, has bool) {
	for _, a := range t.Attributes {
		if a.Type.String() == oid {
			return a.Values.Bytes, true
		}
	}
	return nil, false
}

type storeMAC struct {
	Sum struct {
		Algorithm pkix.AlgorithmIdentifier
		Digest    []byte
	}
	Salt       []byte
	Iterations int `asn1:"optional,default:1"`
}

// pkcs12Store is the content of a store. Its keys are still encrypted.
type pkcs12Store struct {
	password     *password
	keys         []typed
	certificates []bagCertificate
	skipped      []error // errors of certificates that cannot be parsed
}

type bagCertificate struct {
	*x509.Certificate
	subject string // the subject as text, because the search for issuers compares it often
	keyID   []byte // empty unless it is the certificate of a key
	trusted bool
}

// parsePKCS12 reads a store. Without a password it does not insist on the MAC, as Java does.
func parsePKCS12(b []byte, text string) (*pkcs12Store, error) {
	var file struct {
		Version int
		Safes   typed
		MAC     storeMAC `asn1:"optional"`
	}
	var content []byte
	var safes []typed
	if unmarshal(b, &file) != nil || file.Version != 3 || file.Safes.Type.String() != oidPlainSafe ||
		unmarshal(file.Safes.Content.Bytes, &content) != nil {
		return nil, errors.New("it cannot be read as PKCS12: it is damaged, or another kind of file in DER")
	}
	s := &pkcs12Store{password: newPassword(text)}
	err := file.MAC.verify(s.password, content)
	if text == "" && err == errPassword { // programs differ in whether the empty password has a final zero
		s.password.bmp = nil
		err = file.MAC.verify(s.password, content)
	}
	if err == nil || (text == "" && err == errPassword) {
		err = unmarshal(content, &safes)
	}
	for i := 0; i < len(safes) && err == nil; i++ {
		err = s.readSafe(&safes[i])
	}
	if text == "" && err == errPassword {
		err = errNoPass
	}
	return s, err
}

// verify returns nil if the MAC is right, or if the store has none.
func (m *storeMAC) verify(p *password, content []byte) error {
	a := m.Sum.Algorithm
	h := digests[a.Algorithm.String()]
	var key []byte
	switch {
	case len(a.Algorithm) == 0:
		return nil
	case h != nil:
		if err := p.spend(m.Iterations); err != nil {
			return err
		}
		key = p.pkcs12Bytes(h(), forMAC, m.Salt, m.Iterations, h().Size())
	case a.Algorithm.String() == oidPBMAC1: // RFC 9579
		var both struct{ Derivation, HMAC pkix.AlgorithmIdentifier }
		err := unmarshal(a.Parameters.FullBytes, &both)
		if err == nil {
			key, err = p.pbkdf2(both.Derivation, 0)
		}
		if err != nil {
			return err
		}
		if h = hmacs[both.HMAC.Algorithm.String()]; h == nil {
			return unsupported(both.HMAC.Algorithm)
		}
	default:
		return unsupported(a.Algorithm)
	}
	mac := hmac.New(h, key)
	_, _ = mac.Write(content) // never fails
	if !hmac.Equal(mac.Sum(nil), m.Sum.Digest) {
		return errPassword
	}
	return nil
}

// openSafe returns the bags of a safe.
func (s *pkcs12Store) openSafe(safe *typed) (bags []typed, err error) {
	var plain []byte
	switch safe.Type.String() {
	case oidPlainSafe:
		if err = unmarshal(safe.Content.Bytes, &plain); err == nil {
			err = unmarshal(plain, &bags)
		}
		return bags, err
	case oidEncryptedSafe:
		var encrypted struct {
			Version int
			Info    struct {
				Type      asn1.ObjectIdentifier
				Algorithm pkix.AlgorithmIdentifier
				Data      asn1.RawValue
			}
		}
		err = unmarshal(safe.Content.Bytes, &encrypted)
		sealed := encrypted.Info.Data.Bytes
		if encrypted.Info.Data.IsCompound {
			sealed, err = joinPieces(sealed)
		}
		if err == nil {
			plain, err = s.password.decrypt(encrypted.Info.Algorithm, sealed)
		}
		if err == nil && unmarshal(plain, &bags) != nil {
			err = errPassword
		}
		return bags, err
	}
	return nil, unsupported(safe.Type)
}

// readSafe adds keys and certificates to the store. It skips other bags, such as secret keys.
func (s *pkcs12Store) readSafe(safe *typed) error {
	bags, err := s.openSafe(safe)
	if err != nil {
		return err
	}
	for _, bag := range bags {
		switch bag.Type.String() {
		case oidKeyBag, oidPlainKeyBag:
			if s.keys = append(s.keys, bag); len(s.keys) > maxKeys {
				return fmt.Errorf("it has more than %d private keys, which is the limit", maxKeys)
			}
		case oidCertBag:
			var inner typed
			var der []byte
			if unmarshal(bag.Content.Bytes, &inner) != nil || unmarshal(inner.Content.Bytes, &der) != nil {
				return errDamaged
			}
			var c bagCertificate
			if c.Certificate, err = x509.ParseCertificate(der); err != nil {
				s.skipped = append(s.skipped, fmt.Errorf("certificate %d: %w", len(s.certificates)+len(s.skipped)+1, err))
				continue
			}
			c.subject = c.Subject.String()
			c.keyID, _ = bag.attribute(oidLocalKeyID)
			_, c.trusted = bag.attribute(oidJavaTrusts)
			s.certificates = append(s.certificates, c)
		}
	}
	return nil
}

// own returns the index of the certificate that the attributes give to a key, or -1.
func (s *pkcs12Store) own(key *typed) int {
	id, _ := key.attribute(oidLocalKeyID)
	return slices.IndexFunc(s.certificates, func(c bagCertificate) bool { return len(id) > 0 && bytes.Equal(c.keyID, id) })
}

// trusted returns the certificates that Java trusts: the marked ones, and that of each private key.
// The other certificates of a key's chain are not trusted.
func (s *pkcs12Store) trusted() (list []*x509.Certificate) {
	for _, c := range s.certificates {
		if c.trusted {
			list = append(list, c.Certificate)
		}
	}
	for i := range s.keys {
		if at := s.own(&s.keys[i]); at >= 0 {
			list = append(list, s.certificates[at].Certificate)
		} else if _, named := s.keys[i].attribute(oidLocalKeyID); !named && i == 0 && len(s.certificates) > 0 && len(s.skipped) == 0 {
			list = append(list, s.certificates[0].Certificate)
		}
	}
	return list
}

// identities returns the private keys with their chains. A key has the password of the store, or
// keyPassword.
func (s *pkcs12Store) identities(keyPassword string) ([]tls.Certificate, error) {
	ofKeys := newPassword(keyPassword)
	return usableIdentities(len(s.keys), func(i int) (one tls.Certificate, err error) {
		var key any
		if bag := &s.keys[i]; bag.Type.String() == oidPlainKeyBag {
			key, err = parseKey(bag.Content.Bytes)
		} else if key, err = s.password.openKey(bag.Content.Bytes); err == errPassword && keyPassword != "" {
			key, err = ofKeys.openKey(bag.Content.Bytes)
		}
		switch {
		case err == errPassword && s.password.text == "":
			return one, errNoPass
		case err == errPassword:
			return one, errors.New("the private key has another password than the store, and ssl.key.password is missing or wrong")
		case err != nil:
			return one, err
		}
		at := s.own(&s.keys[i])
		if at < 0 || !fits(key, s.certificates[at].Certificate) {
			at = slices.IndexFunc(s.certificates, func(c bagCertificate) bool { return fits(key, c.Certificate) })
		}
		if at < 0 && len(s.skipped) > 0 {
			return one, s.skipped[0]
		}
		return identity(key, s.chain(at))
	})
}

// maxChain is the largest number of certificates in the chain of a key.
const maxChain = 32

// chain returns the certificate with that index, followed by its issuers.
func (s *pkcs12Store) chain(at int) (chain []*x509.Certificate) {
	for at >= 0 && len(chain) < maxChain {
		last := s.certificates[at].Certificate
		chain = append(chain, last)
		issuer := last.Issuer.String() // as in Java, the encoding of a name does not count
		at = slices.IndexFunc(s.certificates, func(c bagCertificate) bool {
			sameKey := len(last.AuthorityKeyId) == 0 || len(c.SubjectKeyId) == 0 || bytes.Equal(last.AuthorityKeyId, c.SubjectKeyId)
			return sameKey && strings.EqualFold(c.subject, issuer) && !slices.ContainsFunc(chain, c.Equal)
		})
	}
	return chain
}
