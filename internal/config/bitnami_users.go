package config

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	"github.com/millrace/millrace/internal/security/sasl"
)

// FirstUser is a user that the variables of a container name.
type FirstUser struct {
	Name     string
	Password sasl.Secret
}

// FirstUsersOf returns the users that a new cluster gets for SCRAM. It is no method, because programs
// that use the public name of Config have no such users.
func FirstUsersOf(c *Config) []FirstUser { return c.firstUsers }

// login returns the JAAS line with which a node logs in as the user, and admits the user.
func (u FirstUser) login() *sasl.JAAS {
	return sasl.PlainLogin(sasl.Option{Name: "username", Value: sasl.Secret(u.Name)}, sasl.Option{Name: "password", Value: u.Password}, u.option())
}

// loginWith is login for PLAIN or a SCRAM mechanism.
func (u FirstUser) loginWith(mechanism string) *sasl.JAAS {
	line := u.login()
	if mechanism != sasl.Plain {
		line.Module = kafkaSecurity + "scram.ScramLoginModule"
	}
	return line
}

func (u FirstUser) option() sasl.Option {
	return sasl.Option{Name: "user_" + u.Name, Value: u.Password}
}

// BitnamiPassword is the default of all passwords in Bitnami's image, and BitnamiUser is the default
// name of its user for clients.
const (
	BitnamiPassword = "bitnami"
	BitnamiUser     = "user"
)

