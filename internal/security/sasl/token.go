package sasl

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	// Unlike encoding/json it compares names exactly (RFC 7519, section 7.3), and refuses a name
	// that occurs twice.
	"github.com/go-jose/go-jose/v4/json"
)

// TokenRules says which tokens of OAUTHBEARER are accepted.
type TokenRules struct {
	Issuer    string   // the token must have this issuer; "": any
	Audience  []string // the token must have one of them; none: any
	UserClaim string   // claim with the name of the user; default sub
	Skew      time.Duration
	// Unsigned accepts only tokens without a signature, which everybody can make. It is for
	// development.
	Unsigned bool
}

// maxKeyID is the longest id of a key in a token, in bytes.
const maxKeyID = 1000

// maxUser is the longest name of a user in a token, in bytes. The name is in each request that a
// broker forwards to the controller, and in the log.
const maxUser = 1024

// algorithms lists the allowed signatures. Those with a shared secret (HS256 and others) are
// missing: a public key would pass for the secret.
var algorithms = []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512,
	jose.ES256, jose.ES384, jose.ES512, jose.EdDSA}

// Keys is a set of public keys that sign tokens (JWKS, RFC 7517). It is immutable.
type Keys struct{ keys []jose.JSONWebKey }

// maxKeys is the largest number of keys in a set.
const maxKeys = 1000

// ParseKeys reads a set of keys. It skips keys that cannot sign tokens. The set may be empty,
// because a provider may withdraw all its keys.
func ParseKeys(b []byte) (*Keys, error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.Unmarshal(b, &set); err != nil {
		return nil, fmt.Errorf("the key set is not JSON: %w", err)
	}
	if set.Keys == nil {
		return nil, errors.New(`the key set has no list "keys"`)
	}
	if len(set.Keys) > maxKeys {
		return nil, fmt.Errorf("the key set has %d keys; the limit is %d", len(set.Keys), maxKeys)
	}
	k := &Keys{}
	for _, raw := range set.Keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(raw) != nil || !key.Valid() {
			continue
		}
		if key = key.Public(); key.Key != nil && (key.Use == "" || key.Use == "sig") { // a symmetric key has no public part
			k.keys = append(k.keys, key)
		}
	}
	return k, nil
}

// Empty reports whether the set has no key, so that it accepts no token.
func (k *Keys) Empty() bool { return k == nil || len(k.keys) == 0 }

// find returns the keys with the id. A token without an id may be signed by any key.
func (k *Keys) find(id string) []jose.JSONWebKey {
	if k == nil {
		return nil
	}
	var found []jose.JSONWebKey
	for _, key := range k.keys {
		if id == "" || key.KeyID == id {
			found = append(found, key)
		}
	}
	return found
}

// UnknownKeyError means that the key set has no key with the id in the token. A newer key set may
// have it.
type UnknownKeyError struct{ ID string }

func (e *UnknownKeyError) Error() string { return "no known key has the id " + quoted(e.ID) }

// claims are the parts of a token that are checked. The rest may have any form.
type claims struct {
	Issuer    string          `json:"iss"`
	Audience  json.RawMessage `json:"aud"`
	Expires   *float64        `json:"exp"`
	Issued    *float64        `json:"iat"`
	NotBefore *float64        `json:"nbf"`
}

// Verify checks signature, times, issuer and audience of a token. Errors never show the token.
func (r *TokenRules) Verify(keys *Keys, token Secret, now time.Time) (Session, error) {
	var payload []byte
	var err error
	if r.Unsigned {
		payload, err = unsigned(string(token))
	} else {
		payload, err = signed(keys, string(token))
	}
	if err != nil {
		return Session{}, err
	}
	var c claims
	var all map[string]json.RawMessage
	if json.Unmarshal(payload, &c) != nil || json.Unmarshal(payload, &all) != nil {
		return Session{}, errors.New("its claims are not a JSON object of the expected form")
	}
	return r.check(&c, all, now)
}

