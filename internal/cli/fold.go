package cli

import (
	"os"
	"regexp"
	"strings"
	"sync"
	"unicode/utf8"

	"golang.org/x/term"
)

// TerminalWidth returns the width of the terminal, or 0 if the file is not a terminal.
func TerminalWidth(f *os.File) int {
	width, _, err := term.GetSize(int(f.Fd()))
	if err != nil {
		return 0
	}
	return width
}

// secondColumn matches a line like " name text" up to the beginning of the text.
var secondColumn = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^ *\S.*?\S? {2,}\S`)
})

// NarrowestTerminal is the smallest width at which texts are wrapped.
const NarrowestTerminal = 40

// fold wraps help texts for a terminal that is narrower than helpWidth. Example and usage lines
// stay whole, so that they can be copied.
func fold(text string, width int) string {
	if width < NarrowestTerminal || width >= helpWidth {
		return text
	}
	var lines []string
	for line := range strings.SplitSeq(text, "\n") {
		if n := len(lines); n > 0 && continues(lines[n-1], line) {
			lines[n-1] += " " + strings.TrimLeft(line, " ")
			continue
		}
		lines = append(lines, line)
	}
	var b strings.Builder
	for i, line := range lines {
		if i > 0 {
			b.WriteByte('\n')
		}
		indent := len(line) - len(strings.TrimLeft(line, " "))
		if isCommandLine(line) {
			b.WriteString(line)
			continue
		}
		if at := secondColumn().FindString(line); indent > 0 && at != "" {
			indent = len(at) - 1
		}
		if indent > width/2 { // the name is too long for text beside it
			b.WriteString(strings.TrimRight(line[:indent], " "))
			b.WriteByte('\n')
			line, indent = strings.Repeat(" ", 8)+line[indent:], 8
		}
		b.WriteString(Wrap(line, indent, width))
	}
	return b.String()
}

// continues reports whether a line was wrapped off the previous one, in a paragraph or in the second
// column of a list. fold joins such lines first, because wrapping them again would leave single words.
func continues(previous, line string) bool {
	if len(previous) <= helpWidth*2/3 || line == "" {
		return false
	}
	indent := len(line) - len(strings.TrimLeft(line, " "))
	if previous[0] != ' ' {
		return indent == 0
	}
	return !isCommandLine(previous) && indent == len(secondColumn().FindString(previous))-1
}

// Fit wraps every line that is wider than the terminal. Further lines are indented by indent more
// than the first one. A width of 0 means that the output is not a terminal.
func Fit(text string, width, indent int) string {
	if width < NarrowestTerminal {
		return text
	}
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = Wrap(line, len(line)-len(strings.TrimLeft(line, " "))+indent, width)
	}
	return strings.Join(lines, "\n")
}

// foldUsage wraps a usage line, but not inside of brackets.
func foldUsage(line string, width int) string {
	if width < NarrowestTerminal {
		return line
	}
	glued, depth := []byte(line), 0
	for i, c := range glued {
		switch c {
		case '[', '(':
			depth++
		case ']', ')':
			depth--
		case ' ':
			if depth > 0 {
				glued[i] = 0
			}
		}
	}
	return strings.ReplaceAll(Wrap(string(glued), 6, width), "\x00", " ")
}

// foldExamples wraps examples so that each can still be copied into a shell: the comment of a long
// line goes before it, and a long command continues after a backslash.
func foldExamples(text string, width int) string {
	if width < NarrowestTerminal {
		return text
	}
	var lines []string
	for line := range strings.SplitSeq(text, "\n") {
		if utf8.RuneCountInString(line) > width {
			if command, comment, ok := strings.Cut(line, " # "); ok {
				lines = append(lines, "  # "+comment)
				line = strings.TrimRight(command, " ")
			}
		}
		for utf8.RuneCountInString(line) > width {
			at := lastUnquotedBlank(line, width-len(" \\"))
			if at <= 6 {
				break
			}
			lines = append(lines, line[:at]+" \\")
			line = "      " + line[at+1:]
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n")
}

// lastUnquotedBlank returns the position of the last blank up to width that is not in single
// quotes, or -1.
func lastUnquotedBlank(line string, width int) int {
	last, quoted := -1, false
	for i, c := range []byte(line[:width+1]) {
		if c == '\'' {
			quoted = !quoted
		}
		if c == ' ' && !quoted {
			last = i
		}
	}
	return last
}

// isCommandLine reports whether a line is an example or a usage, or continues one.
func isCommandLine(line string) bool {
	return strings.HasSuffix(line, " \\") || (strings.HasPrefix(line, "  ") && !strings.HasPrefix(line[2:], " ") &&
		!strings.HasPrefix(line[2:], "-") && strings.Contains(line, "millrace "))
}

// Wrap wraps a line at blanks. Further lines are indented by indent.
func Wrap(line string, indent, width int) string {
	var b strings.Builder
	for utf8.RuneCountInString(line) > width {
		at := strings.LastIndexByte(line[:min(width+1, len(line))], ' ')
		if at <= indent {
			if at = strings.IndexByte(line[min(width, len(line)):], ' '); at < 0 {
				break
			}
			at += width
		}
		b.WriteString(strings.TrimRight(line[:at], " "))
		b.WriteByte('\n')
		line = strings.Repeat(" ", indent) + strings.TrimLeft(line[at:], " ")
	}
	return b.String() + line
}
