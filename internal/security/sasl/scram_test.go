package sasl

import (
	"encoding/base64"
	"errors"
	"strings"
	"testing"

	franz "github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// The messages are those of RFC 7677, section 3.
func TestExchangeOfRFC7677(t *testing.T) {
	salt, err := base64.StdEncoding.DecodeString("W22ZaJ0SNY7soEsUEjb6gQ==")
	if err != nil {
		t.Fatal(err)
	}
	credential := SHA256.Credential(SHA256.Salted("pencil", salt, 4096), salt, 4096)
	server := &ScramServer{Mechanism: SHA256, more: "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0",
		Lookup: func(user string) (Credential, bool) { return credential, user == "user" }}
	client := &ScramClient{Scram: SHA256, User: "user", Password: "pencil", nonce: "rOprNGfwEbeRWgbNEkqO"}
	var last []byte
	for i, want := range []string{
		"n,,n=user,r=rOprNGfwEbeRWgbNEkqO",
		"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096",
		"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
		"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
	} {
		var got []byte
		var err error
		if i%2 == 0 {
			got, err = client.Step(last)
		} else {
			got, _, err = server.Step(last)
		}
		if err != nil || string(got) != want {
			t.Fatalf("message %d is %q, %v; want %q", i, got, err, want)
		}
		last = got
	}
	if _, err := client.Step(last); err != nil || !client.Done() {
		t.Errorf("the client does not accept the signature: %v", err)
	}
	if got := server.Session().User; got != "user" {
		t.Errorf("the session belongs to %q", got)
	}
}

// users is a server with one user.
func users(m Scram, name string, password Secret) *ScramServer {
	salt := NewSalt()
	known := m.Credential(m.Salted(password, salt, MinIterations), salt, MinIterations)
	return &ScramServer{Mechanism: m, Lookup: func(user string) (Credential, bool) {
		if user == name {
			return known, true
		}
		return m.Unknown([]byte("key"), user, MinIterations), false
	}}
}

// login lets a client log in at a server.
func login(c Client, s Server) error {
	message, err := c.Step(nil)
	for err == nil {
		answer, done, refused := s.Step(message)
		if refused != nil {
			return refused
		}
		if message, err = c.Step(answer); err == nil && done {
			if !c.Done() {
				return errors.New("the server is done, and the client is not")
			}
			return nil
		}
	}
	return err
}

func TestScramLogins(t *testing.T) {
	for _, m := range []Scram{SHA256, SHA512} {
		for _, c := range []struct {
			user, password string
			refused        bool
		}{
			{"alice", "s3cret", false},
			{"a,b=c", "p=1,2", false},
			{"zoë", "pässwörd ✓", false},
			{"alice", "wr0ng", true},
			{"bob", "s3cret", true},
		} {
			name, password := c.user, Secret(c.password)
			if c.refused {
				name, password = "alice", "s3cret"
			}
			err := login(&ScramClient{Scram: m, User: c.user, Password: Secret(c.password)}, users(m, name, password))
			if (err != nil) != c.refused {
				t.Errorf("%s, user %s: %v", m, c.user, err)
			}
			if refusal := (*Refusal)(nil); c.refused && (!errors.As(err, &refusal) || refusal.Client != "" || strings.Contains(err.Error(), c.password)) {
				t.Errorf("%s, user %s: %v does not hide the cause from the client, or shows the password", m, c.user, err)
			}
		}
	}
}

// franzClient is the client of franz-go.
type franzClient struct {
	name    string
	session franz.Session
	first   []byte
	done    bool
}

func newFranzClient(t *testing.T, m franz.Mechanism) *franzClient {
	session, first, err := m.Authenticate(t.Context(), "localhost")
	if err != nil {
		t.Fatal(err)
	}
	return &franzClient{name: m.Name(), session: session, first: first}
}

func (c *franzClient) Mechanism() string { return c.name }
func (c *franzClient) Done() bool        { return c.done }
func (c *franzClient) Step(message []byte) ([]byte, error) {
	if c.first != nil {
		first := c.first
		c.first = nil
		return first, nil
	}
	done, answer, err := c.session.Challenge(message)
	c.done = done
	return answer, err
}

// An implementation of another project computes the same proofs.
func TestFranzClientLogsIn(t *testing.T) {
	auth := scram.Auth{User: "al=i,ce", Pass: "secret"}
	for m, theirs := range map[Scram]franz.Mechanism{SHA256: auth.AsSha256Mechanism(), SHA512: auth.AsSha512Mechanism()} {
		if err := login(newFranzClient(t, theirs), users(m, auth.User, Secret(auth.Pass))); err != nil {
			t.Errorf("%s: %v", m, err)
		}
		if err := login(newFranzClient(t, theirs), users(m, auth.User, "other")); err == nil {
			t.Errorf("%s: a wrong password is accepted", m)
		}
	}
}

// The first answer must not tell whether a user exists.
func TestUnknownUsersLookLikeKnownOnes(t *testing.T) {
	first := func(s *ScramServer, user string) string {
		answer, _, err := s.Step([]byte("n,,n=" + user + ",r=nonce"))
		if err != nil {
			t.Fatal(err)
		}
		fields := strings.Split(string(answer), ",")
		return fields[1] + fields[2]
	}
	known, unknown := first(users(SHA512, "alice", "x"), "alice"), first(users(SHA512, "alice", "x"), "bob")
	if d := len(known) - len(unknown); d < -4 || d > 4 {
		t.Errorf("the answers have other lengths: %s and %s", known, unknown)
	}
	if again := first(users(SHA512, "alice", "x"), "bob"); again != unknown {
		t.Errorf("the salt of a user that does not exist changes: %s, %s", unknown, again)
	}
	if other := first(users(SHA512, "alice", "x"), "carol"); other == unknown {
		t.Errorf("two users that do not exist have the same salt %s", other)
	}
}

func TestFirstScramMessagesThatAreRefused(t *testing.T) {
	for message, why := range map[string]string{
		"":                                  "no header",
		"n=alice,r=nonce":                   "",
		"p=tls-unique,,n=alice,r=nonce":     "channel binding",
		"x,,n=alice,r=nonce":                "header",
		"n,,r=nonce,n=alice":                "user",
		"n,,n=,r=nonce":                     "user name",
		"n,,n=al=ice,r=nonce":               "user name",
		"n,,n=alice":                        "nonce",
		"n,,n=alice,r=":                     "nonce",
		"n,,n=alice,r=a b":                  "nonce",
		"n,,m=x,n=alice,r=nonce":            "mandatory",
		"n,a=bob,n=alice,r=nonce":           "act as",
		"n,b=bob,n=alice,r=nonce":           "authorization id",
		"n,,n=alice,r=nonce,tokenauth=true": "delegation token",
		"n,,n=alice,r=nonce,x":              "extension",
		"n,,n=\xff,r=nonce":                 "UTF-8",
		"n,,n=alice,r=" + strings.Repeat("a", maxScram): "UTF-8",
	} {
		if _, _, err := users(SHA256, "alice", "x").Step([]byte(message)); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%.60q: %v, want an error with %q", message, err, why)
		}
	}
}

