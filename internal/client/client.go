// Package client has the connections to a running cluster, and the queries that the commands and
// the console share. It works with any Kafka broker. It prints nothing, and its errors name no
// remedy.
package client

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
)

// Cluster is a connection with the queries of this package.
type Cluster struct {
	*kadm.Client
	Raw      *kgo.Client
	Timeout  time.Duration
	Security *Security // nil: neither TLS nor a login
	// ReadCommitted makes Bounds and Resolve end at the last stable offset of each partition.
	ReadCommitted bool
	// Note gets a sentence for the user if the result of a query may be incomplete. It may be nil.
	Note func(sentence string)

	source kmsg.Requestor // the broker for queries of the metadata; nil: any
}

// RetryUntilReady repeats a request while the error is retriable, as for a moment after the start
// of a broker.
func RetryUntilReady[T any](ctx context.Context, cl *Cluster, ask func() (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	pause := clock.Backoff{First: 10 * time.Millisecond, Longest: 500 * time.Millisecond}
	for {
		response, err := ask()
		var kafka *kerr.Error
		if err == nil || !errors.As(err, &kafka) || !kafka.Retriable || kafka == kerr.UnknownTopicOrPartition {
			return response, err
		}
		if pause.Sleep(ctx) != nil {
			return response, err
		}
	}
}
