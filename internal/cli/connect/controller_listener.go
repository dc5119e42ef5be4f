package connect

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/cli"
)

// checkNotControllers returns an error if the addresses are those of controller listeners. Such a
// listener responds, but names no broker. Other clients cause no request.
func (f *Flags) checkNotControllers(ctx context.Context, raw *kgo.Client) error {
	if len(raw.DiscoveredBrokers()) > 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, f.Timeout)
	defer cancel()
	response, err := kmsg.NewPtrDescribeClusterRequest().RequestWith(ctx, raw)
	if err != nil || response.ErrorCode != kerr.MismatchedEndpointType.Code {
		return nil // the command reports what it misses
	}
	return cli.NewFailure(cli.ExitFailed, "controller_listener", strings.Join(f.Brokers, ",")+" is a controller listener, which serves only other nodes",
		"use the listener for clients of a broker with -b HOST:PORT")
}
