package groupinfo

import (
	"context"
	"errors"
	"syscall"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
)

// Ping is the result of PingCoordinator.
type Ping struct {
	Err error // nil if the coordinator has responded
	// IsDown means that the group has no coordinator, or that the coordinator refuses the member. After
	// other errors, such as a timeout or a failed DNS lookup, heartbeats may still get through.
	IsDown bool
}

// PingCoordinator checks the coordinator of a group. member is the client that has joined the group.
func PingCoordinator(ctx context.Context, cl *client.Cluster, member *kgo.Client, group string) Ping {
	request := kmsg.NewPtrApiVersionsRequest()
	request.ClientSoftwareName, request.ClientSoftwareVersion = "millrace", "1"
	_, id, err := askCoordinator(ctx, cl, group, request)
	if id < 0 {
		return Ping{err, client.Is(err, client.NoCoordinator)}
	}
	// A firewall or a draining proxy refuses only new connections, so try the one that carries the
	// heartbeats. Cancelling the request would close it, so only the member's own timeout applies.
	if errors.Is(err, syscall.ECONNREFUSED) {
		_, err = member.Broker(int(id)).Request(context.WithoutCancel(ctx), request)
	}
	return Ping{err, errors.Is(err, syscall.ECONNREFUSED)}
}
