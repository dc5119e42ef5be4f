// Package inventory compares a bucket with the lists of a cluster. It finds the folders that are
// still used, and the objects that are missing or unused. It changes nothing.
package inventory

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/meta"
)

// A Bucket is a store with the limits of a command.
type Bucket struct {
	Store objstore.Store
	// Timeout is the time that a request may take. A list gets it anew with each object.
	Timeout time.Duration
	Note    func(text string) // gets sentences about requests that are repeated
}

const (
	attempts   = 3
	retryAfter = 200 * time.Millisecond
)

// try repeats a request after a temporary failure. The request calls progressed to get its time anew.
func (b *Bucket) try(ctx context.Context, request func(ctx context.Context, progressed func()) error) error {
	for attempt := 1; ; attempt++ {
		limited, cancel := context.WithCancel(ctx)
		timer := time.AfterFunc(b.Timeout, cancel)
		err := request(limited, func() { timer.Reset(b.Timeout) })
		late := !timer.Stop()
		cancel()
		switch {
		case err == nil || ctx.Err() != nil:
			return ctx.Err()
		case late:
			return &objstore.Error{Problem: fmt.Sprintf("%s has not responded within %v", b.Store, b.Timeout),
				Remedy: "check the endpoint, the network and the server, or raise --timeout"}
		case !objstore.Temporary(err) || attempt == attempts:
			return err
		}
		_ = clock.Sleep(ctx, retryAfter) // the next attempt checks the context
	}
}

// list calls each for the objects with a prefix. It calls reset before each attempt.
func (b *Bucket) list(ctx context.Context, prefix string, reset func(), each func(objstore.Object)) error {
	return b.try(ctx, func(ctx context.Context, progressed func()) error {
		reset()
		return b.Store.List(ctx, prefix, func(o objstore.Object) error {
			progressed()
			each(o)
			return nil
		})
	})
}

func (b *Bucket) get(ctx context.Context, name string, limit int) (data []byte, err error) {
	err = b.try(ctx, func(ctx context.Context, _ func()) (err error) {
		data, err = b.Store.Get(ctx, name, nil, limit)
		return err
	})
	return data, err
}

// ErrNoMark means that a bucket is not the one in which the cluster has its segments.
var ErrNoMark = errors.New("it is not the bucket in which this cluster has its segments")

// CheckMark returns an error with ErrNoMark in its chain if the bucket lacks the mark of a cluster
// with segments.
func (b *Bucket) CheckMark(ctx context.Context, im *meta.Image) error {
	if im.RemoteSegments() == 0 || im.BucketMark() == "" {
		return nil
	}
	_, err := b.get(ctx, im.BucketMark(), 1<<20)
	if errors.Is(err, objstore.ErrNotFound) {
		return fmt.Errorf("%s lacks the object %s, so %w", b.Store, im.BucketMark(), ErrNoMark)
	}
	return err
}
