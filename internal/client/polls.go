package client

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/client/stall"
)

// IsRetried reports whether an error of a poll is temporary, and the client keeps trying after it. A replica
// may repair a damaged batch, and a login that fails during the rotation of a secret may work again. The
// error of such a login comes from the client's metadata loop, so it concerns neither a topic nor the group.
// A fetch above the client's limit also fails without a topic, but is final. The monitor tells the two apart.
func IsRetried(monitor *stall.Monitor, e kgo.FetchError) bool {
	if e.Topic != "" {
		return errors.Is(e.Err, kerr.CorruptMessage)
	}
	_, isOfSession := errors.AsType[*kgo.ErrGroupSession](e.Err)
	hasEnded := errors.Is(e.Err, context.DeadlineExceeded) || errors.Is(e.Err, context.Canceled) || errors.Is(e.Err, kgo.ErrClientClosed)
	return !isOfSession && !hasEnded && !monitor.HasLargeFetch()
}

// HasOnlyRetriedErrors reports whether a poll has returned early without a result.
func HasOnlyRetriedErrors(monitor *stall.Monitor, fetches kgo.Fetches) bool {
	failed := fetches.Errors()
	isFinal := func(e kgo.FetchError) bool { return !IsRetried(monitor, e) }
	return len(failed) > 0 && fetches.NumRecords() == 0 && !slices.ContainsFunc(failed, isFinal)
}

// WithoutAdvice returns the cause of an undecodable batch without the client's advice for programmers.
func WithoutAdvice(err error) error {
	// The client has no exported error for this.
	if cause := errors.Unwrap(err); cause != nil && strings.Contains(err.Error(), ": unable to consume offset ") {
		return cause
	}
	return err
}
