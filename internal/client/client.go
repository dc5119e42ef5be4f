// Package client has the connections to a running cluster, and the queries that the commands and
// the console share. It works with any Kafka broker. It prints nothing, and its errors name no
// remedy.
package client

import (
	"context"
	"errors"
	"net"
	"os"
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

// RetryUntilReady repeats a request while its error is retriable, as it is just after the start of a
// broker. It also repeats a request once if it may have gone to a dead seed, because franz-go sends
// the next lookup of a coordinator to a listed broker.
//
// Attempts normally have no deadline, so that a transfer on a slow link can outlast the timeout. The
// exception is an attempt that is unlikely to end in time: if the previous one took longer than the
// time that is left, it is cancelled at the timeout.
func RetryUntilReady[T any](ctx context.Context, cl *Cluster, ask func(context.Context) (T, error)) (T, error) {
	deadline := time.Now().Add(cl.Timeout)
	limited, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	pause := clock.Backoff{First: 10 * time.Millisecond, Longest: 500 * time.Millisecond}
	began := time.Now()
	response, err := ask(ctx)
	for wasDown := false; ; {
		kafka, ok := errors.AsType[*kerr.Error](err)
		isRetriable := ok && kafka.Retriable && kafka != kerr.UnknownTopicOrPartition
		if !isRetriable && (wasDown || !mayBeDeadSeed(err)) {
			return response, err
		}
		wasDown = !isRetriable
		if time.Since(began) > time.Until(deadline) {
			ctx = limited
		}
		if pause.Sleep(limited) != nil {
			return response, err
		}
		began = time.Now()
		next, failed := ask(ctx)
		if failed != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return response, err // this error names the cause
		}
		response, err = next, failed
	}
}

// mayBeDeadSeed reports whether a dial has failed for an unknown name or a firewall's rule, and may have gone
// to a seed. After other failed dials the client library asks another broker by itself.
func mayBeDeadSeed(err error) bool {
	if shards, ok := errors.AsType[*kadm.ShardErrors](err); ok && len(shards.Errs) > 0 {
		return shards.Errs[0].Broker.NodeID < 0 && mayBeDeadSeed(shards.Errs[0].Err)
	}
	dns, ok := errors.AsType[*net.DNSError](err)
	return Is(err, Unreachable) && ((ok && dns.IsNotFound) || errors.Is(err, os.ErrPermission))
}
