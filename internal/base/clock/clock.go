// Package clock measures time in ms without the steps of the system's clock, and sleeps.
//
// A node has two times. Each argument called now is monotonic, and all time-outs, rates and pauses
// use it. Wall time comes from a func called Wall. It is used only for timestamps that are stored
// or sent, and for comparisons with such timestamps, as in retention.
package clock

import (
	"context"
	"time"
)

// Monotonic is a clock that begins at the wall time of its start. It stays equal to the wall time
// until the system's clock is set or the machine is suspended.
type Monotonic struct {
	start time.Time
}

// Start returns a clock that begins now.
func Start() Monotonic { return Monotonic{time.Now()} }

// Now returns the present time in ms.
func (c Monotonic) Now() int64 { return c.At(time.Now()) }

// At converts a result of time.Now to this clock.
func (c Monotonic) At(t time.Time) int64 { return c.start.Add(t.Sub(c.start)).UnixMilli() }

// Wall returns the time of the system's clock in ms since 1970.
func Wall() int64 { return time.Now().UnixMilli() }

// Sleep waits for a time. If the context ends first, Sleep returns its error at once.
func Sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
