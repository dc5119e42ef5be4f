// Package page keeps the generated parts of the manual current. A test builds the text from the
// code, and Check compares it with the page or writes it there.
package page

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

// Width is the number of columns at which lines of Markdown end.
const Width = 120

// marker separates the part of a page that is edited directly from the generated part below it.
const marker = "<!-- `make generate` writes everything below this line. -->\n"

// Introduction returns the part of a page that is not generated.
func Introduction(t testing.TB, path string) string {
	t.Helper()
	introduction, _ := read(t, path)
	return introduction
}

// Check fails the test if the generated part of a page differs from text. With rewrite it replaces
// that part instead.
func Check(t testing.TB, path, text string, rewrite bool) {
	t.Helper()
	introduction, old := read(t, path)
	if rewrite {
		if err := os.WriteFile(path, []byte(introduction+marker+text), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	// The last line makes the lists differ before the shorter one ends.
	has, wants := strings.Split(old+"\n(end)", "\n"), strings.Split(text+"\n(end)", "\n")
	for i := range min(len(has), len(wants)) {
		if has[i] != wants[i] {
			t.Fatalf("%s:%d is outdated; run `make generate`\npage: %s\ncode: %s", path, strings.Count(introduction, "\n")+2+i, has[i], wants[i])
		}
	}
}

func read(t testing.TB, path string) (introduction, generated string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	introduction, generated, found := strings.Cut(string(text), marker)
	if !found {
		t.Fatalf("%s lacks the line %s", path, marker)
	}
	return introduction, generated
}

// Paragraph returns a text in lines of at most Width columns.
func Paragraph(text string) string { return wrap("", "", text) }

// Item returns a text as an item of a list, in lines of at most Width columns.
func Item(text string) string { return wrap("- ", "  ", text) }

// blockStart matches a word that would begin a list, a quotation or a heading at the start of a line.
var blockStart = regexp.MustCompile(`^([-+*>#]+|[0-9]+[.)])$`)

func wrap(first, indent, text string) string {
	var words []string
	for word := range strings.FieldsSeq(text) {
		if len(words) > 0 && blockStart.MatchString(word) {
			words[len(words)-1] += " " + word
		} else {
			words = append(words, word)
		}
	}
	var b strings.Builder
	line := first
	for i, word := range words {
		switch {
		case i == 0:
			line += word
		case utf8.RuneCountInString(line)+1+utf8.RuneCountInString(word) > Width:
			b.WriteString(line + "\n")
			line = indent + word
		default:
			line += " " + word
		}
	}
	return b.String() + line + "\n"
}
