// Package csvtext writes CSV files for spreadsheets. A text that a spreadsheet would read as a
// formula gets an apostrophe in front, so that foreign text is never calculated.
package csvtext

import (
	"bufio"
	"io"
	"strings"
)

// Text returns the content of a cell for a text. A text that a spreadsheet would read as a formula
// gets an apostrophe in front. Plain removes it.
func Text(text string) string {
	if formula(text) {
		return "'" + text
	}
	return text
}

// Plain returns the text of a cell: the inverse of Text. A cell that Text has not changed is
// returned as it is.
func Plain(cell string) string {
	if text, ok := strings.CutPrefix(cell, "'"); ok && formula(text) {
		return text
	}
	return cell
}

// formula reports whether a spreadsheet may read the text as a formula. Spreadsheets skip leading
// blanks, control characters and apostrophes, and they accept the full-width signs of East Asian
// keyboards.
func formula(text string) bool {
	text = strings.TrimLeftFunc(text, func(r rune) bool {
		return r <= ' ' || r == '\'' || r == 0x7f || r == 0xa0 || r == 0x3000 || r == 0xfeff
	})
	for _, sign := range []string{"=", "+", "-", "@", "＝", "＋", "－", "＠"} {
		if strings.HasPrefix(text, sign) {
			return true
		}
	}
	return false
}

// Writer writes rows of CSV. It keeps the first error, which Flush returns.
type Writer struct{ out *bufio.Writer }

// NewWriter returns a Writer to w.
func NewWriter(w io.Writer) *Writer { return &Writer{bufio.NewWriter(w)} }

// Row writes one row. The caller passes numbers as they are, and foreign texts through Text. Cells
// are quoted if they contain a separator of any locale, or begin with a blank or with #, which
// starts a comment in some programs.
func (w *Writer) Row(cells ...string) {
	for i, cell := range cells {
		if i > 0 {
			_ = w.out.WriteByte(',') // Flush returns the error
		}
		if strings.ContainsAny(cell, "\",;\t\r\n|") || strings.HasPrefix(cell, " ") || strings.HasPrefix(cell, "#") {
			cell = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
		}
		_, _ = w.out.WriteString(cell)
	}
	_ = w.out.WriteByte('\n')
}

// Flush writes the buffered rows and returns the first error.
func (w *Writer) Flush() error { return w.out.Flush() }
