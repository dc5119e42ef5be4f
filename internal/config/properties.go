package config

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/base/textfile"
)

// property is a key with its value, and the line where the key begins.
type property struct {
	key, value string
	line       int
}

// parseProperties parses the format of Java's Properties.load, in each encoding that package
// textfile decodes.
//
//	# comment            ! comment
//	key=value            key: value           key value
//	key = a value that goes \
//	      on                                  spaces in front of a line do not count
//	key\ with\ spaces = \t \n \r \f \u00e9 \\ any other character after a backslash is itself
//
// It returns every mistake, and the properties of all other lines.
func parseProperties(text string) (list []property, mistakes []lineError) {
	text = textfile.Decode(text)
	for line, rest := 1, text; rest != ""; {
		first := line
		var logical string
		logical, rest, line = logicalLine(rest, line)
		if logical == "" {
			continue
		}
		rawKey, rawValue := splitProperty(logical)
		key, err := unescape(rawKey)
		if err == nil {
			var value string
			if value, err = unescape(rawValue); err == nil {
				list = append(list, property{key, value, first})
				continue
			}
		}
		mistakes = append(mistakes, lineError{first, err.Error()})
	}
	return list, mistakes
}

type lineError struct {
	line    int
	message string
}

// logicalLine returns the next line, joined with its continuation lines, and the rest of the text.
// It returns "" for comments and blank lines. A backslash at the end of a comment does not continue
// it.
func logicalLine(text string, line int) (logical, rest string, next int) {
	logical, rest, next = naturalLine(text, line)
	logical = strings.TrimLeft(logical, " \t\f")
	if logical == "" || logical[0] == '#' || logical[0] == '!' {
		return "", rest, next
	}
	if !endsInBackslash(logical) {
		return logical, rest, next
	}
	var joined strings.Builder
	part := logical
	for endsInBackslash(part) {
		joined.WriteString(part[:len(part)-1])
		part, rest, next = naturalLine(rest, next)
		part = strings.TrimLeft(part, " \t\f")
	}
	joined.WriteString(part)
	return joined.String(), rest, next
}

func naturalLine(text string, line int) (natural, rest string, next int) {
	natural, rest, _ = strings.Cut(text, "\n")
	return natural, rest, line + 1
}

// endsInBackslash reports whether the text ends with a backslash that is not escaped itself.
func endsInBackslash(s string) bool {
	n := len(s) - len(strings.TrimRight(s, "\\"))
	return n%2 == 1
}

// splitProperty splits at the first =, colon or blank that is not escaped. Blanks around = and
// colon are removed.
func splitProperty(s string) (key, value string) {
	end := len(s)
	for i := 0; i < len(s); i++ {
		if s[i] == '\\' {
			i++
		} else if strings.IndexByte("=: \t\f", s[i]) >= 0 {
			end = i
			break
		}
	}
	key, value = s[:end], strings.TrimLeft(s[end:], " \t\f")
	if value != "" && (value[0] == '=' || value[0] == ':') {
		value = strings.TrimLeft(value[1:], " \t\f")
	}
	return key, value
}

func unescape(s string) (string, error) {
	if strings.IndexByte(s, '\\') < 0 {
		return s, nil
	}
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] != '\\' || i+1 == len(s) {
			b.WriteByte(s[i])
			continue
		}
		i++
		switch s[i] {
		case 't':
			b.WriteByte('\t')
		case 'n':
			b.WriteByte('\n')
		case 'r':
			b.WriteByte('\r')
		case 'f':
			b.WriteByte('\f')
		case 'u':
			if i+4 >= len(s) {
				return "", fmt.Errorf(`\u must be followed by four hexadecimal digits`)
			}
			n, err := strconv.ParseUint(s[i+1:i+5], 16, 16)
			if err != nil {
				return "", fmt.Errorf(`\u must be followed by four hexadecimal digits`) // the text may be a password
			}
			r := rune(n)
			i += 4
			if rest := s[i+1:]; utf16.IsSurrogate(r) && len(rest) >= 6 && rest[:2] == `\u` {
				low, _ := strconv.ParseUint(rest[2:6], 16, 16) // the next round reports a mistake
				if pair := utf16.DecodeRune(r, rune(low)); pair != utf8.RuneError {
					r, i = pair, i+6
				}
			}
			b.WriteRune(r)
		default:
			b.WriteByte(s[i])
		}
	}
	return b.String(), nil
}
