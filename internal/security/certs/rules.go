package certs

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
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
	text        string
	whole       *regexp.Regexp // nil: DEFAULT
	pattern     *regexp.Regexp
	replacement []piece
	upper       bool
	lower       bool
}

// piece is a part of a replacement: a text, or a group of the pattern.
type piece struct {
	text  string
	group int // -1 for a text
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
		if r.pattern, err = regexp.Compile(m[2]); err != nil {
			return nil, fmt.Errorf("%s: the pattern cannot be used: %w (look-around and references to groups do not exist here)", r.text, err)
		}
		r.whole = regexp.MustCompile(`\A(?:` + m[2] + `)\z`)
		if r.replacement, err = parseReplacement(m[3], r.pattern); err != nil {
			return nil, fmt.Errorf("%s: %w", r.text, err)
		}
		list = append(list, r)
	}
	return list, nil
}

// parseReplacement parses a replacement of Java: $1 and ${name} are groups, and a backslash makes
// the next character a text. A number above that of the groups is a text, as in Kafka.
func parseReplacement(text string, pattern *regexp.Regexp) (list []piece, err error) {
	literal := func(s string) { list = append(list, piece{s, -1}) }
	groups := pattern.NumSubexp()
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\' && i+1 < len(text):
			i++
			literal(text[i : i+1])
		case c == '\\':
			return nil, fmt.Errorf("the replacement ends in a backslash")
		case c != '$':
			literal(text[i : i+1])
		case i+1 < len(text) && text[i+1] == '{':
			name, _, found := strings.Cut(text[i+2:], "}")
			group := pattern.SubexpIndex(name)
			if !found || group < 0 {
				return nil, fmt.Errorf("the pattern has no group %q", name)
			}
			list = append(list, piece{"", group})
			i += len(name) + 2
		case i+1 < len(text) && text[i+1] >= '0' && text[i+1] <= '9':
			i++
			group := int(text[i] - '0')
			if group > groups {
				if groups == 0 {
					return nil, fmt.Errorf("the pattern has no group %d", group)
				}
				literal(text[i-1 : i+1])
				continue
			}
			for i+1 < len(text) && text[i+1] >= '0' && text[i+1] <= '9' && group*10+int(text[i+1]-'0') <= groups {
				i++
				group = group*10 + int(text[i]-'0')
			}
			list = append(list, piece{"", group})
		default:
			return nil, fmt.Errorf("a dollar sign in the replacement is not followed by the number of a group")
		}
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
		name = r.replace(subject)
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

// replace does what Java's replaceAll does.
func (r *rule) replace(subject string) string {
	var b strings.Builder
	at := 0
	write := func(m []int) {
		b.WriteString(subject[at:m[0]])
		for _, p := range r.replacement {
			switch {
			case p.group < 0:
				b.WriteString(p.text)
			case m[2*p.group] >= 0:
				b.WriteString(subject[m[2*p.group]:m[2*p.group+1]])
			}
		}
		at = m[1]
	}
	last := 0
	for _, m := range r.pattern.FindAllStringSubmatchIndex(subject, -1) {
		write(m)
		last = m[0]
	}
	// After a match that reaches the end, Java finds an empty match there, and Go does not. So .*
	// is replaced twice.
	if at == len(subject) && last < at && r.pattern.MatchString("") {
		after, err := regexp.Compile(`(?s)\A` + regexp.QuoteMeta(subject) + `(?:` + r.pattern.String() + `)\z`)
		if err != nil {
			return b.String() // the subject is not UTF-8, which no certificate causes
		}
		if m := after.FindStringSubmatchIndex(subject); m != nil {
			m[0] = len(subject)
			write(m)
		}
	}
	return b.String() + subject[at:]
}
