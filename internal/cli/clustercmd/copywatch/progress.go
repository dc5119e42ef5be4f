package copywatch

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/cli"
)

const (
	progressEvery = 10 * time.Second // time between two lines of progress outside of a terminal
	stalledAfter  = time.Minute      // time without progress after which the user gets a note
)

// Progress shows on stderr how much of a plan has been copied: as a bar on a terminal, and as lines
// elsewhere.
type Progress struct {
	replicas, doneReplicas int
	bytes, doneBytes       int64 // by the sizes at the time of the plan
	begin, shown           time.Time
	onScreen               bool // the cursor is behind a bar

	most     int64 // largest number of copied bytes so far
	advanced time.Time
}

// NewProgress returns the display for copies of that many replicas and bytes.
func NewProgress(replicas int, bytes int64) *Progress {
	now := time.Now()
	return &Progress{replicas: replicas, bytes: bytes, begin: now, shown: now, advanced: now}
}

// Complete counts replicas whose copy has ended.
func (p *Progress) Complete(replicas int, size int64) {
	p.doneReplicas, p.doneBytes, p.advanced = p.doneReplicas+replicas, p.doneBytes+int64(replicas)*size, time.Now()
}

// Drop takes the replicas of a deleted partition out of the totals.
func (p *Progress) Drop(replicas int, size int64) {
	p.replicas, p.bytes = p.replicas-replicas, p.bytes-int64(replicas)*size
}

// Done returns the replicas and the bytes of the copies that have ended.
func (p *Progress) Done() (replicas int, bytes int64) { return p.doneReplicas, p.doneBytes }

// Show updates the display. partial has the bytes of the copies that have not ended.
func (p *Progress) Show(partial int64) {
	copied, now := p.doneBytes+partial, time.Now()
	if copied > p.most {
		p.most, p.advanced = copied, now
	} else if now.Sub(p.advanced) > stalledAfter {
		p.advanced = now
		p.Tell("note: the copies do not catch up; the throttle must be above the rate at which producers write to these partitions")
	}
	share := float64(p.doneReplicas) / float64(max(p.replicas, 1))
	if p.bytes > 0 {
		share = min(float64(copied)/float64(p.bytes), 1)
	}
	text := fmt.Sprintf("%3.0f%%  %s of %s, %d of %s", 100*share, cli.SizeOf(copied), cli.SizeOf(p.bytes), p.doneReplicas, cli.Counted(p.replicas, "replica"))
	if elapsed := now.Sub(p.begin); share > 0.01 && share < 1 && elapsed > 3*time.Second {
		text += fmt.Sprintf(", %s left", time.Duration(float64(elapsed)*(1-share)/share).Round(time.Second))
	}
	switch {
	case cli.Interactive(os.Stderr):
		const cells = 20
		width, _ := cli.TerminalSize(os.Stderr)
		filled := int(share * cells)
		fmt.Fprint(os.Stderr, "\r"+cli.Truncate("["+strings.Repeat("#", filled)+strings.Repeat("-", cells-filled)+"] "+text, width-1)+"\x1b[K")
		p.onScreen = true
	case now.Sub(p.shown) >= progressEvery:
		p.shown = now
		cli.Tell("%s", strings.TrimSpace(text))
	}
}

// Tell prints a line in place of the bar.
func (p *Progress) Tell(format string, args ...any) {
	p.Clear()
	cli.Tell(format, args...)
}

// Clear removes the bar.
func (p *Progress) Clear() {
	if p.onScreen {
		fmt.Fprint(os.Stderr, "\r\x1b[K")
		p.onScreen = false
	}
}
