package login

import (
	"crypto/subtle"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/meta"
)

// saslListener says how clients authenticate at one listener. It is immutable.
type saslListener struct {
	mechanisms []string        // the enabled mechanisms, as clients see them
	passwords  *sasl.Passwords // users of PLAIN
	rules      sasl.TokenRules // rules for the tokens of OAUTHBEARER
	keys       *tokenKeys      // nil without OAUTHBEARER, and for unsigned tokens
	gssapi     *gssapiListener // nil without GSSAPI
	lifetimes  map[string]int64
	delay      int64 // delay of the response to a failed authentication, in ms
	maxFrame   int   // largest request before authentication, in bytes

	allowed []string // principals that may authenticate; nil: all users
	name    string   // name of the listener
	ofNodes bool     // the listener is the controller listener
	// own authenticates this node at the same listener of other nodes. If it is nil, noOwn says
	// why.
	own       *ownLogin
	noOwn     error
	nodeUsers nodeUsers // the SCRAM users of its JAAS lines; may be nil on a listener for clients
}

// Largest requests before authentication, in bytes. Tokens and tickets are longer than passwords.
const (
	maxPasswordFrame = 16 << 10
	maxTokenFrame    = 64 << 10
)

// frameLimit returns the size of the largest request before authentication. asked is the value of
// sasl.server.max.receive.size, where Kafka's -1 means no limit.
func frameLimit(asked, most int) int {
	if asked <= 0 {
		return most
	}
	return min(asked, most)
}

// newSASLListener builds the SASL part of a listener from its settings.
func (ls *Listeners) newSASLListener(name string, s config.Scope) (*saslListener, error) {
	set, err := s.SASL()
	if err != nil {
		return nil, err
	}
	l := &saslListener{mechanisms: set.Mechanisms, lifetimes: map[string]int64{}, delay: set.FailureDelay,
		maxFrame: frameLimit(set.MaxRequest, maxPasswordFrame),
		allowed:  set.Allowed, name: name, ofNodes: set.Node != nil}
	if l.ofNodes {
		l.own, l.nodeUsers = ls.newOwnLogin(set.Node), usersOf(set.ScramNodes...)
	} else if login, err := s.BrokerLogin(); err == nil {
		l.own, l.nodeUsers = ls.newOwnLogin(login), usersOf(login)
	} else {
		l.noOwn = err
	}
	for _, m := range set.Mechanisms {
		l.lifetimes[m] = set.Lifetimes[m]
		switch m {
		case sasl.Plain:
			l.passwords = sasl.NewPasswords(set.Users)
		case sasl.GSSAPI:
			l.maxFrame, l.gssapi = frameLimit(set.MaxRequest, maxTokenFrame), ls.newGSSAPIListener(set.Kerberos)
		case sasl.OAuthBearer:
			l.maxFrame = frameLimit(set.MaxRequest, maxTokenFrame)
			l.rules = set.Tokens
			if set.KeysURL != "" {
				l.keys = ls.providers.keysOf(set)
			}
		}
	}
	return l, nil
}

// changeSASL applies SASL settings that were changed at run time. Sessions go on.
func (ls *Listeners) changeSASL() {
	for name, l := range ls.byName() {
		if l.current.Load().sasl == nil || config.IsAbandoned(ls.o.Config, name) {
			continue
		}
		settings := config.ScopeOf(ls.o.Config, name)
		changed, err := ls.newSASLListener(name, settings)
		if err != nil {
			ls.o.Log.Error("changed settings for logins cannot be used; the old ones stay in use", "listener", name, "err", err)
			continue
		}
		_ = l.change(func(next *listenerSecurity) error { // it never fails
			changed.own = changed.own.orUnchanged(next.sasl.own)
			next.settings, next.sasl = settings, changed
			return nil
		})
	}
}

// lifetime returns the time in ms for which a session lasts. limited is false if it has no end.
func (s *saslListener) lifetime(mechanism string, session sasl.Session, now int64) (ms int64, limited bool) {
	most := min(s.lifetimes[mechanism], longestSession)
	switch {
	case s.ofNodes:
		return 0, false
	case session.Expires == 0:
		return max(most, 0), most > 0
	case most <= 0:
		most = longestSession
	}
	return max(min(session.Expires-now, most), 0), true
}

// longestSession is 100 years in ms. Clients convert the lifetime of a session to nanoseconds, which
// overflow at 292 years.
const longestSession = 100 * 365 * 24 * 60 * 60 * 1000

