// Package retry repeats requests while a node restarts or a controller is elected.
package retry

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops/problem"
)

// Patience returns the time for which a long command waits for a controller or a node that is away.
func Patience(cl *client.Cluster) time.Duration { return 4 * cl.Timeout }

// Get is like Do for an attempt with a result. It returns the result of the last attempt.
func Get[T any](ctx context.Context, cl *client.Cluster, attempt func(context.Context) (T, error)) (result T, err error) {
	err = Do(ctx, cl, func(ctx context.Context) error {
		result, err = attempt(ctx)
		return err
	})
	return result, err
}

// Do repeats an attempt while it fails for a reason that a restart or an election explains. The
// attempt must be safe to repeat.
func Do(ctx context.Context, cl *client.Cluster, attempt func(context.Context) error) error {
	pause := clock.Backoff{First: 50 * time.Millisecond, Longest: time.Second}
	for begin := time.Now(); ; {
		one, cancel := context.WithTimeout(ctx, cl.Timeout)
		err := attempt(one)
		cancel()
		var kafka *kerr.Error
		final := problem.HasCode(err) || (errors.As(err, &kafka) && !kafka.Retriable) || client.IsUnsupported(err)
		if err == nil || final || time.Since(begin) > Patience(cl) {
			return err
		}
		if err := pause.Sleep(ctx); err != nil {
			return err
		}
	}
}
