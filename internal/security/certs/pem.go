package certs

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/millrace/millrace/internal/base/textfile"
)

// plainText returns PEM text in one encoding. Text from an environment variable may have \n in the
// place of line ends, and editors of Windows write UTF-16.
func plainText(b []byte) []byte {
	b = []byte(textfile.Decode(string(b)))
	return bytes.ReplaceAll(bytes.ReplaceAll(b, []byte(`\r`), nil), []byte(`\n`), []byte("\n"))
}

// blocks returns the PEM blocks of a text. Unlike encoding/pem it accepts blocks on a single line, as
// they are in properties files, and blanks around the lines.
func blocks(text []byte) (list []*pem.Block, err error) {
	const (
		begin  = "-----BEGIN "
		end    = "-----END "
		dashes = "-----"
	)
	rest := string(plainText(text))
	for {
		_, after, found := strings.Cut(rest, begin)
		if !found {
			return list, nil
		}
		kind, body, found := strings.Cut(after, dashes)
		if !found {
			return nil, errors.New("a PEM block has no end")
		}
		if !isKind(kind) {
			return nil, errors.New("the first line of a PEM block is damaged")
		}
		body, after, found = strings.Cut(body, end+kind+dashes)
		if !found {
			return nil, fmt.Errorf("the PEM block %q has no end", kind)
		}
		rest = after
		if strings.Contains(body, "Proc-Type:") { // the old encryption has headers
			block, _ := pem.Decode([]byte(begin + kind + dashes + body + end + kind + dashes + "\n"))
			if block == nil {
				return nil, fmt.Errorf("the PEM block %q is damaged", kind)
			}
			list = append(list, block)
			continue
		}
		der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(body), ""))
		if err != nil {
			return nil, fmt.Errorf("the PEM block %q is damaged: %w", kind, err)
		}
		list = append(list, &pem.Block{Type: kind, Bytes: der})
	}
}

// isKind reports whether a text can be the kind of a PEM block. Otherwise dashes are missing, and the
// text may have a part of a private key, which must not get into an error.
func isKind(text string) bool {
	return len(text) <= 40 && strings.Trim(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789. ") == ""
}

func isCertificate(b *pem.Block) bool {
	return b.Type == "CERTIFICATE" || b.Type == "X509 CERTIFICATE" || b.Type == "TRUSTED CERTIFICATE"
}

// pemCertificates returns all certificates of a text. skipped has the errors of those that cannot be
// parsed. It returns an error if no other is left.
func pemCertificates(text []byte) (list []*x509.Certificate, skipped []error, err error) {
	all, err := blocks(text)
	if err != nil {
		return nil, nil, err
	}
	for _, b := range all {
		if !isCertificate(b) {
			continue
		}
		var first asn1.RawValue
		if _, err := asn1.Unmarshal(b.Bytes, &first); err == nil { // openssl may append the uses that it trusts
			b.Bytes = first.FullBytes
		}
		if one, err := x509.ParseCertificate(b.Bytes); err != nil {
			skipped = append(skipped, fmt.Errorf("certificate %d: %w", len(list)+len(skipped)+1, err))
		} else {
			list = append(list, one)
		}
	}
	return someCertificates(list, skipped, errors.New("it has no certificates"))
}

// pemIdentity returns the private key of a text with its chain.
func pemIdentity(text []byte, password string) (tls.Certificate, error) {
	var none tls.Certificate
	all, err := blocks(text)
	if err != nil {
		return none, err
	}
	var key any
	for _, b := range all {
		if !strings.HasSuffix(b.Type, "PRIVATE KEY") {
			continue
		}
		if key != nil {
			return none, errors.New("it has more than one private key")
		}
		if key, err = pemKey(b, password); err != nil {
			return none, err
		}
	}
	if key == nil {
		return none, errNoKey
	}
	chain, skipped, err := pemCertificates(text)
	if len(skipped) > 0 { // a chain must be whole
		err = skipped[0]
	}
	if err != nil {
		return none, err
	}
	return identity(key, chain)
}

func pemKey(b *pem.Block, password string) (any, error) {
	der := b.Bytes
	//lint:ignore SA1019 old keys have this encryption
	if x509.IsEncryptedPEMBlock(b) {
		if password == "" {
			return nil, errKeyPassword
		}
		var err error
		//lint:ignore SA1019 see above
		if der, err = x509.DecryptPEMBlock(b, []byte(password)); err != nil {
			return nil, errWrongKeyPassword
		}
	}
	if b.Type == "ENCRYPTED PRIVATE KEY" {
		if password == "" {
			return nil, errKeyPassword
		}
		return openPKCS8(der, password)
	}
	return parseKey(der)
}

// openPKCS8 decrypts a key. Its errors name the setting.
func openPKCS8(der []byte, password string) (any, error) {
	key, err := newPassword(password).openKey(der)
	if err == errPassword {
		return nil, errWrongKeyPassword
	}
	if err != nil {
		return nil, fmt.Errorf("the private key cannot be decrypted: %w", err)
	}
	return key, nil
}

var (
	errKeyPassword      = errors.New("the private key is encrypted; set ssl.key.password")
	errWrongKeyPassword = errors.New(
		"the private key cannot be decrypted: ssl.key.password is wrong, or its encryption is not supported (openssl pkcs8 -topk8 converts it)")
)

var errKeyKind = errors.New("the private key must be RSA, Ed25519, or EC on P-256, P-384 or P-521")

// otherKeys has the names of the kinds of keys that Go's TLS cannot use.
var otherKeys = map[string]string{
	"1.2.840.10040.4.1":     "DSA, the default of older keytools; use -keyalg RSA",
	"1.2.840.113549.1.1.10": "RSASSA-PSS",
	"1.2.840.10045.2.1":     "EC on another curve",
	"1.3.101.113":           "Ed448",
}

// parseKey reads a private key in one of its three forms: PKCS#8, PKCS#1 and SEC1.
func parseKey(der []byte) (any, error) {
	key, err := x509.ParsePKCS8PrivateKey(der)
	if err == nil {
		return key, nil
	}
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return key, nil
	}
	var plain plainKey
	if _, failed := asn1.Unmarshal(der, &plain); failed == nil {
		return nil, fmt.Errorf("%w (got %.60s)", errKeyKind, cmp.Or(otherKeys[plain.Algorithm.Algorithm.String()], plain.Algorithm.Algorithm.String()))
	}
	return nil, fmt.Errorf("the private key cannot be read: %w", err)
}

// fits reports whether the certificate is for the private key.
func fits(key any, c *x509.Certificate) bool {
	signer, ok := key.(crypto.Signer)
	if !ok {
		return false
	}
	public, ok := signer.Public().(interface{ Equal(crypto.PublicKey) bool })
	return ok && public.Equal(c.PublicKey)
}
