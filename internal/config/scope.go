package config

import (
	"strings"
	"time"
)

// Scope has the settings as one listener sees them. As in Kafka, a value applies in this order:
//
//	listener.name.NAME.MECHANISM.KEY    only in a scope of Mechanism
//	listener.name.NAME.KEY
//	KEY
//
// In each step a value that was set at run time comes before one from the file. A Scope does not
// change: later changes of the settings need a new one.
type Scope struct {
	state    *state
	prefixes []string // prefixes from the strongest to the weakest
}

// listenerPrefix begins the names of the settings that belong to one listener.
func listenerPrefix(listener string) string {
	return "listener.name." + strings.ToLower(listener) + "."
}

// ScopeOf returns the settings of a listener. The name may have any case. It is no method, because
// programs that use the public name of Config need no scopes.
func ScopeOf(c *Config, listener string) Scope { return c.state.Load().scope(listener) }

func (st *state) scope(listener string) Scope {
	return Scope{state: st, prefixes: []string{listenerPrefix(listener)}}
}

// Mechanism returns the settings of the listener for one SASL mechanism, such as SCRAM-SHA-512.
func (s Scope) Mechanism(name string) Scope {
	last := s.prefixes[len(s.prefixes)-1]
	return Scope{state: s.state, prefixes: []string{last + strings.ToLower(name) + ".", last}}
}

// own returns the value of a setting that has one of the prefixes of the scope.
func (s Scope) own(row *Setting) (text string, ok bool) {
	for _, prefix := range s.prefixes {
		name := prefix + row.Name
		if text, ok := s.state.dynamic[0].set[name]; ok && row.Update != ReadOnly && row.refusal(text) == "" {
			return strings.TrimSpace(text), true
		}
		if v, ok := s.state.set[name]; ok {
			return v.text, true
		}
	}
	return "", false
}

// Prefixed reports whether the setting was set for this listener alone.
func (s Scope) Prefixed(key string) bool {
	_, ok := s.own(setting(key))
	return ok
}

// String returns the value as it is written, or "" for null.
func (s Scope) String(key string) string {
	row := setting(key)
	text, ok := s.own(row)
	if !ok {
		text, _, _ = s.state.get(row)
	}
	return text
}

// Int returns the value of an INT or SHORT, or 0 for null.
func (s Scope) Int(key string) int { return int(s.Int64(key)) }

// Int64 returns the value of a whole number, or 0 for null.
func (s Scope) Int64(key string) int64 { return parseWhole(s.String(key)) }

// Bool returns the value of a BOOLEAN.
func (s Scope) Bool(key string) bool { return strings.EqualFold(s.String(key), "true") }

// List returns the elements of a LIST.
func (s Scope) List(key string) []string { return splitList(s.String(key)) }

// Duration returns a time, with the unit and the limits of Config.Duration.
func (s Scope) Duration(key string) time.Duration { return duration(key, s.Int64(key)) }
