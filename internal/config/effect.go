package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/security/sasl"
)

// WithDynamic returns a copy of the configuration with other settings of run time, for this broker
// and for all brokers. All of them are in force there, also with Rescue.
func WithDynamic(c *Config, broker, cluster map[string]string) *Config {
	other := &Config{file: c.file}
	other.state.Store(c.state.Load())
	other.SetDynamic(broker, cluster)
	other.state.Store(other.state.Load().asStored())
	return other
}

// OfSecurity reports whether a name belongs to the security settings or to a single listener. The
// name need not be known.
func OfSecurity(name string) bool {
	name = strings.ToLower(strings.TrimSpace(name))
	return slices.ContainsFunc([]string{"ssl.", "sasl.", "listener.", "authorizer.", "super.user", "allow.everyone."}, func(prefix string) bool {
		return strings.HasPrefix(name, prefix)
	}) || asksForPlugin(name)
}

// CheckEffect checks that a setting which is set at run time has an effect on this broker. c is the
// configuration after the change, which CheckDynamic has accepted.
//
// A security setting without an effect is an error, although Kafka accepts many of them. Other
// settings without an effect, such as the sizes of Kafka's thread pools, are accepted with a warning,
// because operators for Kafka set them.
func CheckEffect(c *Config, name, text string) (warning string, err error) {
	why := c.state.Load().withoutEffect(name, strings.TrimSpace(text))
	_, base := brokerSetting(name) // Kafka also has num.network.threads for a single listener
	protects := OfSecurity(name) && base != "num.network.threads" && base != minRelogin
	if why != "" && (protects || name == "config.providers") {
		//lint:ignore ST1005 Kafka's wording
		return "", fmt.Errorf("Cannot update %s dynamically: %s", printable(name), why)
	}
	return why, nil
}

// withoutEffect returns the reason why a setting of run time has no effect, or "".
func (st *state) withoutEffect(name, text string) (why string) {
	const atStart = "it is read only at the start; set it in the configuration file and restart the broker"
	s, base := brokerSetting(name)
	switch {
	case IsListenerSetting(name): // WantedListeners has checked it
		return ""
	case slices.Contains(authorizerNames, name), name == "config.providers" && text != "":
		return atStart
	case s == nil:
		if mistake, _ := explainUnknown(name); mistake != "" {
			return mistake
		}
		return "unknown setting"
	case base != name && (s.Update == ReadOnly || IsListenerSetting(base)):
		return atStart
	case base != name:
		if why := st.unusedPrefix(name, base); why != "" {
			return why
		}
	}
	switch {
	case text == s.Default:
		return ""
	case slices.ContainsFunc(splitList(st.set["config.providers"].text), func(provider string) bool { return strings.Contains(text, "${"+provider+":") }):
		return "placeholders of config.providers are resolved only at the start"
	case s.Support == NoEffect:
		return "Millrace does not use it"
	case st.unusedProtection(name, text) != "":
		return st.unusedProtection(name, text)
	case name == jaasLine:
		return "as in Kafka it needs a prefix; write listener.name.NAME.MECHANISM." + jaasLine
	case base == name && OfSecurity(name) && !st.uses(func(o Listener) bool { return st.follows(o, name) }):
		return "no listener uses it without its prefix; write listener.name.NAME." + name
	}
	return ""
}

// unusedPrefix returns the reason why no listener reads the name, or "". base is its setting.
func (st *state) unusedPrefix(name, base string) (why string) {
	var names []string
	for _, o := range append(slices.Clone(st.listeners), st.controller) {
		prefix := listenerPrefix(o.Name)
		mechanism := strings.TrimSuffix(strings.TrimPrefix(name, prefix), "."+base)
		switch {
		case o.Name == "":
		case !strings.HasPrefix(name, prefix):
			names = append(names, strings.ToLower(o.Name))
		case !ofListener(base), o == st.controller && slices.Contains(listenerLimits, base):
			return "this listener has no such setting of its own"
		case name == prefix+base:
			return ""
		case base == jaasLine && mechanism == strings.ToLower(mechanism) && slices.Contains(sasl.Mechanisms, strings.ToUpper(mechanism)):
			return ""
		}
	}
	if len(names) < len(st.listeners) || (st.controller.Name != "" && len(names) == len(st.listeners)) {
		return "only " + jaasLine + " has a mechanism behind the name of the listener, in lower case"
	}
	return "this broker has no listener of that name (allowed " + strings.Join(names, ", ") + ")"
}

// follows reports whether a listener uses the security setting without a prefix.
func (st *state) follows(o Listener, name string) bool {
	switch {
	case st.scope(o.Name).Prefixed(name):
		return false
	case name == "ssl.client.auth":
		return o.Protocol == "SSL"
	case strings.HasPrefix(name, "ssl."):
		return o.TLS()
	}
	return o.SASL() && o != st.controller
}
