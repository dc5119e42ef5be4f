package client_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/client"
)

func TestOnlyARepetitionOfASlowFailureEndsWithTheTimeout(t *testing.T) {
	for _, c := range []struct {
		name          string
		first, second time.Duration // the first attempt fails, and the second one succeeds
		want          error
		ends          time.Duration
	}{
		{"the library repeats the request itself", 13 * time.Second, 13 * time.Second, kerr.CoordinatorNotAvailable, 15 * time.Second},
		{"the coordinator returns in time", 13 * time.Second, time.Second, nil, 14 * time.Second},
		{"the response needs long on a slow link", time.Second, time.Minute, nil, 61 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			_, err := client.RetryUntilReady(t.Context(), &client.Cluster{Timeout: 15 * time.Second}, func(ctx context.Context) (bool, error) {
				if time.Since(began) > 0 {
					return true, clock.Sleep(ctx, c.second)
				}
				time.Sleep(c.first)
				return false, kerr.CoordinatorNotAvailable
			})
			if took := time.Since(began).Round(time.Second); err != c.want || took != c.ends {
				t.Errorf("%s: error %v after %s", c.name, err, took)
			}
		})
	}
}
