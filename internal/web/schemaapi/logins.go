package schemaapi

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/login"
	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/internal/web"
)

const (
	maxRemembered = 4096 // users whose password was right
	// recheckAfter is the time after which a remembered password is checked again. A change of the
	// metadata, such as of a user, has that effect at once.
	recheckAfter = 30 * time.Second
)

// logins finds the principal of a request as the Kafka listeners would. The registry needs a login
// if any of them does.
type logins struct {
	node      web.Node
	listeners *login.Listeners
	refusal   error // the listeners allow no safe login, so all requests are refused
	required  bool
	plain     bool // other machines may log in without TLS

	passwords *web.Login // nil if no listener takes passwords
	// These name the listener whose rules apply, or are empty.
	tokens, certificates, encryption string

	mu         sync.Mutex
	remembered map[[sha256.Size]byte]remembered // logins by the hash of the header Authorization
}

type remembered struct {
	user    *web.User
	checked time.Time
}

func newLogins(o Options, loopback bool) (*logins, error) {
	first := func(is func(config.Listener) bool) string {
		if i := slices.IndexFunc(o.Config.Listeners(), is); i >= 0 {
			return o.Config.Listeners()[i].Name
		}
		return ""
	}
	l := &logins{node: o.Node, listeners: o.Listeners, remembered: map[[sha256.Size]byte]remembered{}}
	l.required = first(func(k config.Listener) bool { return k.SASL() || o.Node.NeedsCertificate(k.Name) }) != ""
	l.tokens = first(func(k config.Listener) bool {
		return o.Listeners.TakesTokens(k.Name) && !o.Node.NeedsCertificate(k.Name)
	})
	l.certificates = first(func(k config.Listener) bool {
		// On a listener that only requests a certificate, it would replace a login that is required.
		return k.TLS() && !k.SASL() && (o.Node.NeedsCertificate(k.Name) || (!l.required && o.Listeners.TLS(k.Name).ClientAuth != tls.NoClientCert))
	})
	l.encryption = cmp.Or(l.certificates, first(config.Listener.TLS))
	insecure := o.Config.Bool("millrace.allow.insecure")
	l.plain = insecure && l.encryption == ""
	passwords, err := web.NewLogin(o.Node, o.Config, loopback || insecure, l.plain)
	switch {
	case errors.Is(err, web.ErrExposed):
		return nil, errors.New("other machines can reach the schema registry, and the cluster has no login; " +
			"serve on 127.0.0.1, start the server with --secure, or set millrace.allow.insecure=true")
	case err == nil && passwords.Required:
		l.passwords = passwords
	case l.required && l.tokens == "" && l.certificates == "":
		return nil, errors.New("the schema registry takes a password, a token or a certificate, but the listeners need Kerberos, " +
			"or both SASL and a certificate; add the mechanism SCRAM-SHA-512, or a listener that needs only one of the three")
	}
	if l.required && !loopback && !l.plain && l.encryption == "" {
		return nil, errors.New("other machines would send their passwords to the schema registry without TLS; " +
			"serve on 127.0.0.1, add a Kafka listener with TLS, or set millrace.allow.insecure=true")
	}
	return l, nil
}

// followLogins returns the logins for the Kafka listeners that are in force at each call.
func followLogins(o Options) func() *logins {
	return web.FollowListeners(o.Config, func() *logins {
		l, err := newLogins(o, o.Config.Schemas().Loopback())
		if err != nil {
			o.Log.Error("the schema registry refuses all requests, because the listeners have changed", "err", err)
			return &logins{refusal: err}
		}
		return l
	})
}

// CheckLogins returns an error if the registry could not serve with other Kafka listeners.
func CheckLogins(c *config.Config, node web.Node, listeners *login.Listeners) error {
	if !c.Schemas().On {
		return nil
	}
	if _, err := newLogins(Options{Config: c, Node: plannedNode{node, listeners}, Listeners: listeners}, c.Schemas().Loopback()); err != nil {
		return fmt.Errorf("%s: %w", config.SchemasListener, err)
	}
	return nil
}

// plannedNode is a node with listeners that are not in force yet.
type plannedNode struct {
	web.Node
	listeners *login.Listeners
}

func (n plannedNode) TakesPasswords(listener string) bool {
	return n.listeners.TakesPasswords(listener)
}

