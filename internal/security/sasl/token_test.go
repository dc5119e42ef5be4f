package sasl

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
)

type object = map[string]any

// sign returns a signed token.
func sign(t testing.TB, algorithm jose.SignatureAlgorithm, key any, id string, claims any) Secret {
	t.Helper()
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: key}, (&jose.SignerOptions{}).WithHeader("kid", id))
	if err != nil {
		t.Fatal(err)
	}
	payload, err := json.Marshal(claims)
	if err != nil {
		t.Fatal(err)
	}
	signed, err := signer.Sign(payload)
	if err != nil {
		t.Fatal(err)
	}
	text, err := signed.CompactSerialize()
	if err != nil {
		t.Fatal(err)
	}
	return Secret(text)
}

func keySet(t testing.TB, keys ...jose.JSONWebKey) *Keys {
	t.Helper()
	b, err := json.Marshal(jose.JSONWebKeySet{Keys: keys})
	if err != nil {
		t.Fatal(err)
	}
	set, err := ParseKeys(b)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

func TestTokens(t *testing.T) {
	own, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	other, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	keys := keySet(t, jose.JSONWebKey{Key: &own.PublicKey, KeyID: "1"}, jose.JSONWebKey{Key: public, KeyID: "2", Use: "sig"})
	rules := TokenRules{Issuer: "https://id", Audience: []string{"kafka", "x"}, Skew: 30 * time.Second}
	now := time.Unix(1_800_000_000, 0)
	claims := func(change ...any) object {
		c := object{"sub": "alice", "iss": "https://id", "aud": "kafka", "iat": now.Unix(), "exp": now.Unix() + 60}
		for i := 0; i < len(change); i += 2 {
			c[change[i].(string)] = change[i+1]
			if change[i+1] == nil {
				delete(c, change[i].(string))
			}
		}
		return c
	}
	for name, c := range map[string]struct {
		token Secret
		want  string
	}{
		"good":                 {sign(t, jose.ES256, own, "1", claims()), ""},
		"another algorithm":    {sign(t, jose.EdDSA, private, "2", claims()), ""},
		"several audiences":    {sign(t, jose.ES256, own, "1", claims("aud", []string{"a", "x"})), ""},
		"no id of the key":     {sign(t, jose.ES256, own, "", claims()), ""},
		"within the skew":      {sign(t, jose.ES256, own, "1", claims("exp", now.Unix()-29, "iat", now.Unix()-60)), ""},
		"issued in the future": {sign(t, jose.ES256, own, "1", claims("iat", now.Unix()+50)), ""},
		"forged":               {sign(t, jose.ES256, other, "1", claims()), "signature"},
		"unknown key":          {sign(t, jose.ES256, other, "3", claims()), "no known key"},
		"long id":              {sign(t, jose.ES256, own, strings.Repeat("k", 1001), claims()), "limit"},
		"expired":              {sign(t, jose.ES256, own, "1", claims("exp", now.Unix()-30)), "expired"},
		"no end":               {sign(t, jose.ES256, own, "1", claims("exp", nil)), "exp"},
		"no begin":             {sign(t, jose.ES256, own, "1", claims("iat", nil)), "iat"},
		"issued after its end": {sign(t, jose.ES256, own, "1", claims("iat", now.Unix()+1e6)), "after its end"},
		"not before":           {sign(t, jose.ES256, own, "1", claims("nbf", now.Unix()+31)), "before"},
		"another issuer":       {sign(t, jose.ES256, own, "1", claims("iss", "https://id/")), "issuer"},
		"another audience":     {sign(t, jose.ES256, own, "1", claims("aud", "web")), "audience"},
		"no audience":          {sign(t, jose.ES256, own, "1", claims("aud", nil)), "audience"},
		"no user":              {sign(t, jose.ES256, own, "1", claims("sub", " ")), "user"},
		"long user":            {sign(t, jose.ES256, own, "1", claims("sub", strings.Repeat("<", 1025))), "limit"},
		"user is a number":     {sign(t, jose.ES256, own, "1", claims("sub", 7)), "user"},
		"shared secret":        {sign(t, jose.HS256, []byte(strings.Repeat("k", 32)), "1", claims()), "algorithm"},
		"unsigned":             {UnsignedToken("alice", now, now.Add(time.Minute)), "not a signed JWT"},
		"text":                 {"alice", "not a signed JWT"},
		"claims are a list":    {sign(t, jose.ES256, own, "1", []int{1}), "claims"},
		"exp is not a number":  {sign(t, jose.ES256, own, "1", claims("exp", "tomorrow")), "claims"},
	} {
		s, err := rules.Verify(keys, c.token, now)
		switch {
		case c.want == "" && (err != nil || s.User != "alice" || s.Expires == 0):
			t.Errorf("%s: %+v %v", name, s, err)
		case c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), string(c.token))):
			t.Errorf("%s: %v, want an error with %q", name, err, c.want)
		case c.want != "" && s != (Session{}):
			t.Errorf("%s: a session in spite of the error: %+v", name, s)
		}
		if unknown := (*UnknownKeyError)(nil); errors.As(err, &unknown) != (name == "unknown key") {
			t.Errorf("%s: %T", name, err)
		}
	}
	s, err := (&TokenRules{UserClaim: "client"}).Verify(keys, sign(t, jose.ES256, own, "1", claims("client", "app")), now)
	if err != nil || s.User != "app" {
		t.Errorf("another claim for the user: %+v %v", s, err)
	}
	if _, err := rules.Verify(nil, sign(t, jose.ES256, own, "1", claims()), now); err == nil {
		t.Error("without keys a token is accepted")
	}
}

