//go:build linux && !386 && !arm

package backupcmd

import (
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/cli"
)

// progress shows the bytes that a command has processed, on stderr. A terminal gets one line that
// changes, and a file gets a line now and then. Any goroutine may call its methods.
type progress struct {
	verb     string
	terminal bool

	mu             sync.Mutex
	done, total    int64 // total is 0 if it is not known
	began, shownAt time.Time
}

func newProgress(verb string) *progress {
	now := time.Now()
	return &progress{verb: verb, terminal: cli.Interactive(os.Stderr), began: now, shownAt: now}
}

// begin is a backup.Progress.
func (p *progress) begin(total int64) (done func(int64)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total = total
	return p.add
}

func (p *progress) add(bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done += bytes
	every := 10 * time.Second
	if p.terminal {
		every = 250 * time.Millisecond
	}
	if time.Since(p.shownAt) < every {
		return
	}
	p.shownAt = time.Now()
	line := p.verb + " " + cli.SizeOf(p.done)
	if p.total > 0 {
		line += " of " + cli.SizeOf(p.total)
	}
	line += fmt.Sprintf(", %s/s", cli.SizeOf(int64(float64(p.done)/time.Since(p.began).Seconds())))
	if p.terminal {
		fmt.Fprint(os.Stderr, "\r\033[K"+line)
	} else {
		fmt.Fprintln(os.Stderr, line)
	}
}

// clear removes the line from a terminal.
func (p *progress) clear() {
	if p.terminal {
		fmt.Fprint(os.Stderr, "\r\033[K")
	}
}

func (p *progress) note(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clear()
	cli.Tell("note: %s", cli.Printable(text))
}
