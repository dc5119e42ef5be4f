package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math"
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

// AddOutput adds the flag -o. The first choice is the default.
func AddOutput(c *cobra.Command, choices ...string) *string {
	format := c.Flags().StringP("output", "o", choices[0], "format of the result: "+strings.Join(choices, ", "))
	CompleteFlag(c, "output", CompleteOneOf(choices...))
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		if !slices.Contains(choices, *format) {
			return Usage(c, fmt.Errorf("-o %s: unknown format (allowed %s)", *format, strings.Join(choices, ", ")))
		}
		return nil
	}
	return format
}

// PrintJSON prints one document.
func PrintJSON(w io.Writer, document any) error {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	if err := encoder.Encode(document); err != nil {
		return err
	}
	out := text.Bytes()
	if w == os.Stdout && term.IsTerminal(int(os.Stdout.Fd())) {
		out = Visible(out)
	}
	_, err := w.Write(out)
	return err
}

// Visible escapes characters that would move the cursor of a terminal, change its colours, ring its
// bell or change the direction of writing. Control characters become escapes such as \x1b and
// \u009b. Line ends and tabs stay. JSON stays valid.
func Visible(text []byte) []byte {
	safe := func(r rune) bool {
		turns := r == 0x200e || r == 0x200f || (r >= 0x202a && r <= 0x202e) || (r >= 0x2066 && r <= 0x2069)
		return r == '\n' || r == '\t' || (!unicode.IsControl(r) && !turns)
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

// Tell prints a message for the user on stderr. A terminal gets it wrapped at blanks, and with
// control characters escaped.
func Tell(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if width := TerminalWidth(os.Stderr); width > 0 {
		text = Fit(string(Visible([]byte(text))), width, 2)
	}
	fmt.Fprintln(os.Stderr, text)
}

// PrintLine prints a line of foreign text. It escapes control characters only on a terminal.
func PrintLine(text string) error {
	if term.IsTerminal(int(os.Stdout.Fd())) {
		text = string(Visible([]byte(text)))
	}
	_, err := fmt.Println(text)
	return err
}

// Interactive reports whether the file is a terminal that can show colours and move its cursor.
func Interactive(f *os.File) bool {
	return term.IsTerminal(int(f.Fd())) && os.Getenv("TERM") != "dumb" && os.Getenv("CI") == ""
}

// UseColours reports whether text on the file may have colours.
func UseColours(f *os.File) bool { return Interactive(f) && os.Getenv("NO_COLOR") == "" }

// Short names, because most commands print numbers and names.
var (
	Counted       = text.Counted[int]
	Thousands     = text.Thousands
	SizeOf        = text.Size
	Ranges        = text.Ranges
	Printable     = text.Printable
	JoinNumbers   = text.JoinNumbers
	OrDash        = text.OrDash
	NumbersOrDash = text.NumbersOrDash
)

// Truncate shortens a line to a width.
func Truncate(text string, width int) string {
	if utf8.RuneCountInString(text) <= width {
		return text
	}
	return string([]rune(text)[:max(0, width-1)]) + "…"
}

// ShortNumber formats a number with a suffix such as k, as the flag --rate takes it.
func ShortNumber(n float64) string {
	switch {
	case n >= 1e6 && math.Mod(n, 1e5) == 0:
		return strconv.FormatFloat(n/1e6, 'f', -1, 64) + "M"
	case n >= 1e3 && math.Mod(n, 1e2) == 0:
		return strconv.FormatFloat(n/1e3, 'f', -1, 64) + "k"
	}
	return strconv.FormatFloat(n, 'f', -1, 64)
}

// TerminalSize returns the size of the terminal, or 80 by 24 if it is unknown.
func TerminalSize(terminal *os.File) (width, height int) {
	width, height, err := term.GetSize(int(terminal.Fd()))
	if err != nil || width <= 0 || height <= 0 {
		return 80, 24
	}
	return width, height
}
