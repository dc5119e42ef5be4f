//go:build linux && !386 && !arm

package democmd

import (
	"fmt"
	"os"
	"time"

	"github.com/schollz/progressbar/v3"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/cli"
)

// progress shows the progress of a phase: a bar on a terminal, else a line every five seconds.
type progress struct {
	mode string // bar, plain or off
	out  *os.File
}

func newProgress(mode string, out *os.File) *progress {
	if mode == "auto" {
		mode = "plain"
		if cli.Interactive(out) {
			mode = "bar"
		}
	}
	return &progress{mode, out}
}

// done returns the finished share of a phase, from 0 to 1.
func done(b bench.Progress) float64 {
	if b.Total == 0 {
		return 0
	}
	return min(1, float64(b.Done)/float64(b.Total))
}

func (p *progress) phase(name string) func(bench.Progress) {
	switch p.mode {
	case "bar":
		const steps = 1000
		bar := progressbar.NewOptions(steps,
			progressbar.OptionSetWriter(p.out),
			progressbar.OptionSetWidth(30),
			progressbar.OptionSetPredictTime(false),
			progressbar.OptionSetElapsedTime(false),
			progressbar.OptionEnableColorCodes(cli.UseColours(p.out)),
			progressbar.OptionClearOnFinish(),
		)
		return func(b bench.Progress) {
			bar.Describe(fmt.Sprintf("%-24s %s records, %.0f MB/s", name, cli.Thousands(b.Records), megabytesPerSecond(b)))
			if b.Last {
				_ = bar.Finish()
				return
			}
			_ = bar.Set(int(done(b) * (steps - 1))) // only the last call finishes the bar
		}
	case "plain":
		var next time.Duration
		return func(b bench.Progress) {
			if b.Elapsed < next && !b.Last {
				return
			}
			next = b.Elapsed.Truncate(5*time.Second) + 5*time.Second
			share := done(b)
			if b.Last {
				share = 1
			}
			fmt.Fprintf(p.out, "%s: %.0f%%, %s records, %.0f MB/s\n", name, share*100, cli.Thousands(b.Records), megabytesPerSecond(b))
		}
	}
	return nil
}

func megabytesPerSecond(b bench.Progress) float64 {
	if b.Elapsed == 0 {
		return 0
	}
	return float64(b.Bytes) / 1e6 / b.Elapsed.Seconds()
}
