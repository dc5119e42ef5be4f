package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/node/observe"
)

const (
	// clientID is the client.id of the console, for which an operator can set a quota.
	clientID = "millrace-console"

	sessionIdle     = 8 * time.Hour
	connectionIdle  = time.Minute // an unused session closes its connections after this time
	sessionsPerUser = 8
	// loginPause follows each failed login. One password is checked at a time.
	loginPause = 100 * time.Millisecond
	// largestResponse limits a response of a broker, and so a batch that the console can show.
	largestResponse = 256 << 20
)

// session is one login. Without logins all pages share one session.
type session struct {
	// The password stays in memory, because each new connection to a broker needs it.
	user, password, mechanism string
	verifiedAt                atomic.Int64 // the index of the metadata when the password was checked

	mu     sync.Mutex
	used   time.Time
	calls  int
	ended  bool
	client *kgo.Client // nil while the session is idle
	idle   *time.Timer
	// earlier is the report to which the next one is compared, and rates the last comparison.
	earlier *observe.Report
	rates   observe.Rates

	inspected *inspection // the last one, or nil
}

func (s *session) principal() string { return "User:" + cmp.Or(s.user, "ANONYMOUS") }

// acquire returns the client of the session. The caller must call release, unless there is an
// error.
func (s *session) acquire(c *Console) (_ *kgo.Client, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.client == nil {
		if s.client, err = s.connect(c); err != nil {
			return nil, err
		}
	}
	s.calls++
	s.used = time.Now()
	return s.client, nil
}

func (s *session) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls--
	after := connectionIdle
	if s.ended {
		after = 0
	}
	if s.idle == nil {
		s.idle = time.AfterFunc(after, s.disconnect)
	} else {
		s.idle.Reset(after)
	}
}

// disconnect closes the client, unless a call uses it.
func (s *session) disconnect() {
	s.mu.Lock()
	client := s.client
	if s.calls > 0 || client == nil {
		s.mu.Unlock()
		return
	}
	s.client, s.earlier, s.rates = nil, nil, observe.Rates{}
	s.mu.Unlock()
	client.Close()
}

func (s *session) end() {
	s.mu.Lock()
	s.ended = true
	s.mu.Unlock()
	s.disconnect()
}

func (s *session) lastUse() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used
}

// thisNode is the seed of the client. The dialer replaces it by the address of the listener.
const thisNode = "this-node.invalid:9092"

func (s *session) connect(c *Console) (*kgo.Client, error) {
	options := []kgo.Opt{
		kgo.SeedBrokers(thisNode), kgo.ClientID(clientID), kgo.DisableClientMetrics(), kgo.BrokerMaxReadBytes(largestResponse),
		// The page asks again within a second, so a request to a dead broker should fail soon.
		kgo.MetadataMinAge(50 * time.Millisecond), kgo.RequestRetries(3), kgo.RetryBackoffFn(func(int) time.Duration { return 25 * time.Millisecond }),
		kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			if address == thisNode {
				address = ""
			}
			ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
			defer cancel()
			return c.view.Dial(ctx, c.access.listener, address)
		}),
	}
	if mechanism := s.saslMechanism(); mechanism != nil {
		options = append(options, kgo.SASL(mechanism))
	}
	return kgo.NewClient(options...)
}

// saslMechanism returns nil for the session without a login.
func (s *session) saslMechanism() sasl.Mechanism {
	switch credentials := (scram.Auth{User: s.user, Pass: s.password}); s.mechanism {
	case "SCRAM-SHA-256":
		return credentials.AsSha256Mechanism()
	case "SCRAM-SHA-512":
		return credentials.AsSha512Mechanism()
	case "PLAIN":
		return plain.Auth{User: s.user, Pass: s.password}.AsMechanism()
	}
	return nil
}

// sessions has the sessions by the hash of their token, so the time of a look-up shows no token.
type sessions struct {
	anonymous session

	mu      sync.Mutex
	byToken map[[sha256.Size]byte]*session
}

// add returns the token of a new session. It ends expired sessions, and the oldest ones of the
// user.
func (all *sessions) add(s *session) (token string) {
	token = rand.Text() + rand.Text()
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byToken == nil {
		all.byToken = map[[sha256.Size]byte]*session{}
	}
	newestFirst := slices.SortedFunc(maps.Keys(all.byToken), func(a, b [sha256.Size]byte) int { return all.byToken[b].lastUse().Compare(all.byToken[a].lastUse()) })
	ofUser := 1
	for _, key := range newestFirst {
		other := all.byToken[key]
		if other.user == s.user {
			ofUser++
		}
		if other.user == s.user && ofUser > sessionsPerUser || time.Since(other.lastUse()) > sessionIdle {
			delete(all.byToken, key)
			other.end()
		}
	}
	all.byToken[sha256.Sum256([]byte(token))] = s
	return token
}

