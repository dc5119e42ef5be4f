package sasl

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

// No way to print a value with a secret shows it.
func TestSecretsAreNeverPrinted(t *testing.T) {
	const canary = "c4n4ry"
	var log strings.Builder
	logger := slog.New(slog.NewJSONHandler(&log, nil))
	text := slog.New(slog.NewTextHandler(&log, nil))
	login := JAAS{Module: "m", Options: []Option{{"password", canary}}}
	credential := SHA256.Credential([]byte(canary), []byte(canary), 4096)
	for _, v := range []any{Secret(canary), login, &login, []Secret{canary}, map[string]Secret{"a": canary}, struct{ S Secret }{canary}, &PlainClient{Password: canary}} {
		b, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&log, "%v %+v %#v %s %q %x %d %s\n", v, v, v, v, v, v, v, b)
		logger.Info("login", "value", v)
		text.Info("login", "value", v)
	}
	fmt.Fprintf(&log, "%v %+v %#v", credential, credential, credential)
	for _, form := range []string{canary, fmt.Sprintf("%x", canary), fmt.Sprint([]byte(canary))} {
		if strings.Contains(log.String(), form) {
			t.Errorf("the output has the secret as %s:\n%s", form, log.String())
		}
	}
	if !strings.Contains(log.String(), hidden) {
		t.Error("the output does not say that something is hidden")
	}
}

func TestPlainLogins(t *testing.T) {
	passwords := NewPasswords(map[string]Secret{"alice": "secret", "empty": ""})
	for _, c := range []struct{ message, public string }{
		{"\x00alice\x00secret", "ok"},
		{"alice\x00alice\x00secret", "ok"},
		{"\x00alice\x00wr0ng", "Authentication failed: Invalid username or password"},
		{"\x00bob\x00secret", "Authentication failed: Invalid username or password"},
		{"bob\x00alice\x00secret", "Authentication failed: Client requested an authorization id that is different from username"},
		{"\x00empty\x00", "Authentication failed: password not specified"},
		{"\x00\x00secret", "Authentication failed: username not specified"},
		{"alice\x00secret", "Invalid SASL/PLAIN response: expected 3 tokens, got 2"},
		{"\x00alice\x00secret\x00", "Invalid SASL/PLAIN response: expected 3 tokens, got 4"},
		{"", "Invalid SASL/PLAIN response: expected 3 tokens, got 1"},
	} {
		s := &PlainServer{Passwords: passwords}
		_, done, err := s.Step([]byte(c.message))
		got := "ok"
		if refusal := (*Refusal)(nil); errors.As(err, &refusal) {
			got = refusal.Client
		}
		if got != c.public || done != (c.public == "ok") {
			t.Errorf("%q: %q %v, want %q", c.message, got, done, c.public)
		}
		if err != nil && (strings.Contains(err.Error(), "secret") || strings.Contains(err.Error(), "wr0ng")) {
			t.Errorf("%q: the error shows the password: %v", c.message, err)
		}
	}
	if err := login(&PlainClient{User: "alice", Password: "secret"}, &PlainServer{Passwords: passwords}); err != nil {
		t.Error(err)
	}
	theirs := newFranzClient(t, plain.Auth{User: "alice", Pass: "secret"}.AsMechanism())
	if err := login(theirs, &PlainServer{Passwords: passwords}); err != nil {
		t.Error(err)
	}
}

func TestBearerLogins(t *testing.T) {
	verify := func(token Secret) (Session, error) {
		if token != "a.b.c" {
			return Session{}, errors.New("it is wrong")
		}
		return Session{User: "alice", Expires: 7}, nil
	}
	for _, c := range []struct{ message, want string }{
		{"n,,\x01auth=Bearer a.b.c\x01\x01", "ok"},
		{"n,a=alice,\x01auth=bearer  a.b.c\x01traceId=1 2\x01\x01", "ok"},
		{"n,a=bob,\x01auth=Bearer a.b.c\x01\x01", "act as"},
		{"n,,\x01auth=Bearer x\x01\x01", "invalid_token"},
		{"n,,\x01auth=Bearer a.b.c\x01", "RFC 7628"},
		{"n,,\x01auth=Basic a.b.c\x01\x01", "bearer"},
		{"n,,\x01x=1\x01\x01", "no token"},
		{"n,,\x01a1=1\x01auth=Bearer a.b.c\x01\x01", "extension"},
		{"n,,auth=Bearer a.b.c", "RFC 7628"},
		{"y,,\x01auth=Bearer a.b.c\x01\x01", "RFC 7628"},
		{"n,a=,\x01auth=Bearer a.b.c\x01\x01", "authorization id"},
		{"", "RFC 7628"},
		{"n,,\x01auth=Bearer " + strings.Repeat("a", maxToken) + "\x01\x01", "limit"},
	} {
		s := &OAuthServer{Verify: verify}
		answer, done, err := s.Step([]byte(c.message))
		got := string(answer)
		if err != nil {
			got = err.Error()
		} else if done {
			got = "ok"
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%.60q: %q, want %q", c.message, got, c.want)
		}
		if strings.Contains(got, "a.b.c") {
			t.Errorf("%q: the answer shows the token: %s", c.message, got)
		}
		if c.want == "invalid_token" {
			if _, done, err := s.Step([]byte("\x01")); done || err == nil || !strings.Contains(err.Error(), "it is wrong") {
				t.Errorf("after an invalid token: %v %v", done, err)
			}
		}
	}
	if err := login(&OAuthClient{Token: "a.b.c", Extensions: [][2]string{{"traceId", "1"}}}, &OAuthServer{Verify: verify}); err != nil {
		t.Error(err)
	}
	if err := login(&OAuthClient{Token: "x"}, &OAuthServer{Verify: verify}); err == nil {
		t.Error("an invalid token is accepted")
	}
	theirs := newFranzClient(t, oauth.Auth{Token: "a.b.c", Extensions: map[string]string{"k": "v"}}.AsMechanism())
	if err := login(theirs, &OAuthServer{Verify: verify}); err != nil {
		t.Error(err)
	}
}
