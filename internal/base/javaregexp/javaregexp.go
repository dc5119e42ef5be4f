// Package javaregexp reads regular expressions and replaces their matches as Java does. Kafka's
// rules for the names of principals are written for Java.
package javaregexp

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
	"unicode/utf8"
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
	pattern *regexp.Regexp
	// afterRune matches one character, and the pattern directly behind it. Assertions such as ^ and \b
	// thus see what precedes a position.
	afterRune   *regexp.Regexp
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
	afterRune, err := regexp.Compile(`\A(?s:.)(?:` + pattern.String() + `)`)
	if err != nil {
		return nil, fmt.Errorf("the pattern cannot be used: %w", err)
	}
	return &Replacer{pattern, afterRune, list}, nil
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
	for _, m := range r.pattern.FindAllStringSubmatchIndex(subject, limit) {
		write(m)
		// Java also finds an empty match directly behind another match, where Go skips it. So .* is
		// replaced twice.
		if limit < 0 && m[0] < m[1] {
			if empty := r.emptyMatchAt(subject, at); empty != nil {
				write(empty)
			}
		}
	}
	return b.String() + subject[at:]
}

// emptyMatchAt returns the match that begins at a position above 0 if it is empty, and otherwise nil.
func (r *Replacer) emptyMatchAt(subject string, at int) []int {
	_, width := utf8.DecodeLastRuneInString(subject[:at])
	m := r.afterRune.FindStringSubmatchIndex(subject[at-width:])
	if m == nil || m[1] != width {
		return nil
	}
	for i := range m {
		m[i] = at // each group of an empty match is empty
	}
	return m
}
