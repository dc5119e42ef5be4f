// Package delegation has Kafka's delegation tokens (KIP-48): their secrets, the four requests that
// manage them, their credentials for SCRAM, and the removal of expired ones.
//
// A token lets a program act as a user without the password or the keytab of that user. The cluster
// image has everything about a token except its secret (meta.Token). The secret is HMAC-SHA-512 of
// the id under the key in delegation.token.secret.key, so each node with that key can derive it.
//
// No error of this package contains a secret, or an id that a client has sent.
package delegation

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"sync"

	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Tokens has the settings of a node for delegation tokens. Any goroutine may use it.
type Tokens struct {
	key         sasl.Secret // "": the node has no tokens
	lifetime    int64       // ms from a creation or a renewal to the expiry
	maxLifetime int64       // ms from the creation to the latest expiry

	mu sync.Mutex
	// credentials saves milliseconds for each further login. All workers of a job use one token.
	credentials map[credentialKey]sasl.Credential
}

type credentialKey struct {
	id        string
	mechanism sasl.Scram
}

// maxCredentials limits Tokens.credentials, which is emptied when it is full.
const maxCredentials = 4096

// keySetting is the name of the setting with the key, for messages.
const keySetting = "delegation.token.secret.key"

// New returns the tokens of a node. An empty key turns them off. The lifetimes are in ms.
func New(key sasl.Secret, lifetime, maxLifetime int64) *Tokens {
	return &Tokens{key: key, lifetime: lifetime, maxLifetime: maxLifetime}
}

// Enabled reports whether the node has a key.
func (ts *Tokens) Enabled() bool { return ts.key != "" }

// secretOf returns the secret for the id of a token.
func (ts *Tokens) secretOf(id string) []byte {
	h := hmac.New(sha512.New, []byte(ts.key))
	h.Write([]byte(id))
	return h.Sum(nil)
}

// digestOf returns meta.Token.Digest for a secret.
func digestOf(secret []byte) wire.UUID {
	sum := sha256.Sum256(secret)
	return wire.UUID(sum[:len(wire.UUID{})])
}

// ownSecret returns the secret of a token. ok is false if the token was created with another key.
func (ts *Tokens) ownSecret(t *meta.Token) (secret []byte, ok bool) {
	secret = ts.secretOf(t.ID)
	return secret, digestOf(secret) == t.Digest
}

// Credential returns the credential and the session for a login with a token. now is in ms since
// 1970. The first call for a token computes for some milliseconds.
func (ts *Tokens) Credential(im *meta.Image, m sasl.Scram, id string, now int64) (sasl.Credential, sasl.Session, error) {
	t := im.Token(id)
	secret, err := ts.secretForLogin(t, now)
	if err != nil {
		return sasl.Credential{}, sasl.Session{}, err
	}
	key := credentialKey{t.ID, m}
	ts.mu.Lock()
	c, ok := ts.credentials[key]
	ts.mu.Unlock()
	if !ok {
		salt := sasl.NewSalt()
		c = m.Credential(m.Salted(sasl.Secret(base64.StdEncoding.EncodeToString(secret)), salt, sasl.MinIterations), salt, sasl.MinIterations)
		ts.mu.Lock()
		if ts.credentials == nil || len(ts.credentials) >= maxCredentials {
			ts.credentials = map[credentialKey]sasl.Credential{}
		}
		ts.credentials[key] = c
		ts.mu.Unlock()
	}
	return c, sasl.Session{User: t.Owner, Expires: t.Expires, TokenID: t.ID}, nil
}

// secretForLogin returns the secret of a token, or the reason why it allows no login. t may be nil.
func (ts *Tokens) secretForLogin(t *meta.Token, now int64) ([]byte, error) {
	switch {
	case !ts.Enabled():
		return nil, errors.New("the client has a delegation token, and this node has no " + keySetting)
	case t == nil:
		return nil, errors.New("the delegation token does not exist; it may have expired, and the user name must be its id")
	case t.Expired(now):
		return nil, fmt.Errorf("a delegation token of %q has expired %d ms ago", t.Owner, now-t.Expires)
	}
	secret, ok := ts.ownSecret(t)
	if !ok {
		return nil, fmt.Errorf("a delegation token of %q was created with another %s than this node has; all brokers and controllers need the same",
			t.Owner, keySetting)
	}
	return secret, nil
}
