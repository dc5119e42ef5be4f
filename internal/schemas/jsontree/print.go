package jsontree

import "slices"

// Style says how a Value is printed. All styles leave out blanks.
type Style struct {
	SortKeys bool
	Number   func(dst []byte, literal string) []byte // nil keeps the literal
}

// Append appends the text of v.
func (s Style) Append(dst []byte, v *Value) []byte {
	switch v.kind {
	case String:
		return AppendString(dst, v.text)
	case Number:
		if s.Number != nil {
			return s.Number(dst, v.text)
		}
	case Array:
		dst = append(dst, '[')
		for i, item := range v.items {
			dst = s.Append(AppendComma(dst, i), item)
		}
		return append(dst, ']')
	case Object:
		dst = append(dst, '{')
		for i, key := range s.Keys(v) {
			dst = s.Append(append(AppendString(AppendComma(dst, i), key), ':'), v.Get(key))
		}
		return append(dst, '}')
	}
	return append(dst, v.text...)
}

// Keys returns the keys of an object in the order in which the style prints them.
func (s Style) Keys(v *Value) []string {
	if s.SortKeys {
		return slices.Sorted(slices.Values(v.Keys()))
	}
	return v.Keys()
}

// AppendComma appends the separator in front of the item with that index.
func AppendComma(dst []byte, index int) []byte {
	if index > 0 {
		return append(dst, ',')
	}
	return dst
}

// AppendString appends valid UTF-8 as a JSON string, with the escapes of Java's Jackson.
func AppendString[S string | []byte](dst []byte, s S) []byte {
	dst = append(dst, '"')
	start := 0
	for i := 0; i < len(s); i++ {
		if c := s[i]; c < ' ' || c == '"' || c == '\\' {
			dst, start = appendEscape(append(dst, s[start:i]...), c), i+1
		}
	}
	return append(append(dst, s[start:]...), '"')
}

// AppendBytes appends a JSON string that has the code point U+0000 to U+00FF for each byte.
func AppendBytes(dst, b []byte) []byte {
	dst = append(dst, '"')
	for _, c := range b {
		if c < ' ' || c > '~' || c == '"' || c == '\\' {
			dst = appendEscape(dst, c)
		} else {
			dst = append(dst, c)
		}
	}
	return append(dst, '"')
}

func appendEscape(dst []byte, c byte) []byte {
	const (
		special = "\"\\\b\t\n\f\r"
		letters = `"\btnfr`
		hex     = "0123456789ABCDEF"
	)
	for i := range len(special) {
		if special[i] == c {
			return append(dst, '\\', letters[i])
		}
	}
	return append(dst, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
}
