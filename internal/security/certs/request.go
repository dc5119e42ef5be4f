package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Request asks a CA on another machine for a certificate. The private key stays here.
type Request struct {
	DER []byte // a PKCS#10 request, which is not secret
	key *ecdsa.PrivateKey
}

// NewRequest creates a private key and the request for its certificate. hosts are names and
// addresses of this machine.
func NewRequest(hosts []string) (*Request, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	asked := new(x509.CertificateRequest)
	asked.DNSNames, asked.IPAddresses = split(hosts)
	der, err := x509.CreateCertificateRequest(rand.Reader, asked, key)
	return &Request{DER: der, key: key}, err
}

// Sign responds to a Request. The names of the request apply, and hosts are added. Everything else
// is chosen here, so that a request cannot ask for another CA or for another subject.
func (a *Authority) Sign(request []byte, subject pkix.Name, hosts []string, now time.Time) (chain []byte, err error) {
	asked, err := x509.ParseCertificateRequest(request)
	if err != nil {
		return nil, err
	}
	if _, ok := asked.PublicKey.(*ecdsa.PublicKey); !ok {
		return nil, errors.New("the key is not an ECDSA key")
	}
	if err := asked.CheckSignature(); err != nil {
		return nil, err
	}
	all := Names(&x509.Certificate{DNSNames: asked.DNSNames, IPAddresses: asked.IPAddresses})
	for _, host := range hosts {
		if !slices.Contains(all, host) {
			all = append(all, host)
		}
	}
	return a.certify(asked.PublicKey, subject, all, now)
}

// Identity joins the private key of the request with the result of Authority.Sign. The result is
// PEM text, as that of Authority.Issue. authority is the fingerprint of the CA that is expected.
func (r *Request) Identity(chain []byte, authority [sha256.Size]byte) (identity, trusted []byte, err error) {
	list, _, err := pemCertificates(chain)
	if err != nil {
		return nil, nil, err
	}
	if !fits(r.key, list[0]) {
		return nil, nil, errors.New("the certificate is for another key")
	}
	root, err := CheckIssuer(list, authority)
	if err != nil {
		return nil, nil, err
	}
	key, err := keyText(r.key)
	trusted = certificateText(root)
	return append(append(key, certificateText(list[0])...), trusted...), trusted, err
}

// Fingerprint identifies the certificate of a CA.
func Fingerprint(c *x509.Certificate) [sha256.Size]byte { return sha256.Sum256(c.Raw) }

// FingerprintOf returns the fingerprint of the first certificate in a PEM text.
func FingerprintOf(text []byte) (sum [sha256.Size]byte, err error) {
	list, _, err := pemCertificates(text)
	if err != nil {
		return sum, err
	}
	return Fingerprint(list[0]), nil
}

// ErrAuthority is a certificate of another CA than the expected one.
var ErrAuthority = errors.New("the certificate is from another certificate authority")

// CheckIssuer checks that the first certificate of a chain is valid and that the CA with the
// fingerprint has signed it. It returns the certificate of the CA, which is in the chain.
func CheckIssuer(chain []*x509.Certificate, authority [sha256.Size]byte) (root *x509.Certificate, err error) {
	for _, c := range chain[1:] {
		if Fingerprint(c) == authority {
			root = c
		}
	}
	if root == nil {
		return nil, ErrAuthority
	}
	if _, err := chain[0].Verify(x509.VerifyOptions{Roots: pool([]*x509.Certificate{root})}); err != nil {
		return nil, fmt.Errorf("the certificate of the other node is not valid: %w", err)
	}
	return root, nil
}

// Pinned returns the configuration for a connection to a server of the CA with the
// fingerprint. The name of the server does not count. protocol is the application protocol (ALPN).
func Pinned(authority [sha256.Size]byte, protocol string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		NextProtos: []string{protocol},
		// CheckIssuer does the checks, because only the fingerprint of the CA is known.
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			_, err := CheckIssuer(s.PeerCertificates, authority)
			return err
		},
	}
}

// Newcomers returns the configuration with which a server of the CA talks to clients that
// have no certificate yet. It accepts only the application protocol.
func Newcomers(server *tls.Config, protocol string) *tls.Config {
	return &tls.Config{Certificates: server.Certificates, MinVersion: tls.VersionTLS13, NextProtos: []string{protocol}, SessionTicketsDisabled: true}
}
