package certs

import (
	"bytes"
	"cmp"
	"crypto/sha1" // the format prescribes SHA-1
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf16"
)

// JKS is the content of a Java keystore in its own format:
//
//	0          4         8
//	| feedfeed | version | count | entries | SHA-1 of the password, "Mighty Aphrodite" and all before |
//
//	key entry          | 1 | alias | date, 8 | size | EncryptedPrivateKeyInfo | count | certificates |
//	trusted entry      | 2 | alias | date, 8 | certificate |
//	certificate        | type, version 2 only | size | DER |
//
// Numbers are big-endian and have 4 bytes. A text has its length in 2 bytes. A JCEKS store begins
// with cececece, and has another encryption of keys.
type JKS struct {
	Keys    []JKSKey // sorted by alias
	Trusted []*x509.Certificate
	skipped []error // errors of trusted certificates that cannot be parsed
}

// JKSKey is a private key, which is still encrypted, with its chain.
type JKSKey struct {
	Alias  string
	sealed []byte
	Chain  []*x509.Certificate
}

var (
	errJKSCut      = errors.New("the JKS store is damaged: it ends too early")
	errJKSPassword = errors.New("the password is wrong, or the JKS store is damaged")
)

const jksSum = sha1.Size

// ParseJKS reads a store. Without a password it does not check the sum at the end.
func ParseJKS(b []byte, password string) (*JKS, error) {
	if len(b) < 12+jksSum || formatOf(b) != jksFormat {
		return nil, errJKSCut
	}
	body, sum := b[:len(b)-jksSum], b[len(b)-jksSum:]
	if password != "" {
		h := sha1.New()
		for _, p := range [][]byte{utf16Bytes(password), []byte("Mighty Aphrodite"), body} {
			_, _ = h.Write(p) // never fails
		}
		if subtle.ConstantTimeCompare(h.Sum(nil), sum) != 1 {
			return nil, errJKSPassword
		}
	}
	r := jksReader{rest: body[4:]}
	version := r.number()
	if version != 1 && version != 2 {
		return nil, fmt.Errorf("the JKS store has version %d; 1 and 2 are supported", version)
	}
	r.typed = version == 2
	store := new(JKS)
	for count := r.number(); count > 0 && r.err == nil; count-- {
		kind, alias := r.number(), string(r.text())
		r.take(8)
		switch {
		case r.err != nil:
		case kind == 1:
			key := JKSKey{Alias: alias, sealed: r.take(int(r.number()))}
			for n := r.number(); n > 0 && r.err == nil; n-- {
				c, err := r.certificate(alias)
				key.Chain, r.err = append(key.Chain, c), cmp.Or(r.err, err)
			}
			store.Keys = append(store.Keys, key)
		case kind == 2:
			if c, err := r.certificate(alias); err != nil {
				store.skipped = append(store.skipped, err)
			} else {
				store.Trusted = append(store.Trusted, c)
			}
		case kind == 3:
			r.err = errors.New(
				"the JCEKS store has a secret key, which is a serialized Java object; convert the store with keytool -importkeystore -deststoretype PKCS12")
		default:
			r.err = fmt.Errorf("the JKS store has an entry of the unknown kind %d", kind)
		}
	}
	if r.err != nil {
		return nil, r.err
	}
	slices.SortStableFunc(store.Keys, func(a, b JKSKey) int { return strings.Compare(a.Alias, b.Alias) })
	return store, nil
}

// jksReader reads the parts of a store and keeps the first error.
type jksReader struct {
	rest  []byte
	typed bool // certificates have a type
	err   error
}

func (r *jksReader) take(n int) []byte {
	if r.err != nil || n < 0 || n > len(r.rest) {
		r.err = cmp.Or(r.err, errJKSCut)
		return nil
	}
	p := r.rest[:n:n]
	r.rest = r.rest[n:]
	return p
}

func (r *jksReader) number() uint32 {
	if p := r.take(4); p != nil {
		return binary.BigEndian.Uint32(p)
	}
	return 0
}

func (r *jksReader) text() []byte {
	if p := r.take(2); p != nil {
		return r.take(int(binary.BigEndian.Uint16(p)))
	}
	return nil
}

// certificate reads a certificate. The reader can go on after one that cannot be parsed.
func (r *jksReader) certificate(alias string) (*x509.Certificate, error) {
	if r.typed {
		if kind := r.text(); r.err == nil && !bytes.Equal(kind, []byte("X.509")) {
			r.err = fmt.Errorf("the certificate of %.60q is %.60q, not X.509", alias, kind)
		}
	}
	c, err := x509.ParseCertificate(r.take(int(r.number())))
	if err != nil {
		return nil, fmt.Errorf("the certificate of %.60q: %w", alias, err)
	}
	return c, nil
}

// Identities decrypts the private keys that TLS can use.
func (s *JKS) Identities(text string) ([]tls.Certificate, error) {
	p := newPassword(text)
	return usableIdentities(len(s.Keys), func(i int) (tls.Certificate, error) {
		key, err := s.Keys[i].open(p)
		if err == errPassword {
			err = errors.New("ssl.key.password is wrong")
		}
		if err != nil {
			return tls.Certificate{}, fmt.Errorf("the private key %.60q: %w", s.Keys[i].Alias, err)
		}
		return identity(key, s.Keys[i].Chain)
	})
}

// jksCipher is Sun's own encryption of private keys.
var jksCipher = asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 42, 2, 17, 1, 1}

// open decrypts the key. Its bytes are XORed with a chain of SHA-1 sums, which begins with a salt:
//
//	| salt, 20 | key | SHA-1 of password and key |
func (k *JKSKey) open(p *password) (any, error) {
	var info encryptedKey
	if rest, err := asn1.Unmarshal(k.sealed, &info); err != nil || len(rest) > 0 {
		return nil, errors.New("it is damaged")
	}
	if !info.Algorithm.Algorithm.Equal(jksCipher) {
		return p.openKey(k.sealed) // the key comes from a JCEKS store
	}
	if len(info.Data) < 2*sha1.Size {
		return nil, errors.New("it is damaged")
	}
	secret := utf16Bytes(p.text)
	hash := func(p []byte) []byte {
		s := sha1.Sum(append(slices.Clip(secret), p...))
		return s[:]
	}
	link := info.Data[:sha1.Size]
	sealed := info.Data[sha1.Size : len(info.Data)-sha1.Size]
	sum := info.Data[len(info.Data)-sha1.Size:]
	plain := make([]byte, len(sealed))
	for at := 0; at < len(sealed); at += sha1.Size {
		link = hash(link)
		subtle.XORBytes(plain[at:], sealed[at:min(at+sha1.Size, len(sealed))], link)
	}
	if subtle.ConstantTimeCompare(hash(plain), sum) != 1 {
		return nil, errPassword
	}
	return parseKey(plain)
}

// utf16Bytes returns a text as Java's characters.
func utf16Bytes(text string) (b []byte) {
	for _, unit := range utf16.Encode([]rune(text)) {
		b = binary.BigEndian.AppendUint16(b, unit)
	}
	return b
}