func (r *TokenRules) check(c *claims, all map[string]json.RawMessage, now time.Time) (Session, error) {
	s := Session{}
	seconds, skew := float64(now.UnixMilli())/1000, r.Skew.Seconds()
	switch {
	case c.Expires == nil || *c.Expires <= 0 || *c.Expires > math.MaxInt64/1000:
		return s, errors.New("it has no valid exp claim")
	case c.Issued == nil && !r.Unsigned:
		return s, errors.New("it has no iat claim")
	case seconds >= *c.Expires+skew:
		return s, fmt.Errorf("it expired at %s", clock(*c.Expires))
	case c.Issued != nil && *c.Issued > *c.Expires: // as in Kafka, a token may be issued in the future
		return s, fmt.Errorf("it was issued at %s, after its end at %s", clock(*c.Issued), clock(*c.Expires))
	case c.NotBefore != nil && *c.NotBefore > seconds+skew:
		return s, fmt.Errorf("it is not valid before %s", clock(*c.NotBefore))
	case r.Issuer != "" && c.Issuer != r.Issuer:
		return s, fmt.Errorf("its issuer is %s, expected %s", quoted(c.Issuer), quoted(r.Issuer))
	}
	if len(r.Audience) > 0 {
		got := texts(c.Audience)
		if !slices.ContainsFunc(r.Audience, func(a string) bool { return slices.Contains(got, a) }) {
			return s, fmt.Errorf("its audience is %s, expected one of %q", quoted(strings.Join(got, ",")), r.Audience)
		}
	}
	claim := cmp.Or(r.UserClaim, "sub")
	if json.Unmarshal(all[claim], &s.User) != nil || strings.TrimSpace(s.User) == "" {
		return Session{}, fmt.Errorf("it has no user: the claim %q is missing or not a text", claim)
	}
	if s.User = strings.TrimSpace(s.User); len(s.User) > maxUser {
		return Session{}, fmt.Errorf("the name of its user has %d bytes; the limit is %d", len(s.User), maxUser)
	}
	s.Expires = int64(*c.Expires * 1000)
	return s, nil
}

func clock(seconds float64) string { return time.Unix(int64(seconds), 0).UTC().Format(time.RFC3339) }

// texts returns a claim that is one text or a list of them.
func texts(raw json.RawMessage) []string {
	var one string
	if json.Unmarshal(raw, &one) == nil {
		return []string{one}
	}
	var all []string
	if json.Unmarshal(raw, &all) != nil {
		return nil
	}
	return all
}

// signed returns the payload of a token with a valid signature.
func signed(keys *Keys, token string) ([]byte, error) {
	parsed, err := jose.ParseSignedCompact(token, algorithms)
	if err != nil {
		// The error of the library may quote parts of the token.
		return nil, errors.New("it is not a signed JWT, or its algorithm is not allowed")
	}
	id := parsed.Signatures[0].Header.KeyID
	if len(id) > maxKeyID {
		return nil, fmt.Errorf("the id of its key has %d bytes; the limit is %d", len(id), maxKeyID)
	}
	found := keys.find(id)
	if len(found) == 0 {
		return nil, &UnknownKeyError{id}
	}
	for i := range found {
		if only := found[i].Algorithm; only != "" && only != parsed.Signatures[0].Header.Algorithm {
			continue
		}
		if payload, err := parsed.Verify(&found[i]); err == nil {
			return payload, nil
		}
	}
	return nil, errors.New("its signature is wrong")
}

// unsigned returns the payload of a token with the algorithm none.
func unsigned(token string) ([]byte, error) {
	parts := strings.Split(token, ".")
	if len(parts) != 3 || parts[2] != "" {
		return nil, errors.New("it is not an unsigned JWT, and the development setting for unsigned tokens is on")
	}
	var header struct {
		Algorithm string `json:"alg"`
	}
	text, err := base64.RawURLEncoding.DecodeString(parts[0])
	if err != nil || json.Unmarshal(text, &header) != nil || header.Algorithm != "none" {
		return nil, errors.New("its header does not say that it is unsigned")
	}
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil {
		return nil, errors.New("its payload is not base64")
	}
	return payload, nil
}

// UnsignedToken returns a token without a signature, for development and tests.
func UnsignedToken(user string, issued, expires time.Time) Secret {
	claims, err := json.Marshal(map[string]any{"sub": user, "iat": issued.Unix(), "exp": expires.Unix()})
	if err != nil {
		panic(err) // texts and numbers only
	}
	encode := base64.RawURLEncoding.EncodeToString
	return Secret(encode([]byte(`{"alg":"none"}`)) + "." + encode(claims) + ".")
}
