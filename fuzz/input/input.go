// Package input reads and writes the input files of go test -fuzz.
package input

import (
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
)

// version is the first line of such a file. Each further line is one argument, such as
// []byte("..."), int64(7), bool(true) or byte('\x07').
const version = "go test fuzz v1"

// Append appends the file content for an input.
func Append(dst []byte, values []any) []byte {
	dst = append(dst, version+"\n"...)
	for _, v := range values {
		switch v := v.(type) {
		case []byte:
			dst = fmt.Appendf(dst, "[]byte(%q)\n", v)
		case string:
			dst = fmt.Appendf(dst, "string(%q)\n", v)
		case byte:
			dst = fmt.Appendf(dst, "byte(%q)\n", rune(v))
		default:
			dst = fmt.Appendf(dst, "%T(%v)\n", v, v)
		}
	}
	return dst
}

// Parse parses the content of a file whose values have the given types.
func Parse(text string, types []reflect.Type) ([]any, error) {
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	if strings.TrimSpace(lines[0]) != version {
		return nil, fmt.Errorf("the first line is not %q", version)
	}
	if lines = lines[1:]; len(lines) != len(types) {
		return nil, fmt.Errorf("%d values, the target takes %d", len(lines), len(types))
	}
	values := make([]any, len(types))
	for i, line := range lines {
		v, err := parseValue(strings.TrimSpace(line), types[i])
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+2, err)
		}
		values[i] = v
	}
	return values, nil
}

// parseValue parses one line. byte and uint8 are the same type.
func parseValue(line string, want reflect.Type) (any, error) {
	kind, literal, ok := strings.Cut(line, "(")
	if !ok || !strings.HasSuffix(literal, ")") {
		return nil, errors.New("not TYPE(VALUE)")
	}
	literal = literal[:len(literal)-1]
	if kind == "byte" {
		kind = "uint8"
	}
	if name := strings.Replace(want.String(), "[]uint8", "[]byte", 1); kind != name {
		return nil, fmt.Errorf("a value of type %s, want %s", kind, name)
	}
	v := reflect.New(want).Elem()
	switch want.Kind() {
	case reflect.Slice, reflect.String:
		s, err := strconv.Unquote(literal)
		if err != nil {
			return nil, err
		}
		if want.Kind() == reflect.Slice {
			return []byte(s), nil
		}
		return s, nil
	case reflect.Bool:
		b, err := strconv.ParseBool(literal)
		return b, err
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		if strings.HasPrefix(literal, "'") {
			r, _, rest, err := strconv.UnquoteChar(literal[1:], '\'')
			if err == nil && rest != "'" {
				err = strconv.ErrSyntax
			}
			v.SetUint(uint64(r))
			return v.Interface(), err
		}
		n, err := strconv.ParseUint(literal, 0, want.Bits())
		v.SetUint(n)
		return v.Interface(), err
	default:
		n, err := strconv.ParseInt(literal, 0, want.Bits())
		v.SetInt(n)
		return v.Interface(), err
	}
}
