// Package textfile decodes the text files that users write: settings, passwords, lists of users,
// offsets. Editors and shells save the same text in several encodings and with several line ends.
// Every reader of such a file uses this package, so all these forms give the same result.
//
// Files with the values of records are data, and are not decoded.
package textfile

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// MaxSize is the size of the largest file that Read accepts, in bytes. The limit ends the reading
// of a device or a pipe that has no end.
const MaxSize = 256 << 20

const byteOrderMark = "\ufeff"

// Read returns the decoded text of a file. Every error names the file.
func Read(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	return ReadFrom(f, path)
}

// ReadFrom does the same as Read with an open file. The name appears in errors.
func ReadFrom(r io.Reader, name string) (string, error) {
	var raw strings.Builder
	if _, err := io.Copy(&raw, io.LimitReader(r, MaxSize+1)); err != nil {
		return "", err
	}
	if raw.Len() > MaxSize {
		return "", fmt.Errorf("%s has more than %d MiB, the limit for a text file", name, MaxSize>>20)
	}
	text := Decode(raw.String())
	if at := strings.IndexByte(text, 0); at >= 0 {
		return "", fmt.Errorf("%s: line %d: %w", name, 1+strings.Count(text[:at], "\n"), ErrNotText)
	}
	return text, nil
}

// ErrNotText is the error for a file with a zero byte. PowerShell's >> makes such a file when it
// appends UTF-16 to UTF-8.
var ErrNotText = errors.New("the file has a zero byte, so it is binary or mixes encodings; save it as UTF-8")

// Decode returns a text as UTF-8 with \n at the end of lines, and without byte order marks. The
// input is UTF-8, UTF-16 or UTF-32. A line that is not valid UTF-8 is read as Latin-1, which is
// Java's encoding of properties files. Lines may end with \r\n or \r.
func Decode(raw string) string {
	if width, bigEndian := encodingOf(raw); width > 1 {
		raw = decodeWide(raw, width, bigEndian)
	}
	if strings.IndexByte(raw, '\r') >= 0 {
		raw = strings.ReplaceAll(strings.ReplaceAll(raw, "\r\n", "\n"), "\r", "\n")
	}
	if utf8.ValidString(raw) && !strings.Contains(raw, byteOrderMark) {
		return raw
	}
	var text strings.Builder
	text.Grow(len(raw))
	for line := range strings.Lines(raw) {
		// Files that were joined have a mark at the start of each part.
		if line = strings.TrimPrefix(line, byteOrderMark); utf8.ValidString(line) {
			text.WriteString(line)
			continue
		}
		for i := range len(line) {
			text.WriteRune(rune(line[i]))
		}
	}
	return text.String()
}

// encodingOf returns the size of a code unit in bytes, and the order of its bytes.
func encodingOf(raw string) (width int, bigEndian bool) {
	switch {
	case strings.HasPrefix(raw, "\xff\xfe\x00\x00"):
		return 4, false
	case strings.HasPrefix(raw, "\x00\x00\xfe\xff"):
		return 4, true
	case strings.HasPrefix(raw, "\xff\xfe"):
		return 2, false
	case strings.HasPrefix(raw, "\xfe\xff"):
		return 2, true
	case len(raw)%2 == 1 || strings.IndexByte(raw, 0) < 0:
		return 1, false
	}
	// In UTF-16 without a mark most units have exactly one zero byte, always at the same side.
	little, big := 0, 0
	for i := 0; i < len(raw); i += 2 {
		switch {
		case raw[i] != 0 && raw[i+1] == 0:
			little++
		case raw[i] == 0 && raw[i+1] != 0:
			big++
		}
	}
	if units := len(raw) / 2; 4*max(little, big) < 3*units {
		return 1, false
	}
	return 2, big > little
}

// decodeWide converts UTF-16 or UTF-32. It drops an incomplete unit at the end, which is the line
// end that a tool for UTF-8 has appended.
func decodeWide(raw string, width int, bigEndian bool) string {
	unit := func(at int) (r rune) {
		for i := range width {
			if bigEndian {
				r = r<<8 | rune(raw[at+i])
			} else {
				r |= rune(raw[at+i]) << (8 * i)
			}
		}
		return r
	}
	var text strings.Builder
	text.Grow(len(raw) / width)
	for at := 0; at+width <= len(raw); at += width {
		r := unit(at)
		if utf16.IsSurrogate(r) && at+2*width <= len(raw) {
			if pair := utf16.DecodeRune(r, unit(at+width)); pair != utf8.RuneError {
				r, at = pair, at+width
			}
		}
		text.WriteRune(r)
	}
	return text.String()
}

// HasOuterBlanks reports whether a password begins or ends with white space. Such a password is
// used as it is, with a warning, because an editor does not show the blanks.
func HasOuterBlanks(password string) bool { return strings.TrimSpace(password) != password }
