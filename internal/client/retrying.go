package client

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Retrying returns a broker to which a request is sent again after a broken connection. The
// cancellation of any request breaks its connection, so such an error says nothing about the broker.
// Unlike with kgo.Broker.RetriableRequest, a broker that refuses connections fails at once.
func Retrying(broker kmsg.Requestor) kmsg.Requestor { return retrying{broker} }

type retrying struct{ broker kmsg.Requestor }

func (r retrying) Request(ctx context.Context, request kmsg.Request) (kmsg.Response, error) {
	const mostAttempts = 3
	for attempt := 1; ; attempt++ {
		response, err := r.broker.Request(ctx, request)
		if err == nil || ctx.Err() != nil || attempt == mostAttempts || Classify(err).Kind != Other {
			return response, err
		}
	}
}
