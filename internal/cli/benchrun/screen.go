package benchrun

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/cli"
)

// screen shows a run on stderr: a live view on a terminal, else a line every five seconds.
type screen struct {
	view     liveView
	out      *os.File
	mode     string // view, plain or off
	coloured bool
	drawn    int           // number of lines on the terminal
	next     time.Duration // time of the next line
}

const plainEvery = 5 * time.Second

// AddLive adds the flag --live, whose value belongs in Runner.Live.
func AddLive(c *cobra.Command) *string {
	mode := c.Flags().String("live", "auto",
		"progress of the run; auto: a live view on a terminal, else plain; plain: one line every five seconds; off: none, which saves CPU time")
	cli.CompleteFlag(c, "live", cli.CompleteOneOf("auto", "plain", "off"))
	return mode
}

// CheckLive returns a usage error for an unknown value of --live.
func CheckLive(c *cobra.Command, mode string) error {
	if mode != "auto" && mode != "plain" && mode != "off" {
		return cli.Usage(c, fmt.Errorf("--live %s: expected auto, plain or off", mode))
	}
	return nil
}

// newScreen returns the screen for one run. open is true if the run has a requested rate.
func newScreen(mode, title string, open bool, out *os.File) *screen {
	if mode == "auto" {
		mode = "plain"
		if _, height := cli.TerminalSize(out); cli.Interactive(out) && height > liveLines {
			mode = "view"
		}
	}
	s := &screen{view: liveView{title: title, open: open, cores: runtime.GOMAXPROCS(0)}, out: out, mode: mode, coloured: cli.UseColours(out), next: plainEvery}
	if mode == "view" {
		before := cli.AtSecondSignal
		cli.AtSecondSignal = func() { fmt.Fprint(out, showCursor); before() }
	}
	return s
}

const (
	hideCursor = "\x1b[?25l"
	showCursor = "\x1b[?25h"
	toLineEnd  = "\x1b[K"
	toEnd      = "\x1b[J"
)

// show displays the figures of a second.
func (s *screen) show(l bench.Live) {
	s.view.add(l)
	switch s.mode {
	case "view":
		width, _ := cli.TerminalSize(s.out)
		// A line of the full width would wrap on some terminals.
		s.draw(s.view.render(l, min(width, 80)-1, s.coloured))
	case "plain":
		if l.Elapsed < s.next {
			return
		}
		s.next = l.Elapsed.Truncate(plainEvery) + plainEvery
		fmt.Fprintln(s.out, s.view.line(l))
	}
}

// draw replaces the previous lines in one write, which prevents flicker.
func (s *screen) draw(lines []string) {
	var b strings.Builder
	b.WriteString(hideCursor + s.up())
	for _, line := range lines {
		b.WriteString(line + toLineEnd + "\n")
	}
	b.WriteString(toEnd)
	s.drawn = len(lines)
	_, _ = s.out.WriteString(b.String()) // an error on stderr cannot be reported anywhere
}

func (s *screen) up() string {
	if s.drawn == 0 {
		return ""
	}
	return fmt.Sprintf("\x1b[%dA\r", s.drawn)
}

// close removes the live view, so that the result appears in its place.
func (s *screen) close() {
	if s.drawn > 0 {
		_, _ = s.out.WriteString(s.up() + toEnd + showCursor)
		s.drawn = 0
	}
}
