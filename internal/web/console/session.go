package console

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/schemareg"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/web"
)

const (
	// clientID is the client.id of the console, for which an operator can set a quota.
	clientID = "millrace-console"

	sessionIdle     = 8 * time.Hour
	connectionIdle  = time.Minute // an unused session closes its connections after this time
	sessionsPerUser = 8
	// largestResponse limits a response of a broker, and so a batch that the console can show.
	largestResponse = 256 << 20
)

// session is one login. Without logins all pages share one session.
type session struct {
	user *web.User

	mu     sync.Mutex
	used   time.Time
	calls  int
	ended  bool
	client *kgo.Client // nil while the session is idle
	idle   *time.Timer
	// schemas has the cached schemas. It is nil until its first use, and while the session is idle.
	schemas *schemareg.Client
	// earlier is the report to which the next one is compared, and rates the last comparison.
	earlier *observe.Report
	rates   observe.Rates

	detailed *ops.Snapshot // the last snapshot whose details were read, or nil; it never changes
}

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
	s.client = nil
	s.schemas = nil
	s.earlier = nil
	s.rates = observe.Rates{}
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
			return c.view.Dial(ctx, c.login().Listener, address)
		}),
	}
	if mechanism := s.saslMechanism(); mechanism != nil {
		options = append(options, kgo.SASL(mechanism))
	}
	return kgo.NewClient(options...)
}

// saslMechanism returns nil for the session without a login.
func (s *session) saslMechanism() sasl.Mechanism {
	if s.user.Mechanism == "" {
		return nil
	}
	return (&client.Security{Mechanism: s.user.Mechanism, User: s.user.Name, Secret: s.user.Password}).SASL()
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
	newestFirst := slices.SortedFunc(maps.Keys(all.byToken),
		func(a, b [sha256.Size]byte) int { return all.byToken[b].lastUse().Compare(all.byToken[a].lastUse()) })
	ofUser := 1
	for _, key := range newestFirst {
		other := all.byToken[key]
		if other.user.Name == s.user.Name {
			ofUser++
		}
		if (other.user.Name == s.user.Name && ofUser > sessionsPerUser) || time.Since(other.lastUse()) > sessionIdle {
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
// its name has the node. Without a path it belongs to the directory of the login route, also behind
// a proxy.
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
	if c.login().Required {
		token := c.tokenOf(r)
		if s = c.sessions.find(token); s == nil {
			return nil, loginFailure("log in first")
		}
		if time.Since(s.lastUse()) > sessionIdle || !c.login().StillValid(s.user) {
			c.sessions.remove(token)
			return nil, loginFailure("the session has ended; log in again")
		}
	}
	return s, c.checkHost(s.user, r)
}

// checkHost refuses a user on another machine whose ACLs name hosts. The brokers see the address of
// this node and not that of the browser, so they would apply the wrong ACLs.
func (c *Console) checkHost(u *web.User, r *http.Request) error {
	if web.Peer(r).IsLoopback() || !c.view.RightsDependOnHost(u.Principal()) {
		return nil
	}
	return &problem{status: http.StatusForbidden, Code: "host_acls", Hint: "use a user whose ACLs apply to all hosts",
		Message: "an ACL of " + u.Principal() + " names a host, and the console's requests come from the address of this broker"}
}

// loginFailure returns the problem that makes the page show the login form.
func loginFailure(message string) error {
	return &problem{status: http.StatusUnauthorized, Code: "login", Message: message}
}

func (c *Console) logIn(w http.ResponseWriter, r *http.Request) {
	var given struct{ User, Password string }
	err := ReadJSON(w, r, 4<<10, &given)
	if err == nil && !c.login().Required {
		err = invalid("this cluster has no login")
	}
	if err != nil {
		Respond(w, nil, err, c.hint)
		return
	}
	user, err := c.login().Verify(r.Context(), given.User, given.Password)
	if errors.Is(err, web.ErrWrongPassword) {
		err = loginFailure(err.Error())
	} else if err == nil {
		err = c.checkHost(user, r)
	}
	if err == nil {
		http.SetCookie(w, c.cookie(r, c.sessions.add(&session{user: user, used: time.Now()})))
	}
	Respond(w, struct{}{}, err, c.hint)
}

func (c *Console) logOut(w http.ResponseWriter, r *http.Request) {
	c.sessions.remove(c.tokenOf(r))
	expired := c.cookie(r, "")
	expired.MaxAge = -1
	http.SetCookie(w, expired)
	Respond(w, struct{}{}, nil, c.hint)
}

// describeSession tells the page whether to show the login form. Before a login it tells nothing
// else.
func (c *Console) describeSession(w http.ResponseWriter, r *http.Request) {
	var response struct {
		NeedsLogin bool   `json:"needs_login"`
		User       string `json:"user"`
		Node       int    `json:"node"`
		Version    string `json:"version"`
		Schemas    bool   `json:"schemas"` // the node has a schema registry
	}
	if s, _ := c.sessionOf(r); s != nil { // the other routes report a refusal
		response.User = s.user.Name
		response.Node = c.config.Int("node.id")
		response.Version = c.version
		response.Schemas = c.hasRegistry()
	} else {
		response.NeedsLogin = true
	}
	Respond(w, response, nil, c.hint)
}
