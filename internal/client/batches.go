package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// NamesPerRequest is the usual size of a batch. A broker closes the connection if a request has more
// than 65,536 names, or its response more than 64 MiB.
const NamesPerRequest = 1000

// bytesPerRequest limits the names of a batch. It is below the number of commas that a query for a
// report may have.
const bytesPerRequest = 48_000

// InBatches calls ask for successive parts of names, and returns the first error. A failed batch does
// not end the others, because it may concern one coordinator only. But all failed batches together get
// one time-out, so the remaining names are not asked for after that, nor after ctx has ended.
func (cl *Cluster) InBatches(ctx context.Context, names []string, size int, ask func(batch []string) error) (first error) {
	var lost time.Duration
	for len(names) > 0 && (first == nil || lost < cl.Timeout) {
		if ctx.Err() != nil {
			return cmp.Or(first, ctx.Err())
		}
		n, bytes := 1, len(names[0])
		for n < min(size, len(names)) && bytes+1+len(names[n]) <= bytesPerRequest {
			bytes += 1 + len(names[n])
			n++
		}
		began := time.Now()
		if err := ask(names[:n:n]); err != nil {
			first = cmp.Or(first, err)
			// A final refusal is a response, and has not waited for anything.
			if kafka, ok := errors.AsType[*kerr.Error](err); !ok || kafka.Retriable {
				lost += time.Since(began)
			}
		}
		names = names[n:]
	}
	return first
}