// newSASLServer returns the broker's side of a mechanism, for one authentication.
func (ls *Listeners) newSASLServer(s *saslListener, mechanism string) sasl.Server {
	if m, ok := sasl.ScramOf(mechanism); ok {
		return ls.newScramServer(s, m)
	}
	if mechanism == sasl.Plain {
		return &sasl.PlainServer{Passwords: s.passwords}
	}
	if mechanism == sasl.GSSAPI {
		return ls.newAcceptor(s.gssapi)
	}
	return &sasl.OAuthServer{Verify: s.verify}
}

// scramCredential returns the credential of a user. A user that does not exist gets one that looks
// like that of another user.
func (ls *Listeners) scramCredential(m sasl.Scram, user string) (sasl.Credential, bool) {
	return storedCredential(ls.o.Image(), m, user)
}

func storedCredential(im *meta.Image, m sasl.Scram, user string) (sasl.Credential, bool) {
	if c, ok := im.ScramCredential(user, int8(m)); ok {
		return sasl.Credential{Salt: c.Salt, StoredKey: c.StoredKey, ServerKey: c.ServerKey, Iterations: int(c.Iterations)}, true
	}
	return m.Unknown(im.ScramSecret(), user, im.UsualIterations(int8(m), sasl.DefaultIterations)), false
}

// verify checks a token. Any goroutine may call it.
func (s *saslListener) verify(token sasl.Secret) (sasl.Session, error) {
	now := time.Now()
	var keys *sasl.Keys
	if s.keys != nil {
		if keys = s.keys.current(now); keys == nil {
			return sasl.Session{}, errors.New("the keys from sasl.oauthbearer.jwks.endpoint.url have not been read yet")
		}
	}
	session, err := s.rules.Verify(keys, token, now)
	if unknown := (*sasl.UnknownKeyError)(nil); errors.As(err, &unknown) {
		s.keys.unknown(now)
	}
	return session, err
}

// AcceptsPassword reports whether one of the SASL mechanisms of a listener accepts the password.
// With SCRAM it computes for some milliseconds, for unknown users as well.
func (ls *Listeners) AcceptsPassword(listener, user, password string) bool {
	return ls.PasswordMechanism(listener, user, password) != ""
}

// TakesPasswords reports whether a listener has PLAIN or SCRAM.
func (ls *Listeners) TakesPasswords(listener string) bool {
	s := ls.securityOf(listener)
	return s != nil && s.sasl != nil && slices.ContainsFunc(s.sasl.mechanisms, func(m string) bool { return m != sasl.OAuthBearer && m != sasl.GSSAPI })
}

// TakesTokens reports whether a listener has OAUTHBEARER.
func (ls *Listeners) TakesTokens(listener string) bool {
	s := ls.securityOf(listener)
	return s != nil && s.sasl != nil && slices.Contains(s.sasl.mechanisms, sasl.OAuthBearer)
}

// TokenPrincipal checks a token as a listener with OAUTHBEARER does.
func (ls *Listeners) TokenPrincipal(listener string, token sasl.Secret) (Principal, error) {
	if !ls.TakesTokens(listener) {
		return Anonymous, errors.New("the listener does not have the mechanism OAUTHBEARER")
	}
	session, err := ls.securityOf(listener).sasl.verify(token)
	return User(session.User), err
}

// AcceptsStoredPassword reports whether the cluster has a SCRAM credential of the user with this
// password. It needs no listener.
func (ls *Listeners) AcceptsStoredPassword(user, password string) (accepted bool) {
	for _, mechanism := range []string{sasl.ScramSHA256, sasl.ScramSHA512} {
		m, _ := sasl.ScramOf(mechanism)
		accepted = ls.matchesCredential(m, user, password) || accepted
	}
	return accepted
}

func (ls *Listeners) matchesCredential(m sasl.Scram, user, password string) bool {
	want, known := ls.scramCredential(m, user)
	got := m.Credential(m.Salted(sasl.Secret(password), want.Salt, want.Iterations), want.Salt, want.Iterations)
	return subtle.ConstantTimeCompare(got.StoredKey, want.StoredKey) == 1 && known
}

// PasswordMechanism returns a SASL mechanism of a listener that accepts the password, or "". It
// tries all of them, so its time does not show which one that is.
func (ls *Listeners) PasswordMechanism(listener, user, password string) (found string) {
	security := ls.securityOf(listener)
	if security == nil || security.sasl == nil {
		return ""
	}
	s := security.sasl
	for _, mechanism := range s.mechanisms {
		accepted := false
		if m, ok := sasl.ScramOf(mechanism); ok {
			accepted = ls.matchesCredential(m, user, password)
		} else if mechanism == sasl.Plain {
			_, accepted, _ = (&sasl.PlainServer{Passwords: s.passwords}).Step([]byte("\x00" + user + "\x00" + password))
		}
		if accepted {
			found = mechanism
		}
	}
	return found
}
