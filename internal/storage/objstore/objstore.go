// Package objstore is the interface to a bucket of objects. An object is written and read whole, and
// it never grows. A store does not retry: its callers use Watch or Retry.
package objstore

import (
	"context"
	"errors"
	"time"
)

// A Store holds objects below one prefix. Names are relative to it and have slashes between their
// parts. A Store is safe for concurrent use.
type Store interface {
	// Put creates or replaces an object. Readers see all of it or nothing, and it is durable and
	// intact when Put returns nil. After an error the object may still appear, also much later.
	Put(ctx context.Context, name string, data []byte) error
	// Get appends an object to dst. An object of more than limit bytes gives ErrTooLarge.
	Get(ctx context.Context, name string, dst []byte, limit int) ([]byte, error)
	// List calls f for each object whose name begins with prefix, in no particular order. It stops
	// at the first error of f and returns it.
	List(ctx context.Context, prefix string, f func(Object) error) error
	// Delete removes an object. A missing object is no error.
	Delete(ctx context.Context, name string) error
	// String returns the URL of the store. It contains no secret.
	String() string
}

// An Object is an entry of a list.
type Object struct {
	Name     string
	Size     int64
	Modified time.Time // time of the last change, by the clock of the store
	// StorageClass is the name that S3 has for it. It is "" in a store without classes.
	StorageClass string
}

// Archived reports whether the object has a storage class from which it must be restored before
// it can be read.
func (o Object) Archived() bool {
	return o.StorageClass == "GLACIER" || o.StorageClass == "DEEP_ARCHIVE"
}

var (
	// ErrNotFound means that the bucket exists and lacks the object. A missing bucket or directory is
	// another error.
	ErrNotFound = errors.New("the object does not exist")
	// ErrTooLarge means that an object is larger than its reader allows.
	ErrTooLarge = errors.New("the object is larger than expected")
)
