package sasl

import (
	"bytes"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"math/big"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Limits of the iterations of a SCRAM credential. They are those of Kafka.
const (
	MinIterations     = 4096
	MaxIterations     = 16384
	DefaultIterations = 4096
)

// Scram is a SCRAM mechanism. The numbers are those of Kafka's admin API.
type Scram int8

const (
	SHA256 Scram = 1
	SHA512 Scram = 2
)

// ScramOf returns the mechanism with the name. ok is false for other mechanisms.
func ScramOf(name string) (_ Scram, ok bool) {
	switch name {
	case ScramSHA256:
		return SHA256, true
	case ScramSHA512:
		return SHA512, true
	}
	return 0, false
}

// Valid reports whether the mechanism exists.
func (m Scram) Valid() bool { return m == SHA256 || m == SHA512 }

func (m Scram) String() string {
	switch m {
	case SHA256:
		return ScramSHA256
	case SHA512:
		return ScramSHA512
	}
	return "SCRAM mechanism " + strconv.Itoa(int(m))
}

func (m Scram) new() hash.Hash {
	if m == SHA512 {
		return sha512.New()
	}
	return sha256.New()
}

// Size returns the size of the keys in bytes.
func (m Scram) Size() int {
	if m == SHA512 {
		return sha512.Size
	}
	return sha256.Size
}

func (m Scram) hash(b []byte) []byte {
	h := m.new()
	h.Write(b)
	return h.Sum(nil)
}

func (m Scram) mac(key []byte, text string) []byte {
	h := hmac.New(m.new, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

// Salted returns the salted password (Hi in RFC 5802). Like Kafka, it takes the bytes of the
// password as they are, without SASLprep. The result is as good as the password for a login.
func (m Scram) Salted(password Secret, salt []byte, iterations int) []byte {
	key, err := pbkdf2.Key(m.new, string(password), salt, iterations, m.Size())
	if err != nil { // only for a length that no hash has
		panic(err)
	}
	return key
}

// Credential is what the server keeps about a password.
type Credential struct {
	Salt       []byte
	StoredKey  []byte
	ServerKey  []byte
	Iterations int
}

func (Credential) String() string   { return hidden }
func (Credential) GoString() string { return hidden }

// Credential returns the credential for a salted password.
func (m Scram) Credential(salted, salt []byte, iterations int) Credential {
	return Credential{
		Salt:       bytes.Clone(salt),
		StoredKey:  m.hash(m.mac(salted, "Client Key")),
		ServerKey:  m.mac(salted, "Server Key"),
		Iterations: iterations,
	}
}

// Unknown returns a credential that no password fits, for a user that does not exist. Its salt
// depends only on the key and the user. So the first response does not tell whether a user exists.
func (m Scram) Unknown(key []byte, user string, iterations int) Credential {
	none := make([]byte, m.Size())
	return Credential{Salt: saltText(m.mac(key, m.String()+" "+user)), StoredKey: none, ServerKey: none, Iterations: iterations}
}

// NewSalt returns a random salt.
func NewSalt() []byte {
	random := make([]byte, saltBits/8+1)
	_, _ = rand.Read(random) // never fails (crypto/rand)
	return saltText(random)
}

// saltBits is the number of random bits of a salt.
const saltBits = 130

// saltText returns a salt in the form of Kafka's tools: a number in base 36. So the salts of unknown
// users look like those of all others.
func saltText(random []byte) []byte {
	n := new(big.Int).SetBytes(random[:saltBits/8+1])
	n.Rsh(n, uint(8*(saltBits/8+1)-saltBits))
	return []byte(n.Text(36))
}

// maxScram is the largest message in bytes.
const maxScram = 16 << 10

// Extensions of the first SCRAM message, which count with the value true.
const (
	// TokenExtension says that the user is the id of a delegation token (KIP-48).
	TokenExtension = "tokenauth"
	// NodeExtension says that the client is a node, whose user is in the settings of the server.
	NodeExtension = "millracenode"
)

// ScramServer is a login with SCRAM (RFC 5802), without channel binding:
//
//	C: n,,n=user,r=nonce
//	S: r=nonce+more,s=salt,i=iterations
//	C: c=biws,r=nonce+more,p=proof
//	S: v=signature
type ScramServer struct {
	Mechanism Scram
	// Lookup returns the credential of a user. For an unknown user it returns that of Scram.Unknown
	// and false.
	Lookup func(user string) (c Credential, known bool)
	// LookupToken returns the credential and the session of a delegation token, for a client with
	// TokenExtension. nil: such clients are refused.
	LookupToken func(id string) (Credential, Session, error)
	// LookupNode precedes Lookup for a client with NodeExtension. It may be nil.
	LookupNode func(user string) (c Credential, known bool)

	session    Session
	known      bool
	credential Credential
	header     string // GS2 header of the first message
	bare       string // the first message without the GS2 header
	first      string // our first message
	own        string // the client's nonce
	nonce      string
	state      int
	more       string // our part of the nonce; random unless a test has set it
}

// Session returns the user.
func (s *ScramServer) Session() Session { return s.session }

// Step handles the first and then the final message of the client.
func (s *ScramServer) Step(message []byte) ([]byte, bool, error) {
	if len(message) > maxScram || !utf8.Valid(message) {
		return nil, false, refuse("the SCRAM message is not UTF-8 text of at most %d bytes", maxScram)
	}
	s.state++
	switch s.state {
	case 1:
		response, err := s.begin(string(message))
		return response, false, err
	case 2:
		response, err := s.finish(string(message))
		return response, err == nil, err
	}
	return nil, false, refuse("a SCRAM message came after the last one")
}

func (s *ScramServer) begin(message string) ([]byte, error) {
	first, err := parseClientFirst(message)
	if err != nil {
		return nil, err
	}
	if err := s.lookUp(&first); err != nil {
		return nil, err
	}
	if first.authorize != "" && first.authorize != first.user {
		return nil, &Refusal{
			Reason: "user " + quoted(s.session.User) + " asks to act as " + quoted(first.authorize),
			Client: "Authentication failed: Client requested an authorization id that is different from username"}
	}
	s.header, s.bare = first.header, first.bare
	if s.more == "" {
		s.more = rand.Text()
	}
	s.own, s.nonce = first.nonce, first.nonce+s.more
	s.first = fmt.Sprintf("r=%s,s=%s,i=%d", s.nonce, base64.StdEncoding.EncodeToString(s.credential.Salt), s.credential.Iterations)
	return []byte(s.first), nil
}

// lookUp finds the credential and the session for the first message.
func (s *ScramServer) lookUp(first *clientFirst) (err error) {
	if first.has(TokenExtension) {
		if s.LookupToken == nil {
			return refuse("the client logs in with a delegation token, which this listener does not take")
		}
		s.credential, s.session, err = s.LookupToken(first.user)
		s.known = err == nil
		return err
	}
	if s.LookupNode != nil && first.has(NodeExtension) {
		s.credential, s.known = s.LookupNode(first.user)
	}
	s.session = (Session{User: first.user, OfNode: s.known})
	if !s.known {
		s.credential, s.known = s.Lookup(first.user)
	}
	return nil
}

func (s *ScramServer) finish(message string) ([]byte, error) {
	at := strings.LastIndex(message, ",p=")
	if at < 0 {
		return nil, refuse("the final SCRAM message has no proof")
	}
	without, text := message[:at], message[at+len(",p="):]
	proof, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(proof) != s.Mechanism.Size() {
		return nil, refuse("the proof in the final SCRAM message is not %d bytes in base64", s.Mechanism.Size())
	}
	fields := strings.Split(without, ",")
	if len(fields) < 2 || !strings.HasPrefix(fields[0], "c=") || !strings.HasPrefix(fields[1], "r=") {
		return nil, refuse("the final SCRAM message does not begin with c= and r=")
	}
	// The Java client always sends the binding of the header n,, here.
	bound, err := base64.StdEncoding.DecodeString(fields[0][2:])
	if err != nil || (string(bound) != s.header && string(bound) != "n,,") {
		return nil, refuse("the final SCRAM message repeats another header than the first one")
	}
	// librdkafka before 2.6.1 puts its own part in front once more. The whole nonce is still there, and
	// the proof covers the message as it was sent.
	if got := fields[1][2:]; got != s.nonce && got != s.own+s.nonce {
		return nil, refuse("the final SCRAM message repeats another nonce than the broker has sent")
	}
	signed := s.bare + "," + s.first + "," + without
	key := s.Mechanism.mac(s.credential.StoredKey, signed)
	subtle.XORBytes(key, key, proof)
	if subtle.ConstantTimeCompare(s.Mechanism.hash(key), s.credential.StoredKey) != 1 || !s.known {
		if s.session.TokenID != "" {
			return nil, refuse("wrong secret for a delegation token of %s; the password is the HMAC in base64", quoted(s.session.User))
		}
		return nil, refuse("unknown user or wrong password: %s", quoted(s.session.User))
	}
	signature := s.Mechanism.mac(s.credential.ServerKey, signed)
	return []byte("v=" + base64.StdEncoding.EncodeToString(signature)), nil
}

// clientFirst is the first message of a client.
type clientFirst struct {
	header     string // GS2 header with both commas
	authorize  string
	bare       string // the first message without the header
	user       string
	nonce      string
	extensions map[string]string
}

// has reports whether an extension has the value true.
func (f *clientFirst) has(extension string) bool {
	return strings.EqualFold(f.extensions[extension], "true")
}

func parseClientFirst(message string) (f clientFirst, err error) {
	flag, rest, ok := strings.Cut(message, ",")
	authorize, bare, okBare := strings.Cut(rest, ",")
	switch {
	case !ok || !okBare:
		return f, refuse("the first SCRAM message has no header")
	case strings.HasPrefix(flag, "p="):
		return f, refuse("the client asks for channel binding, which this broker does not support")
	case flag != "n" && flag != "y":
		return f, refuse("the first SCRAM message has an unknown header")
	}
	f.header, f.bare = flag+","+authorize+",", bare
	if authorize != "" {
		name, isName := strings.CutPrefix(authorize, "a=")
		if f.authorize, ok = unescapeName(name); !ok || !isName || name == "" {
			return f, refuse("the first SCRAM message has an invalid authorization id")
		}
	}
	fields := strings.Split(bare, ",")
	if strings.HasPrefix(fields[0], "m=") {
		return f, refuse("the first SCRAM message has a mandatory extension, and this broker knows none")
	}
	if len(fields) < 2 || !strings.HasPrefix(fields[0], "n=") || !strings.HasPrefix(fields[1], "r=") {
		return f, refuse("the first SCRAM message has no user and nonce")
	}
	if f.user, ok = unescapeName(fields[0][2:]); !ok || f.user == "" {
		return f, refuse("the first SCRAM message has an invalid user name")
	}
	if f.nonce = fields[1][2:]; f.nonce == "" || !printable(f.nonce) {
		return f, refuse("the first SCRAM message has an invalid nonce")
	}
	for _, x := range fields[2:] {
		key, value, ok := strings.Cut(x, "=")
		if !ok || key == "" {
			return f, refuse("the first SCRAM message has an invalid extension")
		}
		if f.extensions == nil {
			f.extensions = map[string]string{}
		}
		f.extensions[key] = value
	}
	return f, nil
}

// printable reports whether the text has only visible ASCII characters.
func printable(s string) bool {
	for i := range len(s) {
		if s[i] <= ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}

// quoted returns a name from a client for the log, at most 100 bytes of it.
func quoted(name string) string {
	if len(name) > 100 {
		return strconv.Quote(name[:100]) + "..."
	}
	return strconv.Quote(name)
}

// ScramClient logs in with SCRAM.
type ScramClient struct {
	Scram    Scram
	User     string
	Password Secret
	// Extension is TokenExtension, NodeExtension or "".
	Extension string

	nonce  string
	bare   string
	signed string
	salted []byte
	state  int
	done   bool
	// repeats makes the mistake of old versions of librdkafka, for a test.
	repeats bool
}

// Mechanism returns the name of the mechanism.
func (c *ScramClient) Mechanism() string { return c.Scram.String() }

// Done reports whether the server has proved that it knows the credential.
func (c *ScramClient) Done() bool { return c.done }

// maxClientIterations limits the work that a server can demand of a client.
const maxClientIterations = 1 << 20

// Step returns the next message.
func (c *ScramClient) Step(message []byte) ([]byte, error) {
	c.state++
	switch c.state {
	case 1:
		if c.nonce == "" {
			c.nonce = rand.Text()
		}
		c.bare = "n=" + escapeName(c.User) + ",r=" + c.nonce
		if c.Extension != "" {
			c.bare += "," + c.Extension + "=true"
		}
		return []byte("n,," + c.bare), nil
	case 2:
		return c.prove(string(message))
	case 3:
		text, ok := strings.CutPrefix(string(message), "v=")
		if !ok {
			return nil, fmt.Errorf("the server refused the login: %q", message)
		}
		signature, err := base64.StdEncoding.DecodeString(text)
		if err != nil || !hmac.Equal(signature, c.Scram.mac(c.Scram.mac(c.salted, "Server Key"), c.signed)) {
			return nil, errors.New("the server does not know the password of the user; it may be another server than expected")
		}
		c.done = true
		return nil, nil
	}
	return nil, errors.New("the server sent a message after the end of the login")
}

func (c *ScramClient) prove(message string) ([]byte, error) {
	fields := strings.Split(message, ",")
	if len(fields) < 3 || !strings.HasPrefix(fields[0], "r=") || !strings.HasPrefix(fields[1], "s=") || !strings.HasPrefix(fields[2], "i=") {
		return nil, errors.New("the first SCRAM message of the server has another form than r=,s=,i=")
	}
	nonce := fields[0][2:]
	if !strings.HasPrefix(nonce, c.nonce) || len(nonce) == len(c.nonce) {
		return nil, errors.New("the server did not extend the nonce of the client")
	}
	salt, err := base64.StdEncoding.DecodeString(fields[1][2:])
	iterations, errCount := strconv.Atoi(fields[2][2:])
	if err != nil || errCount != nil || len(salt) == 0 {
		return nil, errors.New("the server sent an invalid salt or number of iterations")
	}
	if iterations < MinIterations || iterations > maxClientIterations {
		return nil, fmt.Errorf("the server asks for %d iterations; allowed are %d to %d", iterations, MinIterations, maxClientIterations)
	}
	c.salted = c.Scram.Salted(c.Password, salt, iterations)
	without := "c=biws,r=" + nonce
	if c.repeats {
		without = "c=biws,r=" + c.nonce + nonce
	}
	c.signed = c.bare + "," + message + "," + without
	key := c.Scram.mac(c.salted, "Client Key")
	proof := c.Scram.mac(c.Scram.hash(key), c.signed)
	subtle.XORBytes(proof, proof, key)
	return []byte(without + ",p=" + base64.StdEncoding.EncodeToString(proof)), nil
}
