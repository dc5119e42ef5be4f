// Package copying has what the commands that copy replicas share: the flag --throttle, and the display
// of their progress.
package copying

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/ops/moves"
	"github.com/millrace/millrace/internal/ops/progress"
)

// linesEvery is the time between two lines of progress outside of a terminal.
const linesEvery = 10 * time.Second

// Display returns a func that shows the events of an operation on stderr. The copies are a bar on a
// terminal, and lines elsewhere.
func Display() progress.Func {
	var line cli.ProgressLine
	var shownAfter time.Duration // running time of the present copies when they were last shown
	return func(e progress.Event) {
		switch {
		case e.Message != "":
			line.Clear()
			cli.Tell("%s", e.Message)
		case e.Copies == nil:
			line.Clear()
			shownAfter = 0
		case cli.Interactive(os.Stderr):
			const cells = 20
			filled := int(e.Copies.Share() * cells)
			line.Show("[" + strings.Repeat("#", filled) + strings.Repeat("-", cells-filled) + "] " + describe(e.Copies))
		case e.Copies.Elapsed-shownAfter >= linesEvery:
			shownAfter = e.Copies.Elapsed
			line.Show(strings.TrimSpace(describe(e.Copies)))
		}
	}
}

func describe(t *progress.Totals) string {
	share := t.Share()
	line := fmt.Sprintf("%3.0f%%  %s of %s", 100*share, cli.SizeOf(t.DoneBytes), cli.SizeOf(t.Bytes))
	if t.Replicas > 0 {
		line += fmt.Sprintf(", %d of %s", t.DoneReplicas, cli.Counted(t.Replicas, "replica"))
	}
	if share > 0.01 && share < 1 && t.Elapsed > 3*time.Second {
		line += fmt.Sprintf(", %s left", time.Duration(float64(t.Elapsed)*(1-share)/share).Round(time.Second))
	}
	return line
}

// Takes continues a sentence on a throttle with the time that some bytes need at that rate. It is
// empty for less than a second.
func Takes(bytes, rate int64) string {
	seconds := min(bytes/rate, 1<<32)
	if seconds == 0 {
		return ""
	}
	return fmt.Sprintf(", which takes about %s or more", time.Duration(seconds)*time.Second)
}

// Change formats a value before and after a plan.
func Change(before, after string) string {
	if before == after {
		return before
	}
	return before + " -> " + after
}

// Cancelled describes the result of --cancel.
func Cancelled(c *moves.Cancellation) string {
	cancel, remove := "cancelled", "removed"
	if !c.Applied {
		cancel, remove = "would cancel", "would remove"
	}
	line := "no move is in progress"
	if n := len(c.Moves) + len(c.DiskMoves); n > 0 {
		line = cancel + " " + cli.Counted(n, "move")
	}
	if c.Throttle {
		line += "; " + remove + " the throttle"
	}
	if c.Cordon {
		line += "; " + remove + " the cordon"
	}
	return line
}
