package stall

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// NamingDials returns a broker whose error names the address if a request times out before its new
// connection has got a response. The client library returns only the error of the context then.
func NamingDials(broker kmsg.Requestor) kmsg.Requestor { return namingDials{broker} }

type namingDials struct{ broker kmsg.Requestor }

// dialingKey is the key of an *atomic.Pointer[string] in the context of a request. It holds the address
// to which the request is connecting, or nil.
type dialingKey struct{}

func (n namingDials) Request(ctx context.Context, request kmsg.Request) (kmsg.Response, error) {
	var dialing atomic.Pointer[string]
	response, err := n.broker.Request(context.WithValue(ctx, dialingKey{}, &dialing), request)
	if address := dialing.Load(); address != nil && errors.Is(err, context.DeadlineExceeded) {
		return nil, dialTimeout("tcp", *address)
	}
	return response, err
}

// noteDialing tells NamingDials about a dial. The caller withdraws the note when the broker responds or
// the connection fails. After the deadline that has no effect.
func noteDialing(ctx context.Context, address string) (withdraw func()) {
	dialing, ok := ctx.Value(dialingKey{}).(*atomic.Pointer[string])
	if !ok {
		return func() {}
	}
	dialing.Store(&address)
	return func() {
		if deadline, _ := ctx.Deadline(); time.Now().Before(deadline) {
			dialing.CompareAndSwap(&address, nil)
		}
	}
}

func dialTimeout(network, address string) error {
	return &net.OpError{Op: "dial", Net: network, Addr: unresolved(address), Err: os.ErrDeadlineExceeded}
}
