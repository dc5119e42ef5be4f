package inspect

import "unicode/utf8"

// javaText returns the text that Java's String makes of p, which may not be valid UTF-8. Java
// writes one U+FFFD for each part that could begin a character. Go's functions write one for a
// whole run of invalid bytes, or one for each byte.
func javaText(p []byte) []byte {
	if utf8.Valid(p) {
		return p
	}
	out := make([]byte, 0, len(p)+2*utf8.UTFMax)
	for len(p) > 0 {
		r, n := utf8.DecodeRune(p)
		if r == utf8.RuneError && n == 1 {
			n = illFormed(p)
		}
		out = utf8.AppendRune(out, r)
		p = p[n:]
	}
	return out
}

// illFormed returns how many bytes at the start of p Java replaces together. p does not begin with
// a character.
func illFormed(p []byte) int {
	// more is the number of bytes that may follow the first one. low and high are the range of the
	// second byte.
	more := 0
	low := byte(0x80)
	high := byte(0xbf)
	switch b := p[0]; {
	case b >= 0xe0 && b <= 0xef:
		more = 2
		if b == 0xe0 {
			low = 0xa0
		}
	case b >= 0xf0 && b <= 0xf4:
		more = 3
		if b == 0xf0 {
			low = 0x90
		} else if b == 0xf4 {
			high = 0x8f
		}
	}
	n := 1
	for ; n <= more && n < len(p) && p[n] >= low && p[n] <= high; n++ {
		low, high = 0x80, 0xbf
	}
	return n // 3 for a surrogate in three bytes, which Java reads and then replaces
}
