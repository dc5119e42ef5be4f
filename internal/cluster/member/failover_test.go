package member

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitEndsWithTheFailoverOrAtItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w failoverWait
		for _, failover := range []time.Duration{10 * failoverPoll, time.Hour, 30 * failoverPoll} {
			began, waited := time.Now(), make(chan time.Duration)
			for range 2 {
				w.add(func() bool { return time.Since(began) < failover }, func() { waited <- time.Since(began) })
			}
			for range 2 {
				if got, want := <-waited, min(failover, failoverWithin); got != want {
					t.Errorf("a call waited %v, want %v", got, want)
				}
			}
		}
	})
}
