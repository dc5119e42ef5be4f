package objstore

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/base/clock"
)

// A request has no deadline, because any number of requests may share a link of any speed. It ends
// when its bytes have stopped moving. The stores report their progress through the context.

// A watch cancels one request unless its time is renewed.
type watch struct {
	timer    *time.Timer
	patience time.Duration
}

type watchKey struct{}

// Watch runs a request to s, and cancels it when no bytes have moved for the time patience. The
// error is then temporary.
func Watch(ctx context.Context, s Store, patience time.Duration, request func(context.Context) error) error {
	watched, cancel := context.WithCancel(ctx)
	defer cancel()
	w := &watch{timer: time.AfterFunc(patience, cancel), patience: patience}
	defer w.timer.Stop()
	err := request(context.WithValue(watched, watchKey{}, w))
	if ctx.Err() != nil || watched.Err() == nil || !errors.Is(err, context.Canceled) {
		return err
	}
	subject := s.String()
	if silent, ok := errors.AsType[*SilenceError](err); ok {
		subject = silent.Subject
	}
	return &Error{Problem: fmt.Sprintf("%s has not responded within %v", subject, patience),
		Remedy: "check the endpoint, the network and the server; a command waits longer with --timeout", Temporary: true, Stalled: true}
}

// Moved reports that bytes of the request with this context have moved.
func Moved(ctx context.Context) { renew(ctx, 0) }

func renew(ctx context.Context, extra time.Duration) {
	if w, ok := ctx.Value(watchKey{}).(*watch); ok && ctx.Err() == nil {
		w.timer.Reset(max(w.patience, w.patience+extra)) // the sum may overflow
	}
}

const (
	// drainRate is the speed in bytes per second that a Drain assumes at first.
	drainRate = 256 << 10
	// maxDrainDoublings limits the time of a Drain to that of 16 KiB per second.
	maxDrainDoublings = 4
)

// A Drain gives time to bytes that move where a store cannot see them: from the buffer of a proxy,
// or from the page cache to a share. The time doubles after each request for which it was too short.
type Drain struct{ doublings atomic.Int32 }

// Begin reports that a request has handed over its last byte. The caller calls end after the wait.
func (d *Drain) Begin(ctx context.Context, bytes int64) (end func()) {
	began := time.Now()
	doublings := d.doublings.Load()
	least := time.Duration(bytes/drainRate) * time.Second
	renew(ctx, least<<doublings)
	return func() {
		switch {
		case least == 0: // a small object shows nothing about the speed
		case ctx.Err() != nil:
			d.doublings.CompareAndSwap(doublings, min(doublings+1, maxDrainDoublings))
		case time.Since(began) < least/4:
			d.doublings.Store(0)
		}
	}
}

const (
	firstBackOff = 100 * time.Millisecond
	maxBackOff   = 5 * time.Second
	// quietAttempts is the number of failed attempts that Retry does not report.
	quietAttempts = 2
)

// Retry runs the request of a command with Watch. After a temporary failure it repeats the request
// for the time timeout. It calls note at most once, when the user should learn why the command waits.
func Retry(ctx context.Context, s Store, timeout time.Duration, note func(text string), request func(context.Context) error) error {
	var firstFailure time.Time
	backOff := firstBackOff
	for attempt := 1; ctx.Err() == nil; attempt++ {
		err := Watch(ctx, s, timeout, request)
		if err != nil && ctx.Err() != nil {
			break
		}
		if !Temporary(err) {
			return err
		}
		if attempt == 1 {
			firstFailure = time.Now()
		}
		left := timeout - time.Since(firstFailure)
		if left <= 0 {
			return err
		}
		if e, ok := errors.AsType[*Error](err); ok && note != nil && (e.Stalled || attempt > quietAttempts) {
			note(e.Problem + "; trying again")
			note = nil
		}
		_ = clock.Sleep(ctx, min(backOff, left)) // the loop checks the context
		backOff = min(2*backOff, maxBackOff)
	}
	return context.Cause(ctx)
}
