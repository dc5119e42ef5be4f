package sasl

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

// maxToken is the largest first message of OAUTHBEARER in bytes.
const maxToken = 64 << 10

// OAuthServer is a login with OAUTHBEARER (RFC 7628). The client sends a token:
//
//	n,[a=authorization id],^Aauth=Bearer TOKEN^A[key=value^A ...]^A
//
// An invalid token gets a JSON object as response. The client confirms it with ^A, and the login
// has failed then.
type OAuthServer struct {
	// Verify checks a token. Its error has the reason for the log, without the token.
	Verify  func(token Secret) (Session, error)
	session Session
	failed  error
}

// Session returns the identity that the token names, and the end of the token.
func (s *OAuthServer) Session() Session { return s.session }

// Step checks the token.
func (s *OAuthServer) Step(message []byte) ([]byte, bool, error) {
	if s.failed != nil {
		return nil, false, s.failed
	}
	token, authorize, err := parseBearer(message)
	if err != nil {
		return nil, false, err
	}
	session, err := s.Verify(token)
	if err != nil {
		s.failed = &Refusal{Reason: "the token is not valid: " + err.Error(), Client: invalidToken}
		return []byte(invalidToken), false, nil
	}
	if authorize != "" && authorize != session.User {
		return nil, false, &Refusal{
			Reason: "user " + quoted(session.User) + " asks to act as " + quoted(authorize),
			Client: fmt.Sprintf("Authentication failed: "+
				"Client requested an authorization id (%.100s) that is different from the token's principal name (%.100s)", authorize, session.User)}
	}
	s.session = session
	return []byte{}, true, nil
}

const separator = "\x01"

// invalidToken is the response to every token that is not valid. It does not tell the reason.
const invalidToken = `{"status":"invalid_token"}`

func parseBearer(message []byte) (token Secret, authorize string, err error) {
	if len(message) > maxToken {
		return "", "", refuse("the OAUTHBEARER message has %d bytes; the limit is %d", len(message), maxToken)
	}
	header, pairs, ok := strings.Cut(string(message), separator)
	fields := strings.Split(header, ",")
	if !ok || len(fields) != 3 || fields[0] != "n" || fields[2] != "" || !strings.HasSuffix(separator+pairs, separator+separator) {
		return "", "", refuse("the OAUTHBEARER message has another form than RFC 7628 says")
	}
	if fields[1] != "" {
		name, isName := strings.CutPrefix(fields[1], "a=")
		if authorize, ok = unescapeName(name); !ok || !isName || name == "" {
			return "", "", refuse("the OAUTHBEARER message has an invalid authorization id")
		}
	}
	for pair := range strings.SplitSeq(strings.TrimSuffix(pairs, separator), separator) {
		key, value, found := strings.Cut(pair, "=")
		switch {
		case pair == "": // the empty pair before the last separator
		case !found || key == "" || !letters(key):
			return "", "", refuse("the OAUTHBEARER message has an invalid extension")
		case key == "auth":
			scheme, text, _ := strings.Cut(value, " ")
			if text = strings.TrimLeft(text, " "); !strings.EqualFold(scheme, "Bearer") || text == "" || strings.Contains(text, " ") {
				return "", "", refuse("the OAUTHBEARER message has no bearer token")
			}
			token = Secret(text)
		}
	}
	if token == "" {
		return "", "", refuse("the OAUTHBEARER message has no token")
	}
	return token, authorize, nil
}

func letters(s string) bool {
	for i := range len(s) {
		if c := s[i] | 0x20; c < 'a' || c > 'z' {
			return false
		}
	}
	return true
}

// OAuthClient logs in with OAUTHBEARER.
type OAuthClient struct {
	Token Secret
	// Extensions are sent beside the token (KIP-342), as pairs of key and value.
	Extensions [][2]string
	sent       bool
	done       bool
	refused    string
}

// Mechanism returns the name of the mechanism.
func (c *OAuthClient) Mechanism() string { return OAuthBearer }

// Done reports whether the server has accepted the token.
func (c *OAuthClient) Done() bool { return c.done }

// Step returns the message with the token.
func (c *OAuthClient) Step(message []byte) ([]byte, error) {
	switch {
	case !c.sent:
		c.sent = true
		var b strings.Builder
		b.WriteString("n,," + separator + "auth=Bearer " + string(c.Token) + separator)
		for _, x := range c.Extensions {
			fmt.Fprintf(&b, "%s=%s%s", x[0], x[1], separator)
		}
		b.WriteString(separator)
		return []byte(b.String()), nil
	case c.refused != "":
		return nil, errors.New("the server refused the token: " + c.refused)
	case len(message) == 0:
		c.done = true
		return nil, nil
	}
	var response struct{ Status string }
	if json.Unmarshal(message, &response) != nil || response.Status == "" {
		response.Status = "unknown reason"
	}
	c.refused = response.Status
	return []byte(separator), nil
}
