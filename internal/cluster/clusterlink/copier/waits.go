package copier

import (
	"context"
	"time"

	"github.com/millrace/millrace/replica"
)

// signal wakes one goroutine. Several notifications before its next wait count as one.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// wait returns false if the context or the time-out, which may be nil, ends before a notification.
func (s signal) wait(ctx context.Context, timeout <-chan time.Time) bool {
	select {
	case <-s:
		return ctx.Err() == nil
	case <-timeout:
	case <-ctx.Done():
	}
	return false
}

// semaphore limits the concurrent calls of run to its capacity.
type semaphore chan struct{}

func (s semaphore) run(ctx context.Context, f func() error) error {
	select {
	case s <- struct{}{}:
		defer func() { <-s }()
		return f()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// outcome carries the result of one asynchronous call. A nil outcome has succeeded.
type outcome chan error

// newCommit returns a waiter that reports to an outcome.
func newCommit() (*replica.AckWaiter, outcome) {
	result := make(outcome, 1)
	return &replica.AckWaiter{Done: func(_ *replica.AckWaiter, err error) { result <- err }}, result
}

func (o outcome) wait(ctx context.Context) error {
	if o == nil {
		return nil
	}
	select {
	case err := <-o:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
