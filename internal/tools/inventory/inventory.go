// Package inventory compares a bucket with the lists of a cluster. It finds the folders that are
// still used, and the objects that are missing or unused. It changes nothing.
package inventory

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/meta"
)

// A Bucket is a store with the limits of a command.
type Bucket struct {
	Store objstore.Store
	// Timeout is the time for which a request that fails is repeated, and for which its bytes may
	// stand still.
	Timeout time.Duration
	Note    func(text string) // gets sentences about requests that are repeated
	// ReadData makes Verify download all parts, and compare their checksums.
	ReadData bool

	noted sync.Once
}

// try repeats a request after a temporary failure.
func (b *Bucket) try(ctx context.Context, request func(context.Context) error) error {
	return objstore.Retry(ctx, b.Store, b.Timeout, func(text string) { b.noted.Do(func() { b.Note(text) }) }, request)
}

// list calls each for the objects with a prefix. It calls reset before each attempt.
func (b *Bucket) list(ctx context.Context, prefix string, reset func(), each func(objstore.Object)) error {
	return b.try(ctx, func(ctx context.Context) error {
		reset()
		return b.Store.List(ctx, prefix, func(o objstore.Object) error {
			each(o)
			return nil
		})
	})
}

func (b *Bucket) get(ctx context.Context, name string, limit int) (data []byte, err error) {
	err = b.try(ctx, func(ctx context.Context) (err error) {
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
