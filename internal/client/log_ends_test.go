package client_test

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/kafkatest"
)

func TestALeaderThatRefusesConnectionsDoesNotUseUpTheTimeout(t *testing.T) {
	const seed = "seed:9092"
	broker := kafkatest.Start(t).Addrs()[0]
	onlyTheSeed := func(ctx context.Context, network, address string) (net.Conn, error) {
		if address != seed {
			return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
		}
		return new(net.Dialer).DialContext(ctx, network, broker)
	}
	connect := func(options ...kgo.Opt) *kgo.Client {
		kc, err := kgo.NewClient(options...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(kc.Close)
		return kc
	}
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	if _, err := kadm.NewClient(connect(kgo.SeedBrokers(broker))).CreateTopic(ctx, 1, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	source := connect(kgo.SeedBrokers(seed), kgo.Dialer(onlyTheSeed), kgo.RequestRetries(1<<30), client.PollingLogEnds(time.Hour))
	end := fetch.LogEnds(ctx, source, []fetch.Epoch{{Topic: "t"}})[0]
	if !errors.Is(end.Err, syscall.ECONNREFUSED) || ctx.Err() != nil {
		t.Errorf("the log end has the error %v, and the context %v", end.Err, ctx.Err())
	}
}
