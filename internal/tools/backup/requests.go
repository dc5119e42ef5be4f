package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/storage/objstore"
)

const (
	firstBackOff, maxBackOff = 100 * time.Millisecond, 5 * time.Second
	// slowestRate gives a request more time for its bytes, in bytes per second.
	slowestRate = 256 << 10
	// firstAttempts limits the attempts while the store has never responded, because its address is
	// probably wrong then.
	firstAttempts = 3
	// parallelRequests is the number of objects that are written, read or deleted at once.
	parallelRequests = 16
)

// requests sends requests to a folder of a bucket, with deadlines and retries.
type requests struct {
	store objstore.Store
	*session
}

// session is the state that all requests of a command share.
type session struct {
	bucket *Bucket
	// ctx also ends when a request has used up its time, so that the others do not wait as long.
	ctx       context.Context
	cancel    context.CancelCauseFunc
	responded atomic.Bool
	noted     sync.Once
}

func newRequests(ctx context.Context, b *Bucket) *requests {
	s := &session{bucket: b}
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	return &requests{b.Store, s}
}

// in returns the requests to a folder below this one.
func (r *requests) in(folder string) *requests {
	return &requests{objstore.Sub(r.store, folder), r.session}
}

// try repeats a request that moves about so many bytes. The request may call progressed to get its
// time anew.
func (r *requests) try(bytes int64, request func(ctx context.Context, progressed func()) error) error {
	began, limit := time.Now(), r.bucket.Timeout+time.Duration(min(bytes, maxManifestBytes)/slowestRate)*time.Second
	for attempt, backOff := 1, firstBackOff; r.ctx.Err() == nil; attempt, backOff = attempt+1, min(2*backOff, maxBackOff) {
		ctx, cancel := context.WithCancel(r.ctx)
		timer := time.AfterFunc(limit, cancel)
		err := request(ctx, func() { timer.Reset(limit) })
		timer.Stop()
		late := ctx.Err() != nil && errors.Is(err, context.Canceled)
		cancel()
		switch {
		case err != nil && r.ctx.Err() != nil:
			return context.Cause(r.ctx)
		case late:
			err = &objstore.Error{Problem: fmt.Sprintf("%s has not responded within %v", r.bucket.Store, limit),
				Remedy: "check the endpoint, the network and the server, or raise --timeout"}
			limit *= 2 // the size of a manifest is not known
		case !objstore.Temporary(err):
			r.responded.Store(true)
			return err
		}
		if attempt > 1 && time.Since(began) > r.bucket.Timeout || attempt >= firstAttempts && !r.responded.Load() {
			r.cancel(err)
			break
		}
		if e, ok := errors.AsType[*objstore.Error](err); ok && (late || attempt == firstAttempts) {
			r.noted.Do(func() { r.bucket.Note(e.Problem + "; trying again") })
		}
		_ = clock.Sleep(r.ctx, backOff) // the loop checks the context
	}
	return context.Cause(r.ctx)
}

func (r *requests) put(name string, data []byte) error {
	return r.try(int64(len(data)), func(ctx context.Context, _ func()) error { return r.store.Put(ctx, name, data) })
}

// get appends an object of about the expected size to dst. A missing one gives fs.ErrNotExist.
func (r *requests) get(name string, dst []byte, expected, limit int64) (whole []byte, err error) {
	whole = dst
	err = r.try(expected, func(ctx context.Context, _ func()) (err error) {
		whole, err = r.store.Get(ctx, name, dst, int(limit))
		return err
	})
	if errors.Is(err, objstore.ErrNotFound) {
		err = fs.ErrNotExist
	}
	return whole, err
}

func (r *requests) remove(name string) error {
	return r.try(0, func(ctx context.Context, _ func()) error { return r.store.Delete(ctx, name) })
}

// list returns the objects with a prefix, by name.
func (r *requests) list(prefix string) (objects map[string]objstore.Object, err error) {
	err = r.try(0, func(ctx context.Context, progressed func()) error {
		objects = map[string]objstore.Object{}
		return r.store.List(ctx, prefix, func(o objstore.Object) error {
			objects[o.Name] = o
			progressed()
			return nil
		})
	})
	return objects, err
}

// has reports whether the name of an object begins with a prefix.
func (r *requests) has(prefix string) (bool, error) {
	err := r.try(0, func(ctx context.Context, _ func()) error {
		return r.store.List(ctx, prefix, func(objstore.Object) error { return errFound })
	})
	if err == errFound {
		return true, nil
	}
	return false, err
}

func (r *requests) folders() (names []string, err error) {
	err = r.try(0, func(ctx context.Context, _ func()) (err error) {
		names, err = objstore.Folders(ctx, r.store, "")
		return err
	})
	return names, err
}

// inParallel calls do for the items, on parallelRequests goroutines. It stops after an error.
func inParallel[T any](items []T, do func(T) error) error {
	var next atomic.Int64
	var first atomic.Pointer[error]
	var workers sync.WaitGroup
	for range min(len(items), parallelRequests) {
		workers.Go(func() {
			for i := next.Add(1); i <= int64(len(items)) && first.Load() == nil; i = next.Add(1) {
				if err := do(items[i-1]); err != nil {
					first.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	workers.Wait()
	if err := first.Load(); err != nil {
		return *err
	}
	return nil
}
