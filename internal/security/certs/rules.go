package certs

import (
	"fmt"
	"regexp"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/base/javaregexp"
)

// Rules make the name of a principal from the subject of a certificate, as
// ssl.principal.mapping.rules does (KIP-371):
//
//	RULE:^CN=(.*?),.*$/$1/L,RULE:.../.../,DEFAULT
//
// The first rule applies whose pattern matches the whole subject. DEFAULT leaves the subject as it
// is. The letters L and U change the case of the result.
type Rules []rule

type rule struct {
	text     string
	whole    *regexp.Regexp // nil: DEFAULT
	replacer *javaregexp.Replacer
	upper    bool
	lower    bool
}

// ruleText finds the next rule. A backslash escapes a slash in the pattern.
var ruleText = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^\s*(?:(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,\s*|$)`)
})

// ParseRules parses the value of the setting. As in Kafka an empty text has no rule, so it accepts no
// name.
func ParseRules(text string) (list Rules, err error) {
	for rest := strings.TrimSpace(text); rest != ""; {
		if rest[0] == ',' {
			rest = strings.TrimSpace(rest[1:])
			continue
		}
		m := ruleText().FindStringSubmatch(rest)
		if m == nil {
			return nil, fmt.Errorf("%q is not DEFAULT or RULE:pattern/replacement/, with L or U at the end", rest)
		}
		rest = rest[len(m[0]):]
		if m[1] != "" {
			list = append(list, rule{text: m[1]})
			continue
		}
		r := rule{text: "RULE:" + m[2] + "/" + m[3] + "/" + m[4], upper: m[4] == "U", lower: m[4] == "L"}
		pattern, err := javaregexp.Compile(m[2])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", r.text, err)
		}
		if r.whole, err = javaregexp.CompileWhole(m[2]); err != nil {
			return nil, fmt.Errorf("%s: %w", r.text, err)
		}
		if r.replacer, err = javaregexp.NewReplacer(pattern, m[3]); err != nil {
			return nil, fmt.Errorf("%s: %w", r.text, err)
		}
		list = append(list, r)
	}
	return list, nil
}

// Name returns the name for a subject. ok is false if no rule matches. Kafka then closes the
// connection.
func (l Rules) Name(subject string) (name string, ok bool) {
	for i := range l {
		r := &l[i]
		if r.whole == nil {
			return subject, true
		}
		if !r.whole.MatchString(subject) {
			continue
		}
		name = r.replacer.ReplaceAll(subject)
		switch {
		case r.upper:
			name = strings.ToUpper(name)
		case r.lower:
			name = strings.ToLower(name)
		}
		return name, true
	}
	return "", false
}
