package cli

import (
	"fmt"
	"os"
)

// ProgressLine shows the progress of a command on stderr. A terminal gets one line that is redrawn,
// and any other file gets a new line each time. The zero value is ready for use.
type ProgressLine struct {
	onScreen bool // the cursor is behind the line
}

// Show replaces the line.
func (p *ProgressLine) Show(line string) {
	if !Interactive(os.Stderr) {
		fmt.Fprintln(os.Stderr, line)
		return
	}
	width, _ := TerminalSize(os.Stderr)
	fmt.Fprint(os.Stderr, "\r"+Truncate(line, width-1)+"\x1b[K")
	p.onScreen = true
}

// Clear removes the line from a terminal.
func (p *ProgressLine) Clear() {
	if p.onScreen {
		fmt.Fprint(os.Stderr, "\r\x1b[K")
		p.onScreen = false
	}
}
