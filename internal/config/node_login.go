package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/security/sasl"
)

// NodeLogin is the login of this node at one listener of the other nodes.
type NodeLogin struct {
	Mechanism string
	// User is the name under which the others know this node. It is empty if a KDC or an OAuth
	// provider decides that.
	User     string
	Password sasl.Secret  // password for PLAIN and SCRAM
	Kerberos *Kerberos    // settings for GSSAPI
	Tokens   *TokenSource // source of tokens for OAUTHBEARER; nil for an unsigned token
	// Accepted has the users that the JAAS line admits as nodes with SCRAM: that of this node, and
	// those of the options user_NAME.
	Accepted map[string]sasl.Secret

	line *sasl.JAAS
}

// TokenSource says where a node gets its tokens for OAUTHBEARER.
type TokenSource struct {
	URL          string // the token endpoint of the provider, or a file with a token
	ClientID     string
	ClientSecret sasl.Secret
	Scope        string
	TLS          map[string]string // TLS settings, in the form of SASL.KeysTLS
}

const (
	tokenURL     = "sasl.oauthbearer.token.endpoint.url"
	clientID     = "sasl.oauthbearer.client.credentials.client.id"
	clientSecret = "sasl.oauthbearer.client.credentials.client.secret"
	tokenScope   = "sasl.oauthbearer.scope"
)

// tokenSourceSettings have an effect only if a node logs in with OAUTHBEARER.
var tokenSourceSettings = []string{tokenURL, clientID, clientSecret, tokenScope}

// nodeExample returns a JAAS line with which a node logs in.
func nodeExample(mechanism string) string {
	switch mechanism {
	case sasl.Plain:
		return kafkaSecurity + `plain.PlainLoginModule required username="node" password="..." user_node="...";`
	case sasl.GSSAPI:
		return sasl.Example(sasl.GSSAPI)
	case sasl.OAuthBearer:
		return kafkaSecurity + `oauthbearer.OAuthBearerLoginModule required clientId="node" clientSecret="...";`
	}
	return kafkaSecurity + `scram.ScramLoginModule required username="node" password="...";`
}

// nodeLogin returns the login with the mechanism that the setting chosenBy names.
func (s Scope) nodeLogin(chosenBy string) (*NodeLogin, error) {
	m := strings.ToUpper(s.String(chosenBy))
	switch own := s.Mechanism(m); {
	case !slices.Contains(sasl.Mechanisms, m):
		return nil, wrong(chosenBy, "%q is not supported (allowed %s)", m, strings.Join(sasl.Mechanisms, ", "))
	case m == sasl.GSSAPI && !own.Prefixed(jaasLine):
		return nil, wrong(chosenBy, "GSSAPI (Kerberos), Kafka's default, needs the keytab of this node; choose another mechanism, or write %s=%s",
			own.key(jaasLine), nodeExample(m))
	}
	return s.nodeLoginWith(m)
}

// nodeLoginWith returns the login of this node with a supported mechanism.
func (s Scope) nodeLoginWith(m string) (*NodeLogin, error) {
	own := s.Mechanism(m)
	line, err := own.login(m)
	if err != nil {
		return nil, err
	}
	login := &NodeLogin{Mechanism: m, line: cmp.Or(line, new(sasl.JAAS))}
	switch m {
	case sasl.GSSAPI:
		login.Kerberos, err = s.Kerberos()
		return login, err
	case sasl.OAuthBearer:
		return login, login.readTokenSource(own)
	}
	login.User, login.Password = string(login.line.Get("username")), login.line.Get("password")
	if login.User == "" || login.Password == "" {
		return nil, wrong(own.key(jaasLine), "it needs the username and the password with which this node logs in at the others; write: %s", nodeExample(m))
	}
	if m != sasl.Plain {
		login.Accepted = login.line.Users()
		login.Accepted[login.User] = login.Password
	}
	return login, nil
}

