package krbconfig

import (
	"fmt"
	"slices"
	"strings"
)

// Principal is a name of Kerberos, such as kafka/broker1.example.com@EXAMPLE.COM.
type Principal struct {
	Names []string // the parts between the slashes
	Realm string   // empty: the default realm
}

// ParsePrincipal parses NAME, NAME/INSTANCE, and both with @REALM. A backslash makes the next
// character a part of the name.
func ParsePrincipal(text string) (Principal, error) {
	var parts []string
	var part []byte
	hasRealm, valid := false, true
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\' && i+1 < len(text):
			i++
			part = append(part, text[i])
		case c == '/' || c == '@':
			valid = valid && !hasRealm
			parts = append(parts, string(part))
			part = nil
			hasRealm = c == '@'
		default:
			part = append(part, c)
		}
	}
	parts = append(parts, string(part))
	if !valid || slices.Contains(parts, "") {
		return Principal{}, fmt.Errorf("%q is not a Kerberos principal such as alice@EXAMPLE.COM or kafka/HOST@EXAMPLE.COM", text)
	}
	if hasRealm {
		return Principal{Names: parts[:len(parts)-1], Realm: parts[len(parts)-1]}, nil
	}
	return Principal{Names: parts}, nil
}

// IsZero reports whether the principal has no name.
func (p Principal) IsZero() bool { return len(p.Names) == 0 }

// Equal compares names and realm, with their case.
func (p Principal) Equal(o Principal) bool {
	return p.Realm == o.Realm && slices.Equal(p.Names, o.Names)
}

// String returns the text from which ParsePrincipal makes the same principal.
func (p Principal) String() string {
	var b []byte
	add := func(part string) {
		for i := range len(part) {
			if strings.IndexByte(`\/@`, part[i]) >= 0 {
				b = append(b, '\\')
			}
			b = append(b, part[i])
		}
	}
	for i, name := range p.Names {
		if i > 0 {
			b = append(b, '/')
		}
		add(name)
	}
	if p.Realm != "" {
		b = append(b, '@')
		add(p.Realm)
	}
	return string(b)
}
