package config

import (
	"slices"
	"strings"
)

// Kafka loads Java classes that check clients. Millrace replaces Kafka's own classes by its code. A
// setting that names another class stops the start, because its checks would be missing.

const (
	kafkaSecurity = "org.apache.kafka.common.security."
	validator     = "sasl.oauthbearer.jwt.validator.class"
	plainHandler  = kafkaSecurity + "plain.internals.PlainServerCallbackHandler"

	missingChecks = "not supported: Java classes cannot be loaded, so their checks would be missing (got %q, allowed %s)"
)

// validators are Kafka's classes for the validation of tokens.
var validators = []string{kafkaSecurity + "oauthbearer.DefaultJwtValidator", kafkaSecurity + "oauthbearer.BrokerJwtValidator",
	kafkaSecurity + "oauthbearer.ClientJwtValidator"}

// checkValidator refuses another class for the tokens of a listener. OAUTHBEARER may also be enabled
// at run time.
func (s Scope) checkValidator() error {
	name, class := validator, s.String(validator)
	if s.Prefixed(validator) {
		name = s.key(validator)
	}
	if class != "" && !slices.Contains(validators, class) {
		return wrong(name, missingChecks, class, validators[0])
	}
	return nil
}

// replaced has, for each setting that chooses code for the security of a listener, the values whose
// checks Millrace makes, too.
var replaced = map[string][]string{
	handler: append([]string{plainHandler, kafkaSecurity + "scram.internals.ScramServerCallbackHandler"}, bearerHandlers...),
	// Conscrypt is only faster. Other providers restrict the algorithms, or keep keys in hardware.
	"ssl.provider":               {"SunJSSE", "IBMJSSE2", "Conscrypt"},
	"ssl.keymanager.algorithm":   {"SunX509", "NewSunX509", "PKIX", "IbmX509", "NewIbmX509"},
	"ssl.trustmanager.algorithm": {"PKIX", "SunX509", "SunPKIX", "X509", "X.509", "IbmX509", "IbmPKIX"},
}

// checkPlugins refuses the setting if it names code that would protect a listener of this node.
func (l *loader) checkPlugins(st *state, name, text string) {
	s, base := brokerSetting(name)
	switch allowed, chooses := replaced[base]; {
	case text == "":
	case s == nil && asksForPlugin(name):
		l.fail(name, "unknown setting that asks for a protection: Java classes cannot be loaded (got %q); remove it", text)
	case base != name && base == "authorizer.class.name":
		l.fail(name, "the authorizer applies to all listeners; write %s", base)
	case !chooses || st.unusedProtection(name, text) != "":
	case !slices.ContainsFunc(allowed, func(one string) bool { return strings.EqualFold(one, text) }):
		l.fail(name, missingChecks, text, strings.Join(allowed, ", "))
	}
}

// asksForPlugin reports whether a name that is not in the table names a class which checks clients
// or their requests, as in other distributions of Kafka.
func asksForPlugin(name string) bool {
	words := strings.Split(strings.ToLower(name), ".")
	has := func(some ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return slices.Contains(some, w) })
	}
	checks := has("authorizer", "authorization", "authenticator", "principal", "validator") ||
		(has("broker") && has("interceptor")) || (has("server") && has("callback")) || (has("topic", "config") && has("policy"))
	return checks && has("class", "classes") && !has("consumer", "producer", "rest", "reporter")
}
