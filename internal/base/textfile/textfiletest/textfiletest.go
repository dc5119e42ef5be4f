// Package textfiletest makes the forms in which editors and shells save a text, for the tests of
// the readers of text files.
package textfiletest

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

// Forms returns the text in each encoding and with each line end, by the name of the form. Latin-1
// is left out if the text has other characters.
func Forms(text string) map[string]string {
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	wide := func(text string, order binary.AppendByteOrder) string {
		var b []byte
		for _, unit := range utf16.Encode([]rune(text)) {
			b = order.AppendUint16(b, unit)
		}
		return string(b)
	}
	forms := map[string]string{
		"UTF-8":                 text,
		"CRLF":                  crlf,
		"CR":                    strings.ReplaceAll(text, "\n", "\r"),
		"UTF-8 with a mark":     "\ufeff" + crlf,
		"UTF-16LE":              wide("\ufeff"+crlf, binary.LittleEndian),
		"UTF-16BE":              wide("\ufeff"+text, binary.BigEndian),
		"UTF-16 without a mark": wide(crlf, binary.LittleEndian),
	}
	var latin []byte
	for _, r := range text {
		if r > 0xff {
			return forms
		}
		latin = append(latin, byte(r))
	}
	forms["Latin-1"] = string(latin)
	return forms
}

// Files writes each of the Forms into a file, and returns the paths by the name of the form.
func Files(t testing.TB, text string) map[string]string {
	t.Helper()
	dir, paths := t.TempDir(), map[string]string{}
	for name, raw := range Forms(text) {
		paths[name] = filepath.Join(dir, strings.ReplaceAll(name, " ", "_"))
		if err := os.WriteFile(paths[name], []byte(raw), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return paths
}
