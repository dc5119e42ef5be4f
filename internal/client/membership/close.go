package membership

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/base/clock"
)

// pingInterval is the time between two checks of the cluster while Close waits.
const pingInterval = 500 * time.Millisecond

// Close leaves the group and closes the client. abort must cancel the context of the client. Close
// gives up after the limit, or as soon as a ping finds that the cluster has stopped, because the client
// would keep dialling it.
func Close(kc *kgo.Client, limit time.Duration, abort func()) {
	defer abort()
	defer time.AfterFunc(limit, abort).Stop()
	closing, closed := context.WithCancel(context.Background())
	go func() { kc.CloseAllowingRebalance(); closed() }()
	for clock.Sleep(closing, pingInterval) == nil {
		if hasStopped(kc.Ping(closing)) {
			abort()
		}
	}
}

// hasStopped takes the result of a ping, which fails only if no broker responds. A stopped broker refuses
// connections, and a proxy in front of it closes them. A reset or a timeout may be a short fault of the network.
func hasStopped(err error) bool {
	_, isClosed := errors.AsType[*kgo.ErrFirstReadEOF](err)
	mayPass := kgo.IsRetryableBrokerErr(err) || errors.Is(err, syscall.ECONNRESET) // a dial can be reset, too
	return isClosed || (err != nil && !mayPass)
}