func TestFinalScramMessagesThatAreRefused(t *testing.T) {
	for name, change := range map[string]func(string) string{
		"another nonce":  func(m string) string { return strings.Replace(m, ",r=", ",r=x", 1) },
		"shorter nonce":  func(m string) string { return strings.Replace(m, ",p=", "\x00,p=", 1) },
		"another header": func(m string) string { return strings.Replace(m, "c=biws", "c=eSws", 1) },
		"no proof":       func(m string) string { at := strings.Index(m, ",p="); return m[:at] },
		"short proof":    func(m string) string { return m[:strings.Index(m, ",p=")+3] + "AAAA" },
		"no base64":      func(m string) string { return m + "!" },
		"order":          func(m string) string { return "r=x," + m },
	} {
		server, client := users(SHA256, "alice", "x"), &ScramClient{Scram: SHA256, User: "alice", Password: "x"}
		first, _ := client.Step(nil)
		answer, _, err := server.Step(first)
		if err != nil {
			t.Fatal(err)
		}
		final, err := client.Step(answer)
		if err != nil {
			t.Fatal(err)
		}
		if _, done, err := server.Step([]byte(change(string(final)))); err == nil || done {
			t.Errorf("%s: accepted", name)
		}
	}
}

// librdkafka before 2.6.1 repeats its part of the nonce. Debian and others still ship it.
func TestOldLibrdkafkaLogsIn(t *testing.T) {
	server, client := users(SHA256, "alice", "x"), &ScramClient{Scram: SHA256, User: "alice", Password: "x", nonce: "mine", repeats: true}
	if err := login(client, server); err != nil {
		t.Error(err)
	}
}

// A server that does not know the password cannot pass for the real one, and cannot make the client
// work for long.
func TestClientChecksTheServer(t *testing.T) {
	for name, answers := range map[string][]string{
		"nonce":      {"r=other,s=AAAA,i=4096"},
		"no nonce":   {"r=mine,s=AAAA,i=4096"},
		"weak":       {"r=mineX,s=AAAA,i=1"},
		"costly":     {"r=mineX,s=AAAA,i=2000000000"},
		"salt":       {"r=mineX,s=,i=4096"},
		"other form": {"i=4096"},
		"signature":  {"r=mineX,s=AAAA,i=4096", "v=AAAA"},
		"error":      {"r=mineX,s=AAAA,i=4096", "e=invalid-proof"},
	} {
		c := &ScramClient{Scram: SHA256, User: "alice", Password: "x", nonce: "mine"}
		_, err := c.Step(nil)
		for _, a := range answers {
			if err != nil {
				t.Errorf("%s: refused too early: %v", name, err)
			}
			_, err = c.Step([]byte(a))
		}
		if err == nil || c.Done() {
			t.Errorf("%s: accepted", name)
		}
	}
}