func (n plannedNode) NeedsCertificate(listener string) bool {
	own := n.listeners.TLS(listener)
	return own != nil && own.ClientAuth == tls.RequireAndVerifyClientCert
}

// tlsConfig returns the configuration for a handshake, which follows renewed certificates. It does
// not require a certificate, because a client may log in another way.
func (l *logins) tlsConfig() *tls.Config {
	if l.encryption == "" {
		return nil
	}
	c := l.listeners.TLS(l.encryption).Clone()
	if c == nil { // a listener without TLS has just replaced it
		return nil
	}
	c.ClientAuth = tls.NoClientCert
	if l.certificates != "" {
		c.ClientAuth = tls.VerifyClientCertIfGiven
	}
	return c
}

// principalOf authenticates a request.
func (l *logins) principalOf(r *http.Request) (string, *schemas.Error) {
	if l.refusal != nil {
		return "", schemas.Errorf(http.StatusServiceUnavailable, "The schema registry is off: %v.", l.refusal)
	}
	if l.required && !l.plain && r.TLS == nil && !web.Peer(r).IsLoopback() {
		return "", schemas.Errorf(http.StatusForbidden, "The schema registry serves other machines only with TLS: use https:// at this address.")
	}
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	switch {
	case l.passwords != nil && strings.EqualFold(scheme, "Basic"):
		return l.checkPassword(r)
	case l.tokens != "" && strings.EqualFold(scheme, "Bearer"):
		principal, err := l.listeners.TokenPrincipal(l.tokens, sasl.Secret(strings.TrimSpace(token)))
		if err != nil {
			return "", schemas.Errorf(http.StatusUnauthorized, "Unauthorized: the token is not valid, has expired, or is not meant for this cluster.")
		}
		return principal.String(), nil
	case l.certificates != "" && r.TLS != nil && len(r.TLS.VerifiedChains) > 0:
		return l.listeners.CertificatePrincipal(l.certificates, r.TLS.PeerCertificates[0]).String(), nil
	case !l.required:
		return anonymous, nil
	}
	var ways []string
	if l.passwords != nil {
		ways = append(ways, "the name and the password of a Kafka user (HTTP Basic)")
	}
	if l.tokens != "" {
		ways = append(ways, "a bearer token")
	}
	if l.certificates != "" {
		ways = append(ways, "a client certificate")
	}
	return "", schemas.Errorf(http.StatusUnauthorized, "Unauthorized: the request needs %s.", strings.Join(ways, ", or "))
}

const anonymous = "User:ANONYMOUS"

// challenge names the schemes of authentication in a response with the status 401.
func (l *logins) challenge(h http.Header) {
	if l.passwords != nil {
		h.Add("WWW-Authenticate", `Basic realm="millrace", charset="UTF-8"`)
	}
	if l.tokens != "" {
		h.Add("WWW-Authenticate", `Bearer realm="millrace"`)
	}
}

// checkPassword remembers a right password, because SCRAM takes milliseconds on purpose. A
// remembered user does not wait in the queue of logins, which wrong passwords slow down.
func (l *logins) checkPassword(r *http.Request) (string, *schemas.Error) {
	key, now := sha256.Sum256([]byte(r.Header.Get("Authorization"))), time.Now()
	l.mu.Lock()
	known, ok := l.remembered[key]
	l.mu.Unlock()
	if u := known.user; ok && l.passwords.StillValid(u) {
		if now.Sub(known.checked) < recheckAfter {
			return u.Principal(), nil
		}
		if l.node.PasswordMechanism(l.passwords.Listener, u.Name, string(u.Password)) != "" {
			l.remember(key, u, now)
			return u.Principal(), nil
		}
	}
	name, password, _ := r.BasicAuth()
	l.remember(key, nil, now)
	u, err := l.passwords.Verify(r.Context(), name, password)
	if err != nil {
		return "", schemas.Errorf(http.StatusUnauthorized, "Unauthorized: %v.", web.ErrWrongPassword)
	}
	l.remember(key, u, now)
	return u.Principal(), nil
}

// remember stores a user, or forgets it if that is nil.
func (l *logins) remember(key [sha256.Size]byte, u *web.User, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.remembered, key)
	if u == nil {
		return
	}
	if len(l.remembered) >= maxRemembered {
		clear(l.remembered)
	}
	l.remembered[key] = remembered{u, now}
}
