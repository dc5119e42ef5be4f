// Package concurrent has helpers for goroutines that wait for the network. Unlike package work, it
// also builds for the platforms that have only the commands.
package concurrent

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Each calls do for the numbers below n, with at most limit calls at a time, and waits for them. It
// returns the first error, and begins no call after it.
func Each(n, limit int, do func(i int) error) error {
	var next atomic.Int64
	var first atomic.Pointer[error]
	var workers sync.WaitGroup
	for range min(n, limit) {
		workers.Go(func() {
			for i := int(next.Add(1)); i <= n && first.Load() == nil; i = int(next.Add(1)) {
				if err := do(i - 1); err != nil {
					first.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	workers.Wait()
	if err := first.Load(); err != nil {
		return *err
	}
	return nil
}

// Signal wakes one goroutine. Several notifications before its next wait count as one.
type Signal chan struct{}

// NewSignal returns a signal without a notification.
func NewSignal() Signal { return make(Signal, 1) }

// Notify ends the present or the next wait. It does not block.
func (s Signal) Notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// Wait returns false if the context or the time-out, which may be nil, ends before a notification.
func (s Signal) Wait(ctx context.Context, timeout <-chan time.Time) bool {
	select {
	case <-s:
		return ctx.Err() == nil
	case <-timeout:
	case <-ctx.Done():
	}
	return false
}

// Sleep waits for a time or for a notification. It returns false if the context has ended.
func (s Signal) Sleep(ctx context.Context, d time.Duration) bool {
	s.Wait(ctx, time.After(d))
	return ctx.Err() == nil
}
