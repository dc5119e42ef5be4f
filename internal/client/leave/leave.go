// Package leave closes the clients of group members without a long wait for a stopped cluster.
package leave

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
)

// checkInterval is the time between two checks of the cluster.
const checkInterval = 500 * time.Millisecond

// Close leaves the group and closes the client. abort must cancel the context of the client. Close
// gives up after the limit, or as soon as the cluster has stopped.
func Close(kc *kgo.Client, limit time.Duration, abort func()) {
	defer abort()
	ctx, cancel := WhileClusterRuns(kc, limit)
	defer cancel()
	context.AfterFunc(ctx, abort)
	kc.CloseAllowingRebalance()
}

// WhileClusterRuns returns a context for the last requests to a coordinator. It ends after the limit,
// or as soon as the cluster has stopped, because the client would keep dialling it.
func WhileClusterRuns(kc *kgo.Client, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	go func() {
		for clock.Sleep(ctx, checkInterval) == nil {
			if haveStopped(ctx, kc) {
				cancel()
			}
		}
	}()
	return ctx, cancel
}

// haveStopped reports whether all brokers that the cluster has listed are stopped. The coordinator is one of
// them, so other seeds do not matter. A stopped broker refuses connections, and a proxy in front of it closes
// them. A reset or a timeout may be a short fault of the network.
func haveStopped(ctx context.Context, kc *kgo.Client) bool {
	for _, broker := range kc.DiscoveredBrokers() {
		request := kmsg.NewPtrMetadataRequest()
		request.Topics = []kmsg.MetadataRequestTopic{} // nil would ask for all
		_, err := broker.Request(ctx, request)
		_, isClosed := errors.AsType[*kgo.ErrFirstReadEOF](err)
		isTemporary := kgo.IsRetryableBrokerErr(err) || errors.Is(err, syscall.ECONNRESET) // a dial can be reset, too
		if !isClosed && (err == nil || isTemporary) {
			return false
		}
	}
	return true
}
