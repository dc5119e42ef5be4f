package objstore_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/objstore/storetest"
)

func TestARequestEndsOnlyWhenNoBytesMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		err := objstore.Watch(t.Context(), storetest.NewMemory(), 10*time.Second, func(ctx context.Context) error {
			for range 100 {
				time.Sleep(9 * time.Second)
				objstore.Moved(ctx)
			}
			return clock.Sleep(ctx, time.Hour)
		})
		if took := time.Since(began); took != 910*time.Second || !objstore.Temporary(err) {
			t.Errorf("the request ends after %v with %v", took, err)
		}
	})
}

// A proxy takes 8 MiB at once, and needs 100 s to pass them on.
func TestTheTimeForHiddenBuffersGrows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var drain objstore.Drain
		var got []time.Duration
		for _, needs := range []time.Duration{100, 100, 100, 1, 100} {
			began := time.Now()
			_ = objstore.Watch(t.Context(), storetest.NewMemory(), 10*time.Second, func(ctx context.Context) error { // the time shows the result
				defer drain.Begin(ctx, 8<<20)()
				return clock.Sleep(ctx, needs*time.Second)
			})
			got = append(got, time.Since(began)/time.Second)
		}
		if want := []time.Duration{42, 74, 100, 1, 42}; !slices.Equal(got, want) {
			t.Errorf("the requests take %d seconds, want %d", got, want)
		}
	})
}

func TestARequestIsRepeatedForTheWholeTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 30 * time.Second
		for outage, want := range map[time.Duration]error{timeout - time.Second: nil, timeout + time.Second: storetest.ErrInjected} {
			began, notes := time.Now(), 0
			err := objstore.Retry(t.Context(), storetest.NewMemory(), timeout, func(string) { notes++ }, func(context.Context) error {
				if time.Since(began) < outage {
					return storetest.ErrInjected
				}
				return nil
			})
			if !errors.Is(err, want) || time.Since(began) != timeout || notes != 1 {
				t.Errorf("an outage of %v gives %v and %d notes after %v", outage, err, notes, time.Since(began))
			}
		}
	})
}
