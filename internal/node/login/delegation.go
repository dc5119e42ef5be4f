package login

import (
	"bytes"
	"errors"

	"github.com/millrace/millrace/internal/security/sasl"
)

var errTokenEnded = errors.New("the delegation token of the session has expired or was removed")

// HasToken reports whether the connection has logged in with a delegation token.
func (st *State) HasToken() bool { return st.sasl != nil && st.sasl.session.TokenID != "" }

// MayManageTokens reports whether the connection may send the requests for delegation tokens. As in
// Kafka it needs a login or a certificate. A token is not enough, because it could prolong itself.
func (st *State) MayManageTokens() bool {
	if st.sasl != nil {
		return st.sasl.state == authenticated && !st.HasToken()
	}
	return st.Principal != Anonymous
}

// tokenLookup returns sasl.ScramServer.LookupToken.
func (ls *Listeners) tokenLookup(m sasl.Scram) func(id string) (sasl.Credential, sasl.Session, error) {
	return func(id string) (sasl.Credential, sasl.Session, error) {
		return ls.o.Delegation.Credential(ls.o.Image(), m, id, ls.o.Wall())
	}
}

// namesToken reports whether a message may begin a login with a delegation token. Deriving its
// credential takes too long for the event loop.
func namesToken(message []byte) bool {
	return bytes.Contains(message, []byte(","+sasl.TokenExtension+"="))
}

// tokenIsValid reports whether the delegation token of a session is still valid at the time now, in
// ms since 1970. Kafka lets the session go on until the end that the token had at the login.
func (ls *Listeners) tokenIsValid(l *saslConn, now int64) bool {
	if im := ls.o.Image(); l.checked != im.Index() {
		l.checked, l.token = im.Index(), im.Token(l.session.TokenID)
	}
	return l.token != nil && !l.token.Expired(now)
}
