// Package javaregexp reads regular expressions and replaces their matches as Java does. Kafka's
// rules for the names of principals are written for Java.
package javaregexp

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
)

// Compile compiles a pattern of Java. Its error names the parts of Java's syntax that Go lacks.
func Compile(text string) (*regexp.Regexp, error) { return compile("", text, "") }

// CompileWhole is Compile for a pattern that must match a whole text, as in Java's Matcher.matches.
func CompileWhole(text string) (*regexp.Regexp, error) { return compile(`\A(?:`, text, `)\z`) }

func compile(before, text, after string) (pattern *regexp.Regexp, err error) {
	translated, err := Translate(text)
	if err == nil {
		pattern, err = regexp.Compile(before + translated + after)
	}
	if _, ofGo := errors.AsType[*syntax.Error](err); ofGo {
		return nil, fmt.Errorf("the pattern cannot be used: %w (look-around and references to groups do not exist here)", err)
	} else if err != nil {
		return nil, fmt.Errorf("the pattern cannot be used: %w", err)
	}
	return pattern, nil
}

// Replacer is a pattern with its replacement. It is immutable.
type Replacer struct {
	pattern     *regexp.Regexp
	replacement []piece
}

// piece is a part of a replacement: a text, or a group of the pattern.
type piece struct {
	text  string
	group int // -1 for a text
}

// NewReplacer parses a replacement of Java: $1 and ${name} are groups, and a backslash makes the
// next character a text. A number above that of the groups is a text, as in Kafka.
func NewReplacer(pattern *regexp.Regexp, text string) (*Replacer, error) {
	var list []piece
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
	return &Replacer{pattern, list}, nil
}

// ReplaceAll does what Java's replaceAll does.
func (r *Replacer) ReplaceAll(subject string) string { return r.replace(subject, -1) }

// ReplaceFirst does what Java's replaceFirst does.
func (r *Replacer) ReplaceFirst(subject string) string { return r.replace(subject, 1) }

// replace replaces up to limit matches, or all if limit is negative.
func (r *Replacer) replace(subject string, limit int) string {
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
	for _, m := range r.pattern.FindAllStringSubmatchIndex(subject, limit) {
		write(m)
		last = m[0]
	}
	// After a match that reaches the end, Java finds an empty match there, and Go does not. So .*
	// is replaced twice.
	if limit < 0 && at == len(subject) && last < at && r.pattern.MatchString("") {
		after, err := regexp.Compile(`(?s)\A` + regexp.QuoteMeta(subject) + `(?:` + r.pattern.String() + `)\z`)
		if err != nil {
			return b.String() // the subject is not UTF-8
		}
		if m := after.FindStringSubmatchIndex(subject); m != nil {
			m[0] = len(subject)
			write(m)
		}
	}
	return b.String() + subject[at:]
}
