package config

import (
	"maps"
	"strings"
)

// Rescue is the setting for an administrator who is locked out by a dynamic setting or a quota. It
// suspends the quotas and the dynamic settings that decide who can connect. All others stay in
// force, because a node without its dynamic retention, for example, would delete records.
const Rescue = "millrace.rescue"

// decidesAccess reports whether a broker setting can keep a client from connecting or authenticating.
func decidesAccess(name string) bool {
	return IsListenerSetting(name) || OfSecurity(name) || strings.HasPrefix(name, "max.connection")
}

func (st *state) isRescue() bool { return strings.EqualFold(st.set[Rescue].text, "true") }

// store replaces the settings of run time, and puts those in force that Rescue does not suspend.
func (st *state) store(stored [2]layer) {
	st.stored, st.dynamic = stored, stored
	if st.isRescue() {
		for i := range st.dynamic {
			l := &st.dynamic[i]
			l.set = maps.Clone(l.set)
			maps.DeleteFunc(l.set, func(name, _ string) bool { return decidesAccess(name) })
		}
	}
	st.topic = st.topicDefaults()
}

// asStored returns a copy in which Rescue suspends nothing. Clients see that state and their changes
// are checked against it, because it is the one that the next ordinary start will have.
func (st *state) asStored() *state {
	whole := *st
	whole.dynamic = st.stored
	return &whole
}

func (l *loader) warnOfRescue(st *state) {
	if st.isRescue() {
		l.warn("%s: %s: stored quotas, connection limits, listeners and TLS and SASL settings are not in force; "+
			"correct them, and restart without this setting", l.set[Rescue].where, Rescue)
	}
}