func TestUnsignedTokensNeedTheirSetting(t *testing.T) {
	now := time.Now()
	dev := TokenRules{Unsigned: true}
	if s, err := dev.Verify(nil, UnsignedToken("alice", now, now.Add(time.Minute)), now); err != nil || s.User != "alice" {
		t.Errorf("%+v %v", s, err)
	}
	if _, err := dev.Verify(nil, UnsignedToken("alice", now, now.Add(-time.Minute)), now); err == nil {
		t.Error("an expired token is accepted")
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := dev.Verify(nil, sign(t, jose.ES256, key, "1", object{"sub": "a", "exp": now.Unix() + 60}), now); err == nil {
		t.Error("a signature that nobody checks is accepted")
	}
}

func TestKeySets(t *testing.T) {
	for text, want := range map[string]string{
		`{}`:          `no list "keys"`,
		`{"KEYS":[]}`: `no list "keys"`,
		`x`:           "not JSON",
		`{"keys":[` + strings.Repeat("0,", maxKeys) + `0]}`: "limit",
	} {
		if _, err := ParseKeys([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60s: %v, want %q", text, err, want)
		}
	}
}

func TestKeySetWithoutUsableKeysIsEmpty(t *testing.T) {
	for _, text := range []string{`{"keys":[]}`, `{"keys":[{"kty":"oct","k":"AAAA","kid":"1"}]}`, `{"keys":[{"kty":"new"},{"kty":"RSA","n":"","e":""}]}`} {
		if keys, err := ParseKeys([]byte(text)); err != nil || !keys.Empty() {
			t.Errorf("%s: %v, %v", text, keys, err)
		}
	}
}

func TestNamesOfClaimsAreExact(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	keys := keySet(t, jose.JSONWebKey{Key: key.Public(), KeyID: "1"}, jose.JSONWebKey{Key: key.Public(), KeyID: "2", Algorithm: "ES384"})
	rules, now := TokenRules{Issuer: "id", Audience: []string{"kafka"}}, time.Unix(1000, 0)
	const good = `{"sub":"a","iss":"id","aud":"kafka","iat":900,"exp":2000}`
	for _, test := range []struct{ was, is, want string }{
		{`"aud":"kafka"`, `"aud":"kafka","AUD":"other"`, ""},
		{`"aud":"kafka"`, `"aud":"other","AUD":"kafka"`, "its audience"},
		{`"aud":"kafka"`, `"aud":"other","aud":"kafka"`, "expected form"},
		{`"iss":"id"`, `"iss":"other","Iss":"id"`, "its issuer"},
		{`"iss":"id"`, `"iſſ":"id"`, "its issuer"},
		{`"exp":2000`, `"exp":950,"EXP":2000`, "expired"},
		{`"iat":900`, `"IAT":900`, "no iat"},
		{`"iat":900`, `"iat":900,"nbf":1500,"NBF":0`, "not valid before"},
		{`"sub":"a"`, `"SUB":"a"`, "no user"},
	} {
		token := sign(t, jose.ES256, key, "1", json.RawMessage(strings.Replace(good, test.was, test.is, 1)))
		if _, err := rules.Verify(keys, token, now); (err == nil) != (test.want == "") || (err != nil && !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%s: got %v, want %q", test.is, err, test.want)
		}
	}
	if _, err := rules.Verify(keys, sign(t, jose.ES256, key, "2", json.RawMessage(good)), now); err == nil {
		t.Error("a key for another algorithm is accepted")
	}
}
