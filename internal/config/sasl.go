package config

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/security/sasl"
)

// SASL says how clients log in at one listener, or the nodes at the controller listener.
type SASL struct {
	Mechanisms []string               // mechanisms in the order of sasl.enabled.mechanisms
	Users      map[string]sasl.Secret // users of PLAIN, with their passwords
	Tokens     sasl.TokenRules        // rules for the tokens of OAUTHBEARER
	// KeysURL is where the keys of the tokens are; empty for unsigned tokens.
	KeysURL     string
	KeysRefresh time.Duration
	// KeysTLS has the options ssl.* of the JAAS line. As in Kafka they apply to an https KeysURL.
	KeysTLS map[string]string
	// Kerberos has the settings of GSSAPI; nil without this mechanism.
	Kerberos *Kerberos
	// Lifetimes has the longest session in ms by mechanism; 0: no limit.
	Lifetimes map[string]int64
	// FailureDelay is the time in ms before the response to a failed login.
	FailureDelay int64
	MaxRequest   int // largest request before the login, in bytes
	Warnings     []string

	// Node is the login of this node at the controller listeners of the others, and ScramNodes has
	// its logins for each SCRAM mechanism of that listener. They are nil on listeners for clients.
	Node       *NodeLogin
	ScramNodes []*NodeLogin
	// Allowed has the principals that may log in. nil: all users.
	Allowed []string
}

const (
	jaasLine   = "sasl.jaas.config"
	handler    = "sasl.server.callback.handler.class"
	unsigned   = "millrace.oauthbearer.allow.unsigned"
	ofNodes    = "sasl.mechanism.controller.protocol"
	keysURL    = "sasl.oauthbearer.jwks.endpoint.url"
	mechanisms = "sasl.enabled.mechanisms"
)

// settingError is a mistake in one setting of a listener.
type settingError struct{ name, text string }

func (e *settingError) Error() string { return e.name + ": " + e.text }

func wrong(name, format string, args ...any) error {
	return &settingError{name, fmt.Sprintf(format, args...)}
}

