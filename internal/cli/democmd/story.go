//go:build linux && !386 && !arm

package democmd

import (
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/cli"
)

// story prints the events of the demo, each on a line. On a terminal a last line shows the
// progress.
type story struct {
	begin  time.Time
	silent bool // keeps the lines without printing them
	live   bool
	status func() string

	mu    sync.Mutex
	lines []storyLine

	stop, done chan struct{}
	ended      sync.Once
}

type storyLine struct {
	After float64 `json:"after_s"`
	Text  string  `json:"text"`
}

func newStory(silent bool, status func() string) *story {
	s := &story{begin: time.Now(), silent: silent, live: !silent && cli.Interactive(os.Stderr) && cli.Interactive(os.Stdout), status: status,
		lines: []storyLine{}, stop: make(chan struct{}), done: make(chan struct{})}
	go s.show()
	return s
}

// text returns the line for a terminal of this width, or for a program if it is 0.
func (l storyLine) text(width int) string {
	line := fmt.Sprintf("%6.2f s  %s", l.After, l.Text)
	if width < cli.NarrowestTerminal {
		return line
	}
	return cli.Wrap(line, len("  0.00 s  "), width)
}

// short returns the line on one row, because a line that wraps could not be cleared.
func (l storyLine) short(width int) string { return cli.Truncate(l.text(0), width-1) }

const clearLine = "\r\x1b[K"

func (s *story) tell(format string, args ...any) {
	line := storyLine{time.Since(s.begin).Seconds(), fmt.Sprintf(format, args...)}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lines = append(s.lines, line)
	if s.live {
		fmt.Fprint(os.Stderr, clearLine)
	}
	if !s.silent {
		// An error means that the reader of the output has gone.
		fmt.Println(line.text(cli.TerminalWidth(os.Stdout)))
	}
}

func (s *story) show() {
	defer close(s.done)
	if !s.live {
		return
	}
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-s.stop:
			fmt.Fprint(os.Stderr, clearLine)
			return
		case <-tick.C:
			s.mu.Lock()
			width, _ := cli.TerminalSize(os.Stderr)
			fmt.Fprint(os.Stderr, clearLine+storyLine{time.Since(s.begin).Seconds(), s.status()}.short(width))
			s.mu.Unlock()
		}
	}
}

// end removes the progress. It can be called again.
func (s *story) end() {
	s.ended.Do(func() { close(s.stop) })
	<-s.done
}
