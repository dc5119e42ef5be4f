// Package join admits new nodes to a secure cluster. A node that has the private key of the
// cluster's CA creates a token. The new node sends the token and a certificate request, and
// gets its certificate:
//
//	token, err := issuer.Invite(addresses, nodes, now)   // on a node with the CA
//	response := issuer.Respond(request, from, now)       // there, for each new node
//	identity, err := join.Ask(ctx, token, hosts)         // on the new node
//
// The exchange uses the controller listener of the first node, which all nodes can reach. The
// application protocol (ALPN) tells such a connection from those of the nodes, which show
// certificates. The new node sends the secret of the token only after the other side has proved with
// its certificate that it belongs to the CA in the token. The keys of both sides stay where
// they are.
package join

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"strings"
)

// Token admits new nodes to a cluster for a short time.
type Token struct {
	Authority [sha256.Size]byte // fingerprint of the certificate of the cluster's CA
	Secret    [secretSize]byte
	Addresses []string // controller listeners, host:port; one of them responds
}

const (
	// Prefix begins the text of each token.
	Prefix = "millrace-join-"

	secretSize   = 16
	checksumSize = 4
	version      = 1
)

var (
	errNoToken = errors.New("it is not a join token, which begins with " + Prefix)
	errCut     = errors.New("the join token is not complete, or has a wrong character; copy the whole token")
	errNewer   = errors.New("the join token is from a newer release of Millrace; upgrade this node first")
)

// String returns the text of the token. It is secret. Its bytes, before base64, are:
//
//	| version 1 | fingerprint 32 | secret 16 | addresses, separated by commas | checksum 4 |
func (t *Token) String() string {
	b := append([]byte{version}, t.Authority[:]...)
	b = append(b, t.Secret[:]...)
	b = append(b, strings.Join(t.Addresses, ",")...)
	sum := sha256.Sum256(b)
	return Prefix + base64.RawURLEncoding.EncodeToString(append(b, sum[:checksumSize]...))
}

// Parse reads the text of a token. Line breaks, blanks and quotes do not count, because terminals
// and editors add them. No error contains a part of the token.
func Parse(text string) (*Token, error) {
	text = strings.Trim(strings.Join(strings.Fields(strings.TrimPrefix(text, "\ufeff")), ""), `"'`)
	text, ok := strings.CutPrefix(text, Prefix)
	if !ok {
		return nil, errNoToken
	}
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(b) < 1+sha256.Size+secretSize+checksumSize {
		return nil, errCut
	}
	b, checksum := b[:len(b)-checksumSize], b[len(b)-checksumSize:]
	if sum := sha256.Sum256(b); string(sum[:checksumSize]) != string(checksum) {
		return nil, errCut
	}
	if b[0] != version {
		return nil, errNewer
	}
	t := new(Token)
	b = b[1+copy(t.Authority[:], b[1:]):]
	b = b[copy(t.Secret[:], b):]
	t.Addresses = strings.Split(string(b), ",")
	return t, nil
}
