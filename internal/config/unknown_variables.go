package config

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/security/sasl"
)

// refuseMissingProtection stops the start if a variable is not a setting of brokers, and asks for a
// protection that the node does not give. Other unknown variables only cause a warning, because a
// container also has variables for other programs.
func (l *loader) refuseMissingProtection(st *state, list []setText) {
	for _, v := range list {
		if !v.variable || v.mistake != nil || lookup(Broker, v.key) != nil {
			continue
		}
		mistake, why := explainUnknown(v.key)
		if mistake == "" && why != noSuchSetting && v.key != "security.protocol" && v.key != "sasl.mechanism" {
			continue
		}
		if missing := st.missingProtection(v.key, strings.TrimSpace(v.text)); missing != "" {
			if mistake == "" {
				mistake = "not a setting of brokers."
			}
			l.failAt(v.where, "%s: %s It asks for %s, which this node would not have; correct or remove the variable", printable(v.key), mistake, missing)
		}
	}
}

// missingProtection returns the protection that an unknown setting asks for and the node lacks, or "".
func (st *state) missingProtection(key, text string) string {
	upper := strings.ToUpper(text)
	words := strings.FieldsFunc(key, func(r rune) bool { return strings.ContainsRune("._-", r) })
	named := func(some ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return slices.Contains(some, w) })
	}
	// switchesOn recognises variables such as KAFKA_SSL_ENABLED=true.
	switchesOn := func(some ...string) bool {
		return named(some...) && !named("zookeeper", "zk", "jmx", "disable", "disabled", "skip") && slices.Contains([]string{"TRUE", "YES", "ON", "1"}, upper)
	}
	items := splitList(upper)
	lists := func(some ...string) bool {
		return slices.ContainsFunc(items, func(item string) bool { return slices.Contains(some, item) })
	}
	switch {
	case (strings.HasSuffix(text, "Authorizer") || switchesOn("acl", "acls", "authorizer", "authorization")) && !st.authorizer.Enabled:
		return "an authorizer"
	case (lists("SSL", "SASL_SSL") || switchesOn("ssl", "tls")) && !st.uses(Listener.TLS):
		return "TLS"
	case (lists("SASL_SSL", "SASL_PLAINTEXT") || (named("sasl", "mechanism", "mechanisms") && lists(sasl.Mechanisms...)) ||
		strings.Contains(text, "LoginModule") || switchesOn("sasl")) && !st.uses(Listener.SASL):
		return "authentication"
	case upper == "REQUIRED" && named("ssl", "tls", "auth", "authentication") &&
		!st.uses(func(o Listener) bool { return o.TLS() && st.scope(o.Name).String("ssl.client.auth") == "required" }):
		return "certificates of clients"
	case slices.ContainsFunc(items, st.lacksProtocol):
		return "a listener with TLS or SASL"
	}
	// A typing error in the name of a security setting leaves its default in force.
	s := lookup(Broker, suggest(key))
	if s != nil && s.Support == Honoured && text != "" && text != s.Default && st.set[s.Name].source != StaticBroker {
		if (strings.HasPrefix(s.Name, "ssl.") && st.uses(Listener.TLS)) || (strings.HasPrefix(s.Name, "sasl.") && st.uses(Listener.SASL)) {
			return "a value of " + s.Name
		}
	}
	return ""
}

// lacksProtocol reports whether an element of a list of listeners or of a protocol map names a
// protected listener, which the node does not have in this form. The element is in upper case.
func (st *state) lacksProtocol(item string) bool {
	name, rest, _ := strings.Cut(item, ":")
	name, rest = strings.TrimSpace(name), strings.TrimSpace(rest)
	if slices.Contains(protected, rest) {
		// The usual pairs such as SSL:SSL ask for nothing, unless a listener has their name.
		return st.uses(func(o Listener) bool { return o.Name == name && o.Protocol != rest }) ||
			(name != rest && !st.uses(func(o Listener) bool { return o.Protocol == rest }))
	}
	if !strings.HasPrefix(rest, "//") {
		return false
	}
	text, _, _ := st.get(setting(protocolMap))
	isProtected := slices.Contains(protected, name) || slices.ContainsFunc(splitList(strings.ToUpper(text)), func(pair string) bool {
		other, protocol, _ := strings.Cut(pair, ":")
		return strings.TrimSpace(other) == name && slices.Contains(protected, strings.TrimSpace(protocol))
	})
	return isProtected && !st.uses(func(o Listener) bool { return o.Protocol != "PLAINTEXT" && (o.Name == name || o.Protocol == name) })
}
