package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

// Watch repeats the output of a command. On a terminal each frame replaces the one before.
type Watch struct {
	Interval time.Duration
	Count    int // 0: until the user ends it
}

// shortestInterval keeps a watch from becoming a load.
const shortestInterval = 100 * time.Millisecond

// AddWatch adds the flags --interval and --count.
func AddWatch(c *cobra.Command, interval time.Duration, countHelp string) *Watch {
	w := new(Watch)
	AddDuration(c, &w.Interval, "interval", interval, "time between two updates")
	c.Flags().IntVarP(&w.Count, "count", "n", 0, countHelp)
	CompleteNoFiles(c, "interval", "count")
	return w
}

// Check returns a usage error for a wrong value of a flag.
func (w *Watch) Check(c *cobra.Command) error {
	switch {
	case w.Interval < shortestInterval:
		return Usage(c, fmt.Errorf("--interval %s: must be at least %s", w.Interval, shortestInterval))
	case w.Count < 0:
		return Usage(c, fmt.Errorf("--count %d: must not be negative", w.Count))
	}
	return nil
}

// Frame is one output of a watch.
type Frame struct {
	Text     string
	Document any // printed on one line in place of Text, unless it is nil
	// Problem is shown, and the watch goes on. It is the result of the watch if the frame is the
	// last one of --count.
	Problem error
}

// Sequences of a terminal. The watch has a screen of its own, without a cursor and without
// wrapping.
const (
	enterScreen = "\x1b[?1049h\x1b[?25l\x1b[?7l"
	leaveScreen = "\x1b[?7h\x1b[?25h\x1b[?1049l"
)

// Run prints frames until the count is reached, the user ends it, or next fails. A frame that comes
// with an error is the last one. With live set it takes over a terminal, and height is its number
// of lines. Otherwise height is 0.
func (w *Watch) Run(ctx context.Context, live bool, next func(ctx context.Context, height int) (Frame, error)) error {
	ctx, quit := context.WithCancel(ctx)
	defer quit()
	var last Frame
	if live = live && Interactive(os.Stdout); live {
		leave := takeTerminal(quit)
		defer func() {
			leave()
			fmt.Print(last.Text) // the last frame stays visible
		}()
	}
	tick := time.NewTicker(w.Interval)
	defer tick.Stop()
	for n := 1; ; n++ {
		height := 0
		if live {
			_, height = TerminalSize(os.Stdout)
		}
		frame, failed := next(ctx, height)
		if ctx.Err() != nil {
			return nil
		}
		if n == w.Count && failed == nil {
			failed, frame.Problem = frame.Problem, nil
		}
		if frame.Text != "" {
			last = frame
		}
		if err := frame.print(os.Stdout, height, n > 1); err != nil {
			return err
		}
		if failed != nil || n == w.Count {
			return failed
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

func (f *Frame) print(out io.Writer, height int, follows bool) (err error) {
	problem := ""
	if f.Problem != nil {
		problem = "millrace: " + string(Visible([]byte(Explain(f.Problem).Message))) + "\n"
	}
	switch {
	case height > 0:
		lines := strings.Split(strings.TrimSuffix(problem+f.Text, "\n"), "\n")
		if len(lines) > height {
			lines = append(lines[:height-1], "and "+Counted(len(lines)-height+1, "more line"))
		}
		_, err = io.WriteString(out, "\x1b[H\x1b[K"+strings.Join(lines, "\r\n\x1b[K")+"\x1b[J")
		return err
	case f.Document != nil:
		var line []byte
		if line, err = json.Marshal(f.Document); err == nil {
			_, err = out.Write(append(Visible(line), '\n'))
		}
	case follows && f.Text != "":
		_, err = io.WriteString(out, "\n"+f.Text)
	default:
		_, err = io.WriteString(out, f.Text)
	}
	fmt.Fprint(os.Stderr, problem)
	return err
}

// takeTerminal switches to a screen of its own, and calls quit at the keys q, Ctrl-C and Ctrl-D.
func takeTerminal(quit func()) (leave func()) {
	keys := int(os.Stdin.Fd())
	state, err := term.MakeRaw(keys)
	if err == nil { // otherwise the input is no terminal, and Ctrl-C comes as a signal
		go func() {
			for key := make([]byte, 1); !strings.ContainsRune("qQ\x03\x04", rune(key[0])); {
				if _, err := os.Stdin.Read(key); err != nil {
					break
				}
			}
			quit()
		}()
	}
	fmt.Print(enterScreen)
	leave = func() {
		fmt.Print(leaveScreen)
		if state != nil {
			_ = term.Restore(keys, state) // the terminal may be gone
		}
	}
	before := AtSecondSignal
	AtSecondSignal = func() { leave(); before() }
	return leave
}
