package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// NamesPerRequest is the size of a batch. A broker closes the connection if a request has more
// than 65,536 names, or its response more than 64 MiB.
const NamesPerRequest = 1000

// bytesPerRequest limits the total length of the names in a batch. A broker refuses a query for a
// report that has too many commas, so the limit is low enough even for names that consist of them.
const bytesPerRequest = 48_000

// InBatches calls ask for successive parts of names, and returns the first error. It continues
// after a failed batch, because the failure may concern one coordinator only. It stops when ctx
// ends, or when the failed batches together have taken cl.Timeout.
func (cl *Cluster) InBatches(ctx context.Context, names []string, ask func(batch []string) error) (first error) {
	var lost time.Duration
	for len(names) > 0 && (first == nil || lost < cl.Timeout) {
		if ctx.Err() != nil {
			return cmp.Or(first, ctx.Err())
		}
		n, bytes := 1, len(names[0])
		for n < min(NamesPerRequest, len(names)) && bytes+1+len(names[n]) <= bytesPerRequest {
			bytes += 1 + len(names[n])
			n++
		}
		began := time.Now()
		if err := ask(names[:n:n]); err != nil {
			first = cmp.Or(first, err)
			// A non-retriable Kafka error comes at once, so it does not count against the timeout.
			if kafka, ok := errors.AsType[*kerr.Error](err); !ok || kafka.Retriable {
				lost += time.Since(began)
			}
		}
		names = names[n:]
	}
	return first
}
