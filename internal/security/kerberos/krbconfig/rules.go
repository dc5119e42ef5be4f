package krbconfig

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/base/javaregexp"
)

// Rules make the name of a user from a principal, as sasl.kerberos.principal.to.local.rules does.
// The first rule that matches applies.
//
//	DEFAULT                                the first name, if the realm is the default realm
//	RULE:[n:format](pattern)s/from/to/g/L  all parts after the brackets are optional
//
// A RULE is for principals with n names. In the format $0 is the realm, and $1 and $2 are the names.
// The pattern must match the whole result. The first match of from is then replaced, or each one
// with g. L and U change the case.
type Rules []rule

type rule struct {
	text     string
	names    int // 0: DEFAULT
	format   string
	pattern  *regexp.Regexp       // nil: matches all
	replacer *javaregexp.Replacer // may be nil
	repeat   bool
	toCase   string // "", L or U
}

var (
	ruleSyntax = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^RULE:\[(\d+):([^\]]*)\](\([^)]*\))?(s/([^/]*)/([^/]*)/(g)?)?/?([LU])?$`)
	})
	formatParameter = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`\$\d*`) })
)

// ParseRules parses the elements of the setting.
func ParseRules(list []string) (Rules, error) {
	if len(list) == 0 {
		return nil, errors.New("the list is empty, so no client could log in; write DEFAULT")
	}
	var rules Rules
	for _, text := range list {
		if text == "DEFAULT" {
			rules = append(rules, rule{text: text})
			continue
		}
		r, err := parseRule(text)
		if err != nil {
			return nil, fmt.Errorf("%q: %w", text, err)
		}
		if r.names > 0 { // no principal has 0 names
			rules = append(rules, r)
		}
	}
	return rules, nil
}

func parseRule(text string) (r rule, err error) {
	m := ruleSyntax().FindStringSubmatch(text)
	if m == nil {
		return r, errors.New("expected DEFAULT or RULE:[n:format](pattern)s/from/to/, perhaps with g, L or U at the end; commas separate the rules")
	}
	r = rule{text: text, format: m[2], repeat: m[7] != "", toCase: m[8]}
	if r.names, err = strconv.Atoi(m[1]); err != nil {
		return r, errors.New("the number of names is too large")
	}
	for _, parameter := range formatParameter().FindAllString(r.format, -1) {
		if n, err := strconv.Atoi(parameter[1:]); err != nil || n > r.names {
			return r, fmt.Errorf("the format has %s (allowed $0 to $%d)", parameter, r.names)
		}
	}
	if m[3] != "" { // the match includes its parentheses
		if r.pattern, err = javaregexp.CompileWhole(m[3][1 : len(m[3])-1]); err != nil {
			return r, err
		}
	}
	if m[4] != "" {
		from, err := javaregexp.Compile(m[5])
		if err != nil {
			return r, err
		}
		r.replacer, err = javaregexp.NewReplacer(from, m[6])
		return r, err
	}
	return r, nil
}

func hasSeparator(name string) bool { return strings.ContainsAny(name, "/@") }

// User returns the name of the user for a principal. Its error does not repeat the principal.
func (rules Rules) User(p Principal, defaultRealm string) (string, error) {
	// A rule could not tell such a separator from a real one, and would take admin\@x for admin.
	if p.IsZero() || len(p.Names) > 2 || slices.ContainsFunc(p.Names, hasSeparator) || hasSeparator(p.Realm) {
		return "", errors.New("it has more than two names, or a name with / or @")
	}
	for _, r := range rules {
		user, matches := r.apply(p, defaultRealm)
		switch {
		case !matches:
		case user == "" || hasSeparator(user):
			return "", fmt.Errorf("the rule %s gives %q, but the name of a user must not be empty or contain / or @", r.text, user)
		default:
			return user, nil
		}
	}
	return "", fmt.Errorf("no rule of sasl.kerberos.principal.to.local.rules matches it; DEFAULT matches only the realm %s", defaultRealm)
}

func (r *rule) apply(p Principal, defaultRealm string) (user string, matches bool) {
	if r.names == 0 {
		return p.Names[0], p.Realm == defaultRealm
	}
	if r.names != len(p.Names) {
		return "", false
	}
	user = formatParameter().ReplaceAllStringFunc(r.format, func(parameter string) string {
		if n, _ := strconv.Atoi(parameter[1:]); n > 0 { // parseRule has checked the number
			return p.Names[n-1]
		}
		return p.Realm
	})
	switch {
	case r.pattern != nil && !r.pattern.MatchString(user):
		return "", false
	case r.replacer != nil && r.repeat:
		user = r.replacer.ReplaceAll(user)
	case r.replacer != nil:
		user = r.replacer.ReplaceFirst(user)
	}
	switch r.toCase {
	case "L":
		user = strings.ToLower(user)
	case "U":
		user = strings.ToUpper(user)
	}
	return user, true
}
