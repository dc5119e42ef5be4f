package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/millrace/millrace/internal/base/text"
)

// addOutput adds the flag -o. The first choice is the default.
func addOutput(c *cobra.Command, choices ...string) *string {
	format := c.Flags().StringP("output", "o", choices[0], "format of the result: "+strings.Join(choices, ", "))
	completeFlag(c, "output", oneOf(choices...))
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		if !slices.Contains(choices, *format) {
			return usage(c, fmt.Errorf("-o %s: unknown format (allowed %s)", *format, strings.Join(choices, ", ")))
		}
		return nil
	}
	return format
}

// printJSON prints one document.
func printJSON(w io.Writer, document any) error {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	if err := encoder.Encode(document); err != nil {
		return err
	}
	out := text.Bytes()
	if w == os.Stdout && term.IsTerminal(int(os.Stdout.Fd())) {
		out = visible(out)
	}
	_, err := w.Write(out)
	return err
}

// printable quotes a text that would move the cursor of a terminal or break a line. Names of
// groups, for example, can be any text.
func printable(text string) string {
	if utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return text
	}
	return strconv.Quote(text)
}

// visible escapes characters that would move the cursor of a terminal, change its colours, ring its
// bell or change the direction of writing. Control characters become escapes such as \x1b and
// \u009b. Line ends and tabs stay. JSON stays valid.
func visible(text []byte) []byte {
	safe := func(r rune) bool {
		turns := r == 0x200e || r == 0x200f || r >= 0x202a && r <= 0x202e || r >= 0x2066 && r <= 0x2069
		return r == '\n' || r == '\t' || !unicode.IsControl(r) && !turns
	}
	if utf8.Valid(text) && bytes.IndexFunc(text, func(r rune) bool { return !safe(r) }) < 0 {
		return text
	}
	var out []byte
	for len(text) > 0 {
		r, n := utf8.DecodeRune(text)
		switch {
		case r == utf8.RuneError && n == 1, r < ' ' && !safe(r):
			out = fmt.Appendf(out, `\x%02x`, text[0])
		case !safe(r):
			out = fmt.Appendf(out, `\u%04x`, r)
		default:
			out = append(out, text[:n]...)
		}
		text = text[n:]
	}
	return out
}

// tell prints a message for the user on stderr. A terminal gets it wrapped at blanks, and with
// control characters escaped.
func tell(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if width := terminalWidth(os.Stderr); width > 0 {
		text = fit(string(visible([]byte(text))), width, 2)
	}
	fmt.Fprintln(os.Stderr, text)
}

// printLine prints a line of foreign text. It escapes control characters only on a terminal.
func printLine(text string) error {
	if term.IsTerminal(int(os.Stdout.Fd())) {
		text = string(visible([]byte(text)))
	}
	_, err := fmt.Println(text)
	return err
}

// orDash formats a number, or "-" for nil.
func orDash(n *int64) string {
	if n == nil {
		return "-"
	}
	return strconv.FormatInt(*n, 10)
}

// interactive reports whether the file is a terminal that can show colours and move its cursor.
func interactive(f *os.File) bool {
	return term.IsTerminal(int(f.Fd())) && os.Getenv("TERM") != "dumb" && os.Getenv("CI") == ""
}

// colours reports whether text on the file may have colours.
func colours(f *os.File) bool { return interactive(f) && os.Getenv("NO_COLOR") == "" }

// Short names, because most commands print numbers.
var counted, thousands, sizeOf, ranges = text.Counted, text.Thousands, text.Size, text.Ranges
