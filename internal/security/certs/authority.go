package certs

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"slices"
	"time"
)

// Authority is a small certificate authority, for clusters whose users have none.
type Authority struct {
	Certificate *x509.Certificate
	key         crypto.Signer
}

// Years for which new certificates are valid. Nobody renews the CA of a small cluster, and
// its nodes get new certificates from it.
const (
	caYears   = 30
	nodeYears = 10
)

// clockSkew is how far the clocks of clients may be behind.
const clockSkew = time.Hour

// NewAuthority creates a CA with a new private key.
func NewAuthority(name string, now time.Time) (*Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	a := &Authority{key: key}
	a.Certificate, err = a.sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: now.Add(-clockSkew), NotAfter: now.AddDate(caYears, 0, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}, key.Public())
	return a, err
}

// ParseAuthority reads the PEM text that Secret has returned.
func ParseAuthority(text []byte) (*Authority, error) {
	one, err := pemIdentity(text, "")
	if err != nil {
		return nil, err
	}
	key, ok := one.PrivateKey.(crypto.Signer)
	if !ok || !one.Leaf.IsCA {
		return nil, errors.New("it is not a certificate authority")
	}
	return &Authority{Certificate: one.Leaf, key: key}, nil
}

// FindAuthority returns the CA that a private key belongs to. Both arguments are PEM text.
// There are several certificates while a cluster changes to a new CA. trusted has all of
// them, without any other text.
func FindAuthority(key, certificates []byte) (a *Authority, trusted []byte, err error) {
	list, skipped, err := pemCertificates(certificates)
	if err != nil || len(skipped) > 0 {
		return nil, nil, errors.Join(append(skipped, err)...)
	}
	err = errors.New("there is no certificate")
	for _, c := range list {
		trusted = append(trusted, certificateText(c)...)
		var one *Authority
		// After a renewal two certificates have the same key.
		if one, err = ParseAuthority(slices.Concat(certificateText(c), key)); err == nil && one.Certificate.Equal(c) &&
			(a == nil || c.NotAfter.After(a.Certificate.NotAfter)) {
			a = one
		}
	}
	if a == nil {
		return nil, nil, cmp.Or(err, errors.New("the key belongs to none of the certificates"))
	}
	return a, trusted, nil
}

// Key returns the private key as PEM text.
func (a *Authority) Key() ([]byte, error) { return keyText(a.key) }

// Public returns the certificate of the CA as PEM text. Clients trust it.
func (a *Authority) Public() []byte { return certificateText(a.Certificate) }

// Secret returns the private key and the certificate as PEM text.
func (a *Authority) Secret() ([]byte, error) {
	key, err := keyText(a.key)
	return append(key, a.Public()...), err
}

// Issue creates a private key with a certificate, for a server and for a client. The result is PEM
// text with the certificate of the CA at the end. hosts are names and addresses.
func (a *Authority) Issue(subject pkix.Name, hosts []string, now time.Time) ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	chain, err := a.certify(key.Public(), subject, hosts, now)
	if err != nil {
		return nil, err
	}
	text, err := keyText(key)
	return append(text, chain...), err
}

// certify creates the certificate for the public key of a server and client. The result is PEM text
// with the certificate of the CA at the end.
func (a *Authority) certify(key crypto.PublicKey, subject pkix.Name, hosts []string, now time.Time) ([]byte, error) {
	c := &x509.Certificate{
		Subject: subject, NotBefore: now.Add(-clockSkew), NotAfter: now.AddDate(nodeYears, 0, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	if end := a.Certificate.NotAfter; end.Before(c.NotAfter) {
		c.NotAfter = end // clients refuse it from then on, and the warnings of its expiry must say so
	}
	c.DNSNames, c.IPAddresses = split(hosts)
	signed, err := a.sign(c, key)
	if err != nil {
		return nil, err
	}
	return append(certificateText(signed), a.Public()...), nil
}

// split divides hosts into names and addresses.
func split(hosts []string) (names []string, addresses []net.IP) {
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			addresses = append(addresses, ip)
		} else {
			names = append(names, host)
		}
	}
	return names, addresses
}

// sign creates the certificate for a key. The CA's own is signed by itself.
func (a *Authority) sign(c *x509.Certificate, key crypto.PublicKey) (*x509.Certificate, error) {
	var err error
	if c.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120)); err != nil {
		return nil, err
	}
	parent := cmp.Or(a.Certificate, c)
	der, err := x509.CreateCertificate(rand.Reader, c, parent, key, a.key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

func certificateText(c *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
}

func keyText(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}
