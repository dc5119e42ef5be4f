package javaregexp

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Translate returns the pattern of Go that matches the same texts as a pattern of Java, with the same
// groups. It refuses the parts of Java's syntax that Go lacks, or reads in another way.
func Translate(pattern string) (string, error) {
	t := translator{rest: unquote(pattern)}
	for t.rest != "" && t.err == nil {
		t.next()
	}
	if t.err != nil {
		return "", t.err
	}
	if _, err := syntax.Parse(t.out.String(), syntax.Perl); err != nil {
		return "", err
	}
	return t.out.String(), nil
}

// unquote replaces each \Q...\E by escaped characters. Java does that first, too.
func unquote(pattern string) string {
	var out strings.Builder
	for pattern != "" {
		if rest, quotes := strings.CutPrefix(pattern, `\Q`); quotes {
			var quoted string
			quoted, pattern, _ = strings.Cut(rest, `\E`)
			for _, c := range quoted {
				fmt.Fprintf(&out, `\x{%x}`, c)
			}
			continue
		}
		n := 1
		if pattern[0] == '\\' && len(pattern) > 1 {
			n = 2
		}
		out.WriteString(pattern[:n])
		pattern = pattern[n:]
	}
	return out.String()
}

// translator keeps its first error.
type translator struct {
	rest  string
	out   strings.Builder
	flags flags
	outer []flags // the flags outside each open group
	err   error
}

type flags struct{ ignoreCase, unicodeCase, dotAll, multiline bool }

// foldsASCII reports whether only A to Z ignore their case. Go has no such flag.
func (f flags) foldsASCII() bool { return f.ignoreCase && !f.unicodeCase }

func (t *translator) refuse(format string, args ...any) {
	if t.err == nil {
		t.err = fmt.Errorf(format, args...)
	}
}

func (t *translator) skip(prefix string) (found bool) {
	t.rest, found = strings.CutPrefix(t.rest, prefix)
	return found
}

// copyThrough copies the pattern up to and including the next end.
func (t *translator) copyThrough(end string) {
	before, _, _ := strings.Cut(t.rest, end)
	n := min(len(before)+len(end), len(t.rest))
	t.out.WriteString(t.rest[:n])
	t.rest = t.rest[n:]
}

// next translates one element outside a class.
func (t *translator) next() {
	switch {
	case t.skip("("):
		t.group()
	case t.skip(")"):
		t.out.WriteByte(')')
		if n := len(t.outer); n > 0 {
			t.flags, t.outer = t.outer[n-1], t.outer[:n-1]
		}
	case t.skip("["):
		t.class()
	case t.flags.dotAll && t.skip("."):
		t.out.WriteString(`(?s:.)`)
	case t.skip("."):
		t.out.WriteString(`[^\n\r\x{85}\x{2028}\x{2029}]`)
	case t.rest[0] == '{':
		t.copyThrough("}")
	case t.flags.multiline && strings.IndexByte("^$", t.rest[0]) >= 0:
		t.out.WriteString("(?m:" + t.rest[:1] + ")")
		t.rest = t.rest[1:]
	case strings.IndexByte("^$|*+?", t.rest[0]) >= 0:
		t.copyThrough(t.rest[:1])
	case t.rest[0] == '\\' && len(t.rest) > 1 && strings.IndexByte("AzbB", t.rest[1]) >= 0:
		t.copyThrough(t.rest[1:2])
	default:
		c, members := t.character()
		switch {
		case members != "":
			t.out.WriteString("[" + members + "]")
		case t.flags.ignoreCase:
			t.writeClass(t.span(c, c))
		default:
			t.out.WriteString(regexp.QuoteMeta(string(c)))
		}
	}
}

// group translates the text behind an opening parenthesis. It applies flags itself.
func (t *translator) group() {
	outer := t.flags
	switch {
	case !strings.HasPrefix(t.rest, "?"):
		t.out.WriteByte('(')
	case len(t.rest) > 1 && strings.IndexByte("<P=!>", t.rest[1]) >= 0: // Go knows a name, and refuses the others
		t.out.WriteByte('(')
		t.copyThrough(">")
	default:
		end := strings.IndexAny(t.rest, ":)")
		if end < 0 {
			t.err = &syntax.Error{Code: syntax.ErrMissingParen, Expr: "(" + t.rest}
			return
		}
		on, off, _ := strings.Cut(t.rest[1:end], "-")
		t.setFlags(on, true)
		t.setFlags(off, false)
		t.rest = t.rest[end:]
		if t.skip(")") {
			t.out.WriteString("(?:)") // a repetition behind the flags repeats nothing
			return
		}
		t.skip(":")
		t.out.WriteString("(?:")
	}
	t.outer = append(t.outer, outer)
}

func (t *translator) setFlags(letters string, to bool) {
	for _, letter := range letters {
		switch letter {
		case 'i':
			t.flags.ignoreCase = to
		case 'u':
			t.flags.unicodeCase = to
		case 's':
			t.flags.dotAll = to
		case 'm':
			t.flags.multiline = to
		default:
			t.refuse("the flag %q is not supported, only i, m, s and u", letter)
		}
	}
}