func (all *sessions) find(token string) *session {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.byToken[sha256.Sum256([]byte(token))]
}

func (all *sessions) remove(token string) {
	key := sha256.Sum256([]byte(token))
	all.mu.Lock()
	s := all.byToken[key]
	delete(all.byToken, key)
	all.mu.Unlock()
	if s != nil {
		s.end()
	}
}

func (all *sessions) closeAll() {
	all.anonymous.end()
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, s := range all.byToken {
		s.end()
	}
	clear(all.byToken)
}

// cookie returns the cookie of a session. Browsers share cookies between the ports of a host, so
// its name has the node. Without a path it belongs to the folder of the login route, also behind a
// proxy.
func (c *Console) cookie(r *http.Request, token string) *http.Cookie {
	return &http.Cookie{Name: fmt.Sprint("millrace-session-", c.config.Int("node.id")), Value: token, HttpOnly: true, SameSite: http.SameSiteStrictMode,
		Secure: r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https"}
}

func (c *Console) tokenOf(r *http.Request) string {
	if cookie, err := r.Cookie(c.cookie(r, "").Name); err == nil {
		return cookie.Value
	}
	return ""
}

// sessionOf returns the session of a request. A session ends with its user, and with its password.
func (c *Console) sessionOf(r *http.Request) (*session, error) {
	s := &c.sessions.anonymous
	if c.access.login {
		token := c.tokenOf(r)
		if s = c.sessions.find(token); s == nil {
			return nil, loginFailure("log in first")
		}
		index := c.view.MetadataIndex()
		if time.Since(s.lastUse()) > sessionIdle || index != s.verifiedAt.Load() && c.view.PasswordMechanism(c.access.listener, s.user, s.password) != s.mechanism {
			c.sessions.remove(token)
			return nil, loginFailure("the session has ended; log in again")
		}
		s.verifiedAt.Store(index)
	}
	return s, c.checkHost(s, peerOf(r))
}

// checkHost refuses a user on another machine whose ACLs name hosts. The brokers see the address of
// this node and not that of the browser, so they would apply the wrong ACLs.
func (c *Console) checkHost(s *session, peer netip.Addr) error {
	if peer.IsLoopback() || !c.view.RightsDependOnHost(s.principal()) {
		return nil
	}
	return cli.NewFailure(cli.ExitDenied, "host_acls", "an ACL of "+s.principal()+" names a host, and the console's requests come from the address of this broker",
		"use a user whose ACLs apply to all hosts")
}

func loginFailure(message string) error {
	return cli.NewFailure(cli.ExitDenied, codeLogin, message, "")
}

func (c *Console) login(w http.ResponseWriter, r *http.Request) {
	var given struct{ User, Password string }
	err := ReadJSON(w, r, 4<<10, &given)
	if err == nil && !c.access.login {
		err = invalid("this cluster has no login")
	}
	if err == nil {
		err = c.checking.take(r.Context())
	}
	if err != nil {
		Respond(w, nil, err)
		return
	}
	defer c.checking.release()
	s := &session{user: given.User, password: given.Password, used: time.Now()}
	s.verifiedAt.Store(c.view.MetadataIndex())
	if s.mechanism = c.view.PasswordMechanism(c.access.listener, s.user, s.password); s.mechanism == "" {
		time.Sleep(loginPause)
		err = loginFailure("the user does not exist, or the password is wrong")
	} else if err = c.checkHost(s, peerOf(r)); err == nil {
		http.SetCookie(w, c.cookie(r, c.sessions.add(s)))
	}
	Respond(w, struct{}{}, err)
}

func (c *Console) logout(w http.ResponseWriter, r *http.Request) {
	c.sessions.remove(c.tokenOf(r))
	expired := c.cookie(r, "")
	expired.MaxAge = -1
	http.SetCookie(w, expired)
	Respond(w, struct{}{}, nil)
}

// describeSession tells the page whether to show the login form. Before a login it tells nothing
// else.
func (c *Console) describeSession(w http.ResponseWriter, r *http.Request) {
	var answer struct {
		NeedsLogin bool   `json:"needs_login"`
		User       string `json:"user"`
		Node       int    `json:"node"`
		Version    string `json:"version"`
	}
	if s, _ := c.sessionOf(r); s != nil { // the other routes report a refusal
		answer.User, answer.Node, answer.Version = s.user, c.config.Int("node.id"), cli.Version
	} else {
		answer.NeedsLogin = true
	}
	Respond(w, answer, nil)
}
