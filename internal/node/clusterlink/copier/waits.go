package copier

import (
	"context"

	"github.com/millrace/millrace/replica"
)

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