// tokenClasses has Kafka's classes that get a token in a way that Millrace has, too, by setting.
var tokenClasses = [...]struct {
	setting string
	classes []string // class names below the package oauthbearer
}{
	{"sasl.login.callback.handler.class", []string{"OAuthBearerLoginCallbackHandler", "secured.OAuthBearerLoginCallbackHandler",
		"internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler"}},
	{"sasl.oauthbearer.jwt.retriever.class", []string{"DefaultJwtRetriever", "ClientCredentialsJwtRetriever", "FileJwtRetriever"}},
}

// readTokenSource reads the settings of OAUTHBEARER. As in Kafka they precede the JAAS options.
func (login *NodeLogin) readTokenSource(s Scope) error {
	for _, one := range tokenClasses {
		if class := s.String(one.setting); class != "" && !slices.Contains(one.classes, strings.TrimPrefix(class, kafkaSecurity+"oauthbearer.")) {
			return wrong(one.setting, "the class %s is not supported; a node gets its tokens from %s, with a client id and a client secret", class, tokenURL)
		}
	}
	option := func(setting, name string) string { return cmp.Or(s.String(setting), string(login.line.Get(name))) }
	source := &TokenSource{URL: s.String(tokenURL), ClientID: option(clientID, "clientId"), ClientSecret: sasl.Secret(option(clientSecret, "clientSecret")),
		Scope: option(tokenScope, "scope"), TLS: tlsOptions(login.line)}
	switch scheme, _, _ := strings.Cut(source.URL, ":"); {
	case source.URL == "" && s.Bool(unsigned):
		if login.User = string(login.line.Get("unsecuredLoginStringClaim_sub")); login.User == "" {
			return wrong(s.key(jaasLine), `it needs the user of this node for its unsigned tokens; add unsecuredLoginStringClaim_sub="node"`)
		}
		return nil
	case scheme != "http" && scheme != "https" && scheme != "file":
		return wrong(tokenURL, "this node needs tokens for its login at the others; expected a URL that begins with https:, http: or file:")
	case scheme != "file" && (source.ClientID == "" || source.ClientSecret == ""):
		return wrong(s.key(jaasLine), "it needs the client id and the client secret with which this node gets its tokens; write: %s",
			nodeExample(sasl.OAuthBearer))
	}
	login.Tokens = source
	return nil
}

// tlsOptions returns the options ssl.* of a JAAS line, which apply to an OAuth provider.
func tlsOptions(line *sasl.JAAS) map[string]string {
	options := map[string]string{}
	for _, o := range line.Options {
		if strings.HasPrefix(o.Name, "ssl.") {
			options[o.Name] = string(o.Value)
		}
	}
	return options
}

// BrokerLogin returns the login of this broker at the same listener of other brokers. No error
// contains a secret.
func (s Scope) BrokerLogin() (*NodeLogin, error) {
	login, err := s.nodeLogin(interBrokerMechanism)
	if list := splitList(strings.ToUpper(s.String(mechanisms))); err == nil && !slices.Contains(list, login.Mechanism) {
		return nil, wrong(interBrokerMechanism, "%s is not in %s of the listener (got %q)", login.Mechanism, mechanisms, strings.Join(list, ","))
	}
	return login, err
}

// controllerMechanisms returns the mechanism with which this node logs in at the controller
// listener, and then the others that are set for that listener alone. They let a running cluster
// change its mechanism.
func (s Scope) controllerMechanisms() []string {
	all := []string{strings.ToUpper(s.String(ofNodes))}
	if s.Prefixed(mechanisms) {
		for _, m := range splitList(strings.ToUpper(s.String(mechanisms))) {
			if !slices.Contains(all, m) {
				all = append(all, m)
			}
		}
	}
	return all
}

