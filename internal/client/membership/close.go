package membership

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/base/clock"
)

// pingInterval is the time between two checks of the cluster while Close waits.
const pingInterval = 500 * time.Millisecond

// Close leaves the group and closes the client. abort must cancel the context of the client. Close
// gives up after the limit, or as soon as a ping fails at each broker, because the client would keep
// dialling a cluster that has stopped.
func Close(kc *kgo.Client, limit time.Duration, abort func()) {
	defer abort()
	defer time.AfterFunc(limit, abort).Stop()
	closing, closed := context.WithCancel(context.Background())
	go func() { kc.CloseAllowingRebalance(); closed() }()
	for clock.Sleep(closing, pingInterval) == nil {
		if kc.Ping(closing) != nil {
			abort()
		}
	}
}
