// Package storetest has stores for tests: a wrapper with faults, a small S3 server, a proxy that
// behaves like the stores of clouds, and the contract that every store fulfils.
package storetest

import (
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/vfs"
)

// NewMemory returns an empty store in memory. Its objects have no times.
func NewMemory() objstore.Store { return objstore.NewDir(vfs.NewMem(), "/") }

// A Kind is a kind of request.
type Kind string

// The kinds of requests.
const (
	Put    Kind = "put"
	Get    Kind = "get"
	List   Kind = "list"
	Delete Kind = "delete"
)

// ErrInjected is a temporary failure, for Fail and for hooks. A Put whose answer is lost returns it.
var ErrInjected = &objstore.Error{Problem: "the test has made the store fail", Remedy: "try again", Temporary: true}

// Faulty is a store with faults that any goroutine may switch at any time. A request is counted,
// delayed, held, and then failed or passed on.
type Faulty struct {
	inner objstore.Store

	mu       sync.Mutex
	counts   map[Kind]int
	delay    time.Duration
	released chan struct{} // nil unless the store hangs
	hanging  int
	failure  error
	hook     func(Kind, string) error
	loses    bool
}

// NewFaulty wraps a store. It has no faults at first.
func NewFaulty(s objstore.Store) *Faulty { return &Faulty{inner: s, counts: map[Kind]int{}} }

func (f *Faulty) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

// SetDelay makes each request wait before it has an effect.
func (f *Faulty) SetDelay(d time.Duration) { f.locked(func() { f.delay = d }) }

// Hang makes requests wait until Release, or until their contexts end.
func (f *Faulty) Hang() {
	f.locked(func() {
		if f.released == nil {
			f.released = make(chan struct{})
		}
	})
}

// Release ends Hang. The requests that still wait go on.
func (f *Faulty) Release() {
	f.locked(func() {
		if f.released != nil {
			close(f.released)
			f.released = nil
		}
	})
}

// Hanging returns the number of requests that wait for Release.
func (f *Faulty) Hanging() (n int) {
	f.locked(func() { n = f.hanging })
	return n
}

// Fail makes each request return err without an effect. nil ends that.
func (f *Faulty) Fail(err error) { f.locked(func() { f.failure = err }) }

// SetHook installs a function that is called before each request, with its name or prefix. The
// request fails with the function's error. The function may block, and may call the store.
func (f *Faulty) SetHook(hook func(kind Kind, name string) error) {
	f.locked(func() { f.hook = hook })
}

// LoseAnswers makes each Put return ErrInjected after it has written its object.
func (f *Faulty) LoseAnswers(on bool) { f.locked(func() { f.loses = on }) }

// Count returns the number of requests of a kind that have begun.
func (f *Faulty) Count(kind Kind) (n int) {
	f.locked(func() { n = f.counts[kind] })
	return n
}

func (f *Faulty) begin(ctx context.Context, kind Kind, name string) (err error) {
	var delay time.Duration
	f.locked(func() { f.counts[kind]++; delay = f.delay })
	if delay > 0 {
		if err := clock.Sleep(ctx, delay); err != nil {
			return err
		}
	}
	f.mu.Lock()
	if released := f.released; released != nil {
		f.hanging++
		f.mu.Unlock()
		select {
		case <-released:
		case <-ctx.Done():
		}
		f.mu.Lock()
		f.hanging--
	}
	failure, hook := f.failure, f.hook
	f.mu.Unlock()
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case failure == nil && hook != nil:
		return hook(kind, name)
	}
	return failure
}

// Put implements store.Store.
func (f *Faulty) Put(ctx context.Context, name string, data []byte) (err error) {
	if err = f.begin(ctx, Put, name); err == nil {
		err = f.inner.Put(ctx, name, data)
	}
	f.locked(func() {
		if err == nil && f.loses {
			err = ErrInjected
		}
	})
	return err
}

// Get implements store.Store.
func (f *Faulty) Get(ctx context.Context, name string, dst []byte, limit int) ([]byte, error) {
	if err := f.begin(ctx, Get, name); err != nil {
		return dst, err
	}
	return f.inner.Get(ctx, name, dst, limit)
}

// List implements store.Store.
func (f *Faulty) List(ctx context.Context, prefix string, each func(objstore.Object) error) error {
	if err := f.begin(ctx, List, prefix); err != nil {
		return err
	}
	return f.inner.List(ctx, prefix, each)
}

// Delete implements store.Store.
func (f *Faulty) Delete(ctx context.Context, name string) error {
	if err := f.begin(ctx, Delete, name); err != nil {
		return err
	}
	return f.inner.Delete(ctx, name)
}

func (f *Faulty) String() string { return f.inner.String() }