// class translates the text behind an opening bracket.
func (t *translator) class() {
	var members strings.Builder
	if t.skip("^") {
		members.WriteByte('^')
	}
	for first := true; t.err == nil && (first || !t.skip("]")); first = false {
		switch {
		case t.rest == "":
			t.err = &syntax.Error{Code: syntax.ErrMissingBracket, Expr: "["}
		case t.skip("[:"):
			t.refuse(`Java reads [:name:] in a class as single characters; write a class such as \p{Alpha}`)
		case t.skip("["):
			t.refuse(`a class inside a class is not supported; list all characters in one class, or write \[`)
		case t.skip("&&"):
			t.refuse("&& in a class is not supported; list the characters that remain")
		default:
			members.WriteString(t.member())
		}
	}
	t.writeClass(members.String())
}

// member translates a character, a range or a named class inside a class.
func (t *translator) member() string {
	from, members := t.character()
	if members != "" {
		return members
	}
	if len(t.rest) < 2 || t.rest[1] == ']' || t.rest[1] == '[' || !t.skip("-") {
		return t.span(from, from)
	}
	to, members := t.character()
	if members != "" || to < from {
		t.refuse("the range that begins at %q has no valid end", from)
	}
	return t.span(from, to)
}

// span returns a range of characters as members of a class, with the other case of its letters.
func (t *translator) span(from, to rune) string {
	const format = `\x{%x}-\x{%x}`
	members := fmt.Sprintf(format, from, to)
	if !t.flags.foldsASCII() {
		return members
	}
	for _, a := range []rune{'a', 'A'} {
		if lo, hi := max(from, a), min(to, a+'z'-'a'); lo <= hi {
			members += fmt.Sprintf(format, lo^' ', hi^' ')
		}
	}
	return members
}

func (t *translator) writeClass(members string) {
	if t.flags.ignoreCase && t.flags.unicodeCase {
		t.out.WriteString("(?i:[" + members + "])")
	} else {
		t.out.WriteString("[" + members + "]")
	}
}

// character reads a character, which may be escaped. For an escape such as \d it returns the members
// of a class instead.
func (t *translator) character() (c rune, members string) {
	escaped := t.skip(`\`)
	c, size := utf8.DecodeRuneInString(t.rest)
	t.rest = t.rest[size:]
	isLetter := c|' ' >= 'a' && c|' ' <= 'z'
	switch control := strings.IndexRune("tnrfae", c); {
	case size == 0:
		t.refuse("the pattern ends in a backslash")
	case c == utf8.RuneError && size == 1:
		t.refuse("the pattern is not UTF-8")
	case !escaped:
	case control >= 0:
		c = rune("\t\n\r\f\a\x1b"[control])
	case strings.ContainsRune("dDwW", c):
		members = `\` + string(c)
	case c == 's': // Go's \s lacks the vertical tab
		members = "[:space:]"
	case c == 'S':
		members = "[:^space:]"
	case c == 'p' || c == 'P':
		members = t.property(c == 'P')
	case c == 'x' && t.skip("{"):
		c = t.number(strings.IndexByte(t.rest, '}'), 16)
		t.skip("}")
	case c == 'x':
		c = t.number(2, 16)
	case c == 'u':
		c = t.number(4, 16)
	case c == '0':
		digits := min(len(t.rest)-len(strings.TrimLeft(t.rest, "01234567")), 3)
		if digits == 3 && t.rest[0] > '3' {
			digits = 2
		}
		c = t.number(digits, 8)
	case isLetter || (c >= '1' && c <= '9'):
		t.err = &syntax.Error{Code: syntax.ErrInvalidEscape, Expr: `\` + string(c)}
	}
	return c, members
}

var errNumber = errors.New("an escape has no valid number of a character")

func (t *translator) number(digits, base int) rune {
	if digits < 0 || digits > len(t.rest) {
		t.err = errNumber
		return 0
	}
	n, err := strconv.ParseUint(t.rest[:digits], base, 31)
	if err != nil || !utf8.ValidRune(rune(n)) {
		t.err = errNumber
	}
	t.rest = t.rest[digits:]
	return rune(n)
}

// property translates the name behind \p or \P. Java's names from POSIX cover only ASCII.
func (t *translator) property(negated bool) (members string) {
	var name string
	if t.skip("{") {
		var closed bool
		name, t.rest, closed = strings.Cut(t.rest, "}")
		if !closed {
			t.refuse(`\p{ has no closing brace`)
		}
	} else if t.rest != "" {
		name, t.rest = t.rest[:1], t.rest[1:]
	}
	var not string
	if negated {
		not = "^"
	}
	if t.flags.ignoreCase && (name == "Lower" || name == "Upper") {
		name = "Alpha"
	}
	switch name {
	case "Lower", "Upper", "ASCII", "Alpha", "Digit", "Alnum", "Punct", "Graph", "Print", "Blank", "Cntrl", "XDigit", "Space":
		return "[:" + not + strings.ToLower(name) + ":]"
	}
	name = strings.TrimPrefix(name, "Is")
	if t.flags.ignoreCase && (name == "Lu" || name == "Ll" || name == "Lt") {
		t.refuse(`\p{%s} is not supported with the flag i; write \p{L}`, name)
	}
	return `\p{` + not + name + "}"
}