// addBitnamiUsers admits the users of KAFKA_CLIENT_USERS on all listeners with SASL, and gives the
// nodes their login. The user for Kafka's replication exists only if it has a password of its own,
// because the nodes do not need it.
func (l *loader) addBitnamiUsers(hasJAASFile bool) {
	if !l.preview().uses(Listener.SASL) {
		if l.env.Variables["KAFKA_CLIENT_USERS"] != "" {
			l.ignore("KAFKA_CLIENT_USERS", "it protects nothing: no listener authenticates clients with it")
		}
		return
	}
	if !hasJAASFile || l.hasBitnamiListeners() {
		l.setDefault(mechanisms, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512", "")
	}
	st := l.preview()
	users := l.bitnamiClients()
	var replicator []FirstUser
	if password := l.env.Variables["KAFKA_INTER_BROKER_PASSWORD"]; password != "" {
		replicator = []FirstUser{{cmp.Or(l.env.Variables["KAFKA_INTER_BROKER_USER"], "user"), sasl.Secret(password)}}
	}
	if users == nil && replicator == nil && !hasJAASFile && l.hasBitnamiListeners() && slices.ContainsFunc(st.listeners, Listener.SASL) && !l.namesUsers() {
		users = []FirstUser{{BitnamiUser, BitnamiPassword}}
		l.warn("everybody can log in as user with the default password of Bitnami's image; set KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS")
	}
	brokers, _ := st.interBrokerListener()
	for _, one := range st.listeners {
		if !one.SASL() {
			continue
		}
		admitted := users
		if one.Name == cmp.Or(brokers.Name, "INTERNAL") {
			admitted = append(slices.Clip(users), replicator...)
		}
		for _, m := range st.mechanismsOf(one) {
			_, isScram := sasl.ScramOf(m)
			switch {
			case m == sasl.Plain:
				l.admitWithPlain(st.scope(one.Name).Mechanism(m), admitted)
			case isScram && m == st.interBrokerMechanism():
				l.addFirstUsers(admitted)
			case isScram:
				l.addFirstUsers(users)
			}
		}
	}
	m := strings.ToUpper(cmp.Or(l.set[ofNodes].text, sasl.Plain))
	if own := st.scope(st.controller.Name).Mechanism(m); st.controller.SASL() && hasPassword(m) && !own.Prefixed(jaasLine) {
		if l.env.Variables["KAFKA_CONTROLLER_PASSWORD"] != "" || (!hasJAASFile && l.hasBitnamiListeners()) {
			l.setDefault(ofNodes, m, "")
			l.setDefault(own.key(jaasLine), l.bitnamiNodeUser("KAFKA_CONTROLLER", "controller_user").loginWith(m).Line(), "")
		}
	}
}

func hasPassword(mechanism string) bool {
	_, isScram := sasl.ScramOf(mechanism)
	return isScram || mechanism == sasl.Plain
}

// addBitnamiBrokerLogin gives a broker of separate controllers its login at the listener between
// brokers, if that has a password of its own.
func (l *loader) addBitnamiBrokerLogin() {
	st := l.preview()
	brokers, _ := st.interBrokerListener()
	m := st.interBrokerMechanism()
	if !brokers.SASL() || st.controls || !hasPassword(m) || l.env.Variables["KAFKA_INTER_BROKER_PASSWORD"] == "" {
		return
	}
	own := st.scope(brokers.Name).Mechanism(m)
	line, err := own.login(m)
	if err != nil || (line != nil && line.Get("username") != "") { // finish reports the mistake
		return
	}
	login := l.bitnamiNodeUser("KAFKA_INTER_BROKER", "user").loginWith(m)
	if line != nil {
		login.Options = append(login.Options, line.Options...)
	}
	l.setDefault(interBrokerMechanism, m, "")
	l.set[own.key(jaasLine)] = value{login.Line(), "KAFKA_INTER_BROKER_PASSWORD", Default}
}

// bitnamiClients returns the users of the variables. Commas, semicolons and blanks separate the names
// and the passwords.
func (l *loader) bitnamiClients() (users []FirstUser) {
	split := func(name, old string) []string {
		return strings.FieldsFunc(cmp.Or(l.env.Variables[old], l.env.Variables[name]), func(r rune) bool { return r == ',' || r == ';' || unicode.IsSpace(r) })
	}
	names, passwords := split("KAFKA_CLIENT_USERS", "KAFKA_BROKER_USER"), split("KAFKA_CLIENT_PASSWORDS", "KAFKA_BROKER_PASSWORD")
	for _, wrong := range []string{"KAFKA_CLIENT_PASSWORD", "KAFKA_CFG_CLIENT_PASSWORD", "KAFKA_CFG_CLIENT_PASSWORDS"} {
		if len(passwords) == 0 && l.env.Variables[wrong] != "" { // the default password would apply
			l.failAt(wrong, "unknown variable; did you mean KAFKA_CLIENT_PASSWORDS, with KAFKA_CLIENT_USERS?")
		}
	}
	switch {
	case len(names) == 0 && len(passwords) > 0:
		names = []string{BitnamiUser}
	case len(names) == 1 && len(passwords) == 0:
		passwords = []string{BitnamiPassword}
		l.warn("everybody can log in as %s with the default password of Bitnami's image; set KAFKA_CLIENT_PASSWORDS", printable(names[0]))
	}
	if len(names) != len(passwords) {
		l.failAt("KAFKA_CLIENT_PASSWORDS", "each of KAFKA_CLIENT_USERS needs one password (got %d users and %d passwords); "+
			"commas, semicolons and blanks separate them", len(names), len(passwords))
		return nil
	}
	for i, name := range names {
		users = append(users, FirstUser{name, sasl.Secret(passwords[i])})
	}
	return users
}

// bitnamiNodeUser returns the user of the variables prefix_USER and prefix_PASSWORD, with which the
// nodes log in at each other.
func (l *loader) bitnamiNodeUser(prefix, defaultName string) FirstUser {
	u := FirstUser{cmp.Or(l.env.Variables[prefix+"_USER"], defaultName), sasl.Secret(l.env.Variables[prefix+"_PASSWORD"])}
	if u.Password == "" {
		u.Password = BitnamiPassword
		l.warn("everybody who reaches the controller listener can log in with the default password of Bitnami's image; set %s_PASSWORD on all nodes", prefix)
	}
	return u
}

// namesUsers reports whether the settings have a JAAS line or first users.
func (l *loader) namesUsers() bool {
	for name := range l.set {
		if strings.HasSuffix(name, "."+jaasLine) || name == "millrace.first.users.file" {
			return true
		}
	}
	return false
}

// admitWithPlain adds users to the JAAS line of a listener. Of two users with one name the first
// counts.
func (l *loader) admitWithPlain(scope Scope, users []FirstUser) {
	line, err := scope.login(sasl.Plain)
	if err != nil || len(users) == 0 { // finish reports the mistake
		return
	}
	if line == nil {
		line = sasl.PlainLogin()
	}
	for _, u := range slices.Backward(users) { // the last option applies
		line.Options = append(line.Options, u.option())
	}
	l.set[scope.key(jaasLine)] = value{line.Line(), "KAFKA_CLIENT_USERS", Default}
}

// addFirstUsers adds the users whose names are new.
func (l *loader) addFirstUsers(users []FirstUser) {
	for _, u := range users {
		if !slices.ContainsFunc(l.firstUsers, func(other FirstUser) bool { return other.Name == u.Name }) {
			l.firstUsers = append(l.firstUsers, u)
		}
	}
}
