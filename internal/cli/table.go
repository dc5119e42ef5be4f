package cli

import (
	"bytes"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf8"
)

// PrintTable prints rows in columns. The first row is the heading. Trailing blanks are removed. On
// a terminal, a table that is too wide has its longest cells on several lines.
func PrintTable(w io.Writer, rows [][]string) error {
	width := 0
	if f, ok := w.(*os.File); ok {
		width = TerminalWidth(f)
	}
	_, err := io.WriteString(w, table(rows, width))
	return err
}

// narrowestColumn is the width at which a column of a table is not made narrower.
const narrowestColumn = 10

// table returns rows in columns. If width is not 0, it makes the widest columns narrower until the
// table fits.
func table(rows [][]string, width int) string {
	const gap = 2
	var columns []int
	lines := make([][]string, len(rows))
	for i, row := range rows {
		lines[i] = make([]string, len(row))
		for j, cell := range row {
			cell = Printable(cell)
			lines[i][j] = cell
			if j == len(columns) {
				columns = append(columns, 0)
			}
			columns[j] = max(columns[j], utf8.RuneCountInString(cell))
		}
	}
	total := -gap
	for _, c := range columns {
		total += c + gap
	}
	for ; width > 0 && total > width; total-- {
		widest := slices.Index(columns, slices.Max(columns))
		if columns[widest] <= narrowestColumn {
			break
		}
		columns[widest]--
	}
	var b strings.Builder
	var line []byte
	for _, row := range lines {
		for more := true; more; {
			more, line = false, line[:0]
			for j, cell := range row {
				head, rest := splitCell(cell, columns[j])
				row[j], more = rest, more || rest != ""
				line = append(append(line, head...), strings.Repeat(" ", columns[j]-utf8.RuneCountInString(head)+gap)...)
			}
			b.Write(append(bytes.TrimRight(line, " "), '\n'))
		}
	}
	return b.String()
}

// splitCell splits a text that is longer than width, if possible after a blank or a separator.
func splitCell(cell string, width int) (head, rest string) {
	if utf8.RuneCountInString(cell) <= width {
		return cell, ""
	}
	runes := []rune(cell)
	for at := width; at > width/2; at-- {
		if runes[at] == ' ' || strings.ContainsRune(" ,;:/.-_=", runes[at-1]) {
			return strings.TrimRight(string(runes[:at]), " "), strings.TrimLeft(string(runes[at:]), " ")
		}
	}
	return string(runes[:width]), string(runes[width:])
}
