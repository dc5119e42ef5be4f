package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/security/sasl"
)

// protection refuses settings that ask for a protection which this node would not give. Users must
// not rely on a protection that is missing. Settings that protect nothing in Kafka either, because
// no listener uses them, only cause a warning.
func (l *loader) protection(st *state) {
	l.betweenBrokers(st)
	l.openToNodes(st)
	l.warnOfTokens(st)
	for _, name := range slices.Sorted(maps.Keys(l.set)) {
		v := l.set[name]
		l.checkPlugins(st, name, v.text)
		s, base := brokerSetting(name)
		if s == nil || v.source == Default {
			continue
		}
		if base != name && slices.Contains(listenerLimits, base) &&
			!slices.ContainsFunc(st.listeners, func(o Listener) bool { return name == listenerPrefix(o.Name)+base }) {
			l.ignore(name, "there is no listener of that name")
		}
		if why := st.unusedProtection(name, v.text); why != "" {
			l.ignore(name, why)
		}
		if name == "ssl.client.auth" && v.text != "none" && st.uses(Listener.TLS) && !st.uses(func(o Listener) bool { return o.Protocol == "SSL" }) {
			l.fail(name, "Kafka and Millrace apply it to SSL listeners only; for a SASL_SSL listener write listener.name.NAME.ssl.client.auth (got %q)", v.text)
		}
	}
}

// openToNodes warns if the controller listener has TLS and still admits everybody. Whoever connects
// there may read and change everything.
func (l *loader) openToNodes(st *state) {
	const auth, plaintext = "ssl.client.auth", "millrace.controller.allow.plaintext"
	asks := func(o Listener) bool { return o.SASL() || (o.TLS() && st.scope(o.Name).String(auth) == "required") }
	one, remedy := st.controller, ""
	switch {
	case !one.TLS() || one.Loopback():
		return
	case strings.EqualFold(l.set[plaintext].text, "true"):
		remedy = "remove " + plaintext + "=true when all nodes have TLS"
	case !asks(one) && slices.ContainsFunc(st.listeners, asks):
		remedy = "set " + listenerPrefix(one.Name) + auth + "=required"
	default:
		return
	}
	l.warnings = append(l.warnings, fmt.Sprintf("everybody who reaches %s has all permissions, without a login; %s", one, remedy))
}

// uses reports whether a listener of this node has the property.
func (st *state) uses(has func(Listener) bool) bool {
	return slices.ContainsFunc(st.listeners, has) || (st.controller.Name != "" && has(st.controller))
}

// unusedProtection returns the reason why a security setting has no effect, because no listener
// uses it. It returns "" for other settings, and for values that do not ask for a protection.
func (st *state) unusedProtection(name, text string) string {
	s, base := brokerSetting(name)
	if s == nil || text == s.Default || text == "" {
		return ""
	}
	// concerned reports whether the setting applies to the listener.
	concerned := func(o Listener) bool { return base == name || strings.HasPrefix(name, listenerPrefix(o.Name)) }
	switch {
	case strings.HasPrefix(s.Name, "ssl."):
		if !st.uses(func(o Listener) bool { return concerned(o) && o.TLS() }) {
			return "it protects nothing: no listener uses TLS with it"
		}
	case strings.HasPrefix(s.Name, "sasl."), s.Name == "connections.max.reauth.ms", s.Name == "connection.failed.authentication.delay.ms":
		if !st.uses(func(o Listener) bool { return concerned(o) && o.SASL() }) {
			return "it protects nothing: no listener authenticates clients with it"
		}
		logsInWith := func(mechanism string) bool {
			return st.uses(func(o Listener) bool { return concerned(o) && o.SASL() && st.logsInWith(o, mechanism) })
		}
		if s.Name == minRelogin && !logsInWith(sasl.GSSAPI) {
			return "this node does not log in at others with GSSAPI"
		}
		if slices.Contains(tokenSourceSettings, s.Name) && !logsInWith(sasl.OAuthBearer) {
			return "this node does not log in at others with OAUTHBEARER"
		}
		if strings.HasPrefix(s.Name, "sasl.kerberos.") && !st.uses(func(o Listener) bool { return concerned(o) && st.enablesKerberos(o) }) {
			return "no listener has the mechanism GSSAPI"
		}
	case strings.HasPrefix(s.Name, "delegation.token.") && st.set[TokenKey].text == "":
		return "there are no delegation tokens without " + TokenKey
	}
	return ""
}
