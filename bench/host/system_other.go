//go:build !linux

package host

import (
	"errors"
	"runtime"
	"time"
)

// Other systems have no /proc. The figures that come from it are missing in the results.

func kernel() string         { return runtime.GOOS + " " + runtime.GOARCH }
func deviceOf(string) string { return "" }
func freeSpace(string) int64 { return 0 }
func measure(string) Costs   { return Costs{} }

func cpu(int) (time.Duration, error) { return 0, errors.ErrUnsupported }

// run notes how late a sleeping thread continues. Without a timer of the kernel this includes
// delays of the Go scheduler.
func (h *Hiccups) run() {
	for due := time.Now().Add(timerInterval); !h.quit.Load(); due = due.Add(timerInterval) {
		time.Sleep(time.Until(due))
		h.note(time.Now(), max(time.Since(due), 0))
	}
}