// nodes reads the settings of the controller listener. The sessions have no end, because the links
// between the nodes stay open.
func (set *SASL) nodes(s Scope) (err error) {
	if set.Node, err = s.nodeLogin(ofNodes); err != nil {
		return err
	}
	m := set.Node.Mechanism
	if list := s.List(mechanisms); s.Prefixed(mechanisms) && !slices.ContainsFunc(list, func(one string) bool { return strings.EqualFold(one, m) }) {
		return wrong(s.key(mechanisms), "the nodes log in with %s (%s), which is not in this list (got %q)", m, ofNodes, strings.Join(list, ","))
	}
	if err := set.admitNodes(s, set.Node); err != nil {
		return err
	}
	for _, other := range s.controllerMechanisms()[1:] {
		var login *NodeLogin
		err := fmt.Errorf("it is not supported (allowed %s)", strings.Join(sasl.Mechanisms, ", "))
		if slices.Contains(sasl.Mechanisms, other) {
			if login, err = s.nodeLoginWith(other); err == nil {
				err = set.admitNodes(s, login)
			}
		}
		if err != nil {
			set.Warnings = append(set.Warnings, fmt.Sprintf("the listener does not offer %s: %v", printable(other), err))
		}
	}
	if a := s.state.authorizer; a.Enabled {
		if me := "User:" + set.Node.User; set.Node.User != "" && !slices.Contains(a.SuperUsers, me) {
			return wrong(superUsers, "this node logs in at the others as %s, and they admit only the principals in this list; add it", me)
		}
		if len(a.SuperUsers) == 0 {
			return wrong(superUsers, "the nodes admit only the principals in this list, and it is empty; add the users of all nodes")
		}
		set.Allowed = a.SuperUsers
	}
	return nil
}

// admitNodes adds the mechanism of a login to those of the controller listener.
func (set *SASL) admitNodes(s Scope, login *NodeLogin) error {
	switch own := s.Mechanism(login.Mechanism); login.Mechanism {
	case sasl.Plain:
		if len(login.line.Users()) == 0 {
			// A broker of Kafka has no controller listener, so its line needs no users.
			login.line.Options = append(login.line.Options, sasl.Option{Name: "user_" + login.User, Value: login.Password})
		}
		if err := set.plain(own, login.line); err != nil {
			return err
		}
		if set.Users[login.User] != login.Password {
			set.Warnings = append(set.Warnings, fmt.Sprintf(
				"nodes with the same line as this one cannot log in here: %s has no user_%s with the password of this node", own.key(jaasLine), login.User))
		}
	case sasl.GSSAPI:
		set.Kerberos, set.Warnings = login.Kerberos, append(set.Warnings, login.Kerberos.Warnings...)
	case sasl.OAuthBearer:
		if err := set.bearer(own, login.line); err != nil {
			return err
		}
	default:
		set.ScramNodes = append(set.ScramNodes, login)
	}
	set.Mechanisms = append(set.Mechanisms, login.Mechanism)
	return nil
}

// logsInWith reports whether this node may log in with a mechanism at a listener of other nodes.
func (st *state) logsInWith(l Listener, mechanism string) bool {
	if l == st.controller {
		return slices.Contains(st.mechanismsOf(l), mechanism)
	}
	return l.Name == st.interBroker.Listener && strings.EqualFold(st.scope(l.Name).String(interBrokerMechanism), mechanism)
}

// newBrokerLoginMistake returns the mistake with which a change at run time would end the login of
// this broker at the others.
func newBrokerLoginMistake(was, is *state, l Listener) error {
	if l.Name != was.interBroker.Listener || (was.controls && !was.interBroker.Required) {
		return nil
	}
	if _, err := was.scope(l.Name).BrokerLogin(); err != nil {
		return nil
	}
	_, err := is.scope(l.Name).BrokerLogin()
	return err
}

// PrincipalHostOf returns the host in the Kerberos principal of the controller listener, or "".
func PrincipalHostOf(c *Config) string { return c.state.Load().principalHost }
