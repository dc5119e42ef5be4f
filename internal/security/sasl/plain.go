package sasl

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"strings"
)

// Passwords holds the users of PLAIN with the hashes of their passwords. A comparison of hashes
// takes the same time for each password. It is immutable.
type Passwords struct {
	hashes map[string][sha256.Size]byte
}

// NewPasswords returns the users of a JAAS line.
func NewPasswords(users map[string]Secret) *Passwords {
	p := &Passwords{hashes: make(map[string][sha256.Size]byte, len(users))}
	for user, password := range users {
		p.hashes[user] = sha256.Sum256([]byte(password))
	}
	return p
}

// check compares the password in constant time. An unknown user takes as long as a known one.
func (p *Passwords) check(user, password string) bool {
	want, known := p.hashes[user]
	got := sha256.Sum256([]byte(password))
	return subtle.ConstantTimeCompare(want[:], got[:]) == 1 && known
}

// PlainServer is a login with PLAIN (RFC 4616). The client sends one message:
//
//	[authorization id] NUL user NUL password
type PlainServer struct {
	Passwords *Passwords
	user      string
}

// Session returns the user.
func (s *PlainServer) Session() Session { return Session{User: s.user} }

// Step checks the message of the client.
func (s *PlainServer) Step(message []byte) ([]byte, bool, error) {
	parts := strings.Split(string(message), "\x00")
	if len(parts) != 3 {
		text := fmt.Sprintf("Invalid SASL/PLAIN response: expected 3 tokens, got %d", len(parts))
		return nil, false, &Refusal{Reason: text, Client: text}
	}
	asked := parts[0]
	user := parts[1]
	password := parts[2]
	switch {
	case user == "":
		return nil, false, &Refusal{Reason: "the PLAIN message has no user", Client: "Authentication failed: username not specified"}
	case password == "":
		return nil, false, &Refusal{
			Reason: "the PLAIN message has no password for user " + quoted(user), Client: "Authentication failed: password not specified",
		}
	case !s.Passwords.check(user, password):
		return nil, false, &Refusal{
			Reason: "unknown user or wrong password: " + quoted(user),
			Client: "Authentication failed: Invalid username or password"}
	case asked != "" && asked != user:
		return nil, false, &Refusal{
			Reason: "user " + quoted(user) + " asks to act as " + quoted(asked),
			Client: "Authentication failed: Client requested an authorization id that is different from username"}
	}
	s.user = user
	return []byte{}, true, nil
}

// PlainClient logs in with PLAIN.
type PlainClient struct {
	User     string
	Password Secret
	sent     bool
	done     bool
}

// Mechanism returns the name of the mechanism.
func (c *PlainClient) Mechanism() string { return Plain }

// Done reports whether the server has responded.
func (c *PlainClient) Done() bool { return c.done }

// Step returns the message with user and password. The response of the server is empty.
func (c *PlainClient) Step([]byte) ([]byte, error) {
	if c.sent {
		c.done = true
		return nil, nil
	}
	c.sent = true
	return []byte("\x00" + c.User + "\x00" + string(c.Password)), nil
}
