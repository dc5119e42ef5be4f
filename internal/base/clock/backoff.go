package clock

import (
	"context"
	"time"
)

// Backoff makes the pauses between attempts. Each pause is twice as long as the one before, up to
// Longest.
type Backoff struct {
	First, Longest time.Duration

	last time.Duration // 0 before the first pause
}

// Sleep waits for the next pause. If the context ends first, Sleep returns its error at once.
func (b *Backoff) Sleep(ctx context.Context) error {
	b.last = min(max(2*b.last, b.First), b.Longest)
	return Sleep(ctx, b.last)
}

// Reset makes the next pause the shortest again.
func (b *Backoff) Reset() { b.last = 0 }
