package broker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/sasl"
)

// saslListener says how clients log in at one listener. It is immutable.
type saslListener struct {
	mechanisms []string        // the enabled ones, as clients see them
	passwords  *sasl.Passwords // users of PLAIN
	rules      sasl.TokenRules // of OAUTHBEARER
	keys       *tokenKeys      // nil without OAUTHBEARER, and for unsigned tokens
	lifetimes  map[string]int64
	delay      int64 // of the answer to a failed login, in ms
	maxFrame   int   // largest request before the login, in bytes

	allowed []string // principals that may log in; nil: all users
	// user and password are the login of this node at the other nodes. They are empty for clients.
	user     string
	password sasl.Secret
}

// Largest requests before the login, in bytes. Tokens are longer than passwords.
const (
	maxLoginFrame = 16 << 10
	maxTokenFrame = 64 << 10
)

// loginFrame returns the size of the largest request before the login. asked is the value of
// sasl.server.max.receive.size, where Kafka's -1 means no limit.
func loginFrame(asked, most int) int {
	if asked <= 0 {
		return most
	}
	return min(asked, most)
}

// newSASLListener returns the logins for the settings of a listener.
func (n *Node) newSASLListener(s config.Scope) (*saslListener, error) {
	set, err := s.SASL()
	if err != nil {
		return nil, err
	}
	l := &saslListener{mechanisms: set.Mechanisms, lifetimes: map[string]int64{}, delay: set.FailureDelay, maxFrame: loginFrame(set.MaxRequest, maxLoginFrame),
		allowed: set.Allowed, user: set.User, password: set.Password}
	for _, m := range set.Mechanisms {
		l.lifetimes[m] = set.Lifetimes[m]
		switch m {
		case sasl.Plain:
			l.passwords = sasl.NewPasswords(set.Users)
		case sasl.OAuthBearer:
			l.maxFrame = loginFrame(set.MaxRequest, maxTokenFrame)
			l.rules = set.Tokens
			if set.KeysURL != "" {
				l.keys = n.logins.keysOf(set, n)
			}
		}
	}
	return l, nil
}

// changeLogins applies settings for logins that were changed at run time. Sessions go on.
func (n *Node) changeLogins() {
	for name, l := range n.listeners {
		if l.current.Load().sasl == nil {
			continue
		}
		settings := config.ScopeOf(n.config, name)
		changed, err := n.newSASLListener(settings)
		if err != nil {
			n.log.Error("changed settings for logins cannot be used; the old ones stay in use", "listener", name, "err", err)
			continue
		}
		_ = l.change(func(next *listenerSecurity) error { // it never fails
			next.settings, next.sasl = settings, changed
			return nil
		})
	}
}

// lifetime returns the time in ms for which a session lasts. limited is false if it has no end.
func (s *saslListener) lifetime(mechanism string, session sasl.Session, now int64) (ms int64, limited bool) {
	most := s.lifetimes[mechanism]
	switch {
	case session.Expires == 0:
		return max(most, 0), most > 0
	case most <= 0:
		return max(session.Expires-now, 0), true
	}
	return max(min(session.Expires-now, most), 0), true
}

// newSASLServer returns the side of the broker for one login.
func (n *Node) newSASLServer(s *saslListener, mechanism string) sasl.Server {
	if m, ok := sasl.ScramOf(mechanism); ok {
		return &sasl.ScramServer{Mechanism: m, Lookup: func(user string) (sasl.Credential, bool) { return n.scramCredential(m, user) }}
	}
	if mechanism == sasl.Plain {
		return &sasl.PlainServer{Passwords: s.passwords}
	}
	return &sasl.OAuthServer{Verify: s.verify}
}

// scramCredential returns the credential of a user. A user that does not exist gets one that looks
// like that of another user.
func (n *Node) scramCredential(m sasl.Scram, user string) (sasl.Credential, bool) {
	im := n.image()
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

// logins has what all listeners with SASL share.
type logins struct {
	timers            *work.Timers // time limits of logins, and delayed answers
	succeeded, failed atomic.Int64

	fetches sync.WaitGroup
	stop    context.CancelFunc
	ctx     context.Context

	mu       sync.Mutex
	keys     map[string]*tokenKeys // by URL and the other settings of the provider
	answered int64                 // time of the last answer to a failed login that is planned, in ms
	limited  int64                 // last time limit of a login that was given, in ms
}

const (
	// failurePause is the shortest time in ms between the answers to two failed logins. Most clients
	// with a wrong password connect again at once. A thousand of them would need a processor of the
	// broker, although each waits for connection.failed.authentication.delay.ms.
	failurePause = 5
	// maxFailurePause is the longest delay in ms that failurePause adds up to. A client that has given
	// up before would not learn that its password is wrong.
	maxFailurePause = 5000
)

// failureDelay returns the delay in ms of the answer to a login that has failed now. least is the
// delay of the listener.
func (l *logins) failureDelay(now, least int64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.answered = now + min(max(least, l.answered+failurePause-now), max(least, maxFailurePause))
	return l.answered - now
}

// timeLimit returns the time in ms that a new connection gets for its login: maxLogin, or up to
// twice as much if many come at once. The limits end a millisecond apart. Otherwise a crowd of
// silent clients would be closed in one moment, and connect again in the next.
func (l *logins) timeLimit(now int64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.limited = min(max(now+maxLogin, l.limited+1), now+2*maxLogin)
	return l.limited - now
}

func newLogins() *logins {
	l := &logins{timers: work.NewTimers(), keys: map[string]*tokenKeys{}}
	l.ctx, l.stop = context.WithCancel(context.Background())
	return l
}

// keysOf returns the keys of an OAuth provider. Listeners with the same provider share them.
func (l *logins) keysOf(set *config.SASL, n *Node) *tokenKeys {
	l.mu.Lock()
	defer l.mu.Unlock()
	provider := fmt.Sprintf("%q %d %q", set.KeysURL, set.KeysRefresh, set.KeysTLS)
	k := l.keys[provider]
	if k == nil {
		k = &tokenKeys{url: set.KeysURL, refresh: set.KeysRefresh, tls: set.KeysTLS, log: n.log, ctx: l.ctx, fetches: &l.fetches}
		l.keys[provider] = k
		k.current(time.Now())
	}
	return k
}

// refresh asks for the keys that are due. The background tasks call it each second.
func (l *logins) refresh(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.keys {
		k.current(now)
	}
}

// end stops all timers and requests.
func (l *logins) end() {
	l.timers.Stop()
	l.stop()
	l.fetches.Wait()
}