// SASL returns the settings for logins. No error and no warning contains a secret.
func (s Scope) SASL() (*SASL, error) {
	set := &SASL{
		Lifetimes:    map[string]int64{},
		FailureDelay: s.Int64("connection.failed.authentication.delay.ms"),
		MaxRequest:   s.Int("sasl.server.max.receive.size"),
	}
	if s.prefixes[0] == listenerPrefix(s.state.controller.Name) {
		return set, set.nodes(s)
	}
	for _, m := range s.List(mechanisms) {
		switch m = strings.ToUpper(m); {
		case slices.Contains(set.Mechanisms, m):
		case slices.Contains(sasl.Mechanisms, m):
			set.Mechanisms = append(set.Mechanisms, m)
		default:
			return nil, wrong(mechanisms, "%q is not supported (allowed %s)", m, strings.Join(sasl.Mechanisms, ", "))
		}
	}
	if len(set.Mechanisms) == 0 {
		return nil, wrong(mechanisms, "the listener needs a mechanism (got %q, allowed %s)", s.String(mechanisms), strings.Join(sasl.Mechanisms, ", "))
	}
	if err := set.gssapi(s); err != nil {
		return nil, err
	}
	for _, m := range set.Mechanisms {
		own := s.Mechanism(m)
		set.Lifetimes[m] = max(own.Int64("connections.max.reauth.ms"), 0)
		login, err := own.login(m)
		if err == nil {
			switch m {
			case sasl.Plain:
				err = set.plain(own, login)
			case sasl.OAuthBearer:
				err = set.bearer(own, login)
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return set, nil
}

// key returns the full name of a setting of the scope, for messages.
func (s Scope) key(name string) string { return s.prefixes[0] + name }

// login returns the JAAS line of a mechanism, or nil if there is none. As in Kafka, a line without the
// prefix of the listener does not count on a broker.
func (s Scope) login(mechanism string) (*sasl.JAAS, error) {
	if !s.Prefixed(jaasLine) {
		return nil, nil
	}
	l, err := sasl.ParseJAAS(s.String(jaasLine))
	if err == nil {
		err = l.Check(mechanism)
	}
	if err != nil {
		return nil, wrong(s.key(jaasLine), "%v", err)
	}
	return l, nil
}

func (set *SASL) plain(s Scope, login *sasl.JAAS) error {
	if class := s.String(handler); s.Prefixed(handler) && class != "" && class != plainHandler {
		return wrong(s.key(handler), "Java classes are not supported; list the users in %s=%s", s.key(jaasLine), sasl.Example(sasl.Plain))
	}
	if login != nil {
		set.Users = login.Users()
	}
	if len(set.Users) == 0 {
		return wrong(s.key(jaasLine), "PLAIN needs the users of this listener; write: %s", sasl.Example(sasl.Plain))
	}
	return nil
}

// bearerHandlers are the classes of Kafka that check tokens. Both are replaced by code of this
// broker.
var bearerHandlers = []string{
	"org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
	"org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
	"org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler",
}

func (set *SASL) bearer(s Scope, login *sasl.JAAS) error {
	if class := s.String(handler); class != "" && !slices.Contains(bearerHandlers, class) {
		return wrong(s.key(handler), "the class %s is not supported; "+
			"tokens are checked with %s, sasl.oauthbearer.expected.issuer and sasl.oauthbearer.expected.audience", class, keysURL)
	}
	if err := s.checkValidator(); err != nil {
		return err
	}
	set.Tokens = sasl.TokenRules{
		Issuer:    s.String("sasl.oauthbearer.expected.issuer"),
		Audience:  s.List("sasl.oauthbearer.expected.audience"),
		UserClaim: s.String("sasl.oauthbearer.sub.claim.name"),
		Skew:      time.Duration(s.Int64("sasl.oauthbearer.clock.skew.seconds")) * time.Second,
	}
	set.KeysURL, set.KeysRefresh = s.String(keysURL), s.Duration("sasl.oauthbearer.jwks.endpoint.refresh.ms")
	set.Tokens.Unsigned = s.Bool(unsigned)
	if login == nil {
		login = new(sasl.JAAS)
	}
	set.KeysTLS = tlsOptions(login)
	switch scheme, _, _ := strings.Cut(set.KeysURL, ":"); {
	case set.Tokens.Unsigned && set.KeysURL != "":
		return wrong(unsigned, "tokens are either unsigned or checked with the keys from %s; remove one of the two settings", keysURL)
	case set.Tokens.Unsigned:
		if claim := login.Get("unsecuredValidatorPrincipalClaimName"); claim != "" {
			set.Tokens.UserClaim = string(claim)
		}
		if login.Get("unsecuredValidatorRequiredScope") != "" {
			return wrong(s.key(jaasLine), "unsecuredValidatorRequiredScope is not supported, because the scopes of tokens are not checked; remove it")
		}
		set.Warnings = append(set.Warnings,
			"everybody can log in as any user, because "+unsigned+"=true accepts tokens without a signature; use it for development only")
		return nil
	case set.KeysURL == "":
		return wrong(keysURL, "OAUTHBEARER needs the keys of the provider, such as https://id.example.com/keys or file:/etc/millrace/keys.json; "+
			"for development, %s=true accepts tokens without a signature", unsigned)
	case scheme != "http" && scheme != "https" && scheme != "file":
		return wrong(keysURL, "expected a URL that begins with https:, http: or file:")
	case set.Tokens.Issuer == "" && !s.Bool("sasl.oauthbearer.allow.unverified.issuer"):
		return wrong("sasl.oauthbearer.expected.issuer",
			"OAUTHBEARER needs the issuer of the tokens; sasl.oauthbearer.allow.unverified.issuer=true accepts any")
	case len(set.Tokens.Audience) == 0 && !s.Bool("sasl.oauthbearer.allow.unverified.audience"):
		return wrong("sasl.oauthbearer.expected.audience",
			"OAUTHBEARER needs the audience of the tokens; sasl.oauthbearer.allow.unverified.audience=true accepts any")
	}
	return nil
}

// withLogins returns the listeners with SASL, and the controller listener if it has SASL.
func (st *state) withLogins() []Listener {
	all := append(slices.Clone(st.listeners), st.controller)
	return slices.DeleteFunc(all, func(l Listener) bool { return !l.SASL() })
}

// sasl checks the settings of all listeners with SASL.
func (l *loader) sasl(st *state) {
	all := st.withLogins()
	for _, one := range all {
		set, err := st.scope(one.Name).SASL()
		if err != nil {
			e := err.(*settingError)
			l.fail(e.name, "listener %s: %s", one.Name, e.text)
			continue
		}
		if set.Node != nil && set.Kerberos != nil && len(set.Kerberos.Login.Principal.Names) == 2 {
			st.principalHost = set.Kerberos.Login.Principal.Names[1]
		}
		if slices.Contains(set.Mechanisms, sasl.Plain) && !one.TLS() && !one.Loopback() {
			who, remedy := "clients send their passwords", "SASL_SSL, or a SCRAM mechanism"
			if set.Node != nil {
				who, remedy = "the nodes send their password", "SASL_SSL, or SCRAM"
			}
			set.Warnings = append(set.Warnings, who+" in clear text with PLAIN; use "+remedy)
		}
		for _, w := range set.Warnings {
			l.warnings = append(l.warnings, one.Name+": "+w)
		}
	}
	if _, set := l.set[jaasLine]; set && len(all) > 0 {
		l.warnings = append(l.warnings,
			fmt.Sprintf("%s: %s has no effect without a prefix, as in Kafka; write listener.name.NAME.MECHANISM.%s, such as listener.name.%s.plain.%s",
				l.set[jaasLine].where, jaasLine, jaasLine, strings.ToLower(all[0].Name), jaasLine))
	}
}
