package client

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client/stall"
)

// Target says to which brokers a client connects, and how.
type Target struct {
	Brokers  []string
	Timeout  time.Duration // the longest time without progress
	Security *Security
	Monitor  *stall.Monitor // watches the connections of the client; nil: one without failover
}

// Connect returns a client after a broker has responded, so that a wrong address is reported at
// once. For a login without a mechanism, it may set one in t.Security.
func (t Target) Connect(ctx context.Context, options ...kgo.Opt) (*kgo.Client, error) {
	if t.Monitor == nil {
		t.Monitor = stall.NewMonitor(t.Timeout, false)
	}
	ctx, cancel := context.WithTimeout(ctx, t.Timeout)
	defer cancel()
	if err := t.Security.AwaitProvider(ctx); err != nil {
		return nil, err
	}
	client, err := t.open(ctx, options)
	if err != nil && chooseMechanism(ctx, t.Security, t.Brokers, err) {
		return t.open(ctx, options)
	}
	return client, err
}

// open returns a client that has got a response.
func (t Target) open(ctx context.Context, options []kgo.Opt) (*kgo.Client, error) {
	own := []kgo.Opt{
		kgo.SeedBrokers(t.Brokers...),
		kgo.WithDecompressor(newDecompressor()),
		kgo.Dialer(t.dial),
		kgo.RetryTimeout(t.Timeout),
		kgo.MetadataMinAge(250 * time.Millisecond), // by default a new leader is found only after 5 s
	}
	client, err := kgo.NewClient(slices.Concat(t.Security.Options(), t.Monitor.Options(), own, options)...)
	if err != nil {
		return nil, NewError(Other, "failed", "a name or an option is not valid: %v", err)
	}
	if err := t.ping(ctx, client); err != nil {
		client.Close()
		return nil, err
	}
	return client, nil
}

// PollingLogEnds is an option for a caller that polls the log ends, and has other work to do beside an
// unreachable leader. Without it the client retries that request for the whole timeout.
func PollingLogEnds(timeout time.Duration) kgo.Opt {
	return kgo.RetryTimeoutFn(func(key int16) time.Duration {
		if key == kmsg.OffsetForLeaderEpoch.Int16() {
			return min(timeout/10, time.Second)
		}
		return timeout
	})
}

func (t Target) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := t.Monitor.Dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return t.Security.Secure(ctx, conn, address)
}

// firstSeedPatience is the longest time for which a client waits only for its first broker.
const firstSeedPatience = time.Second

// ping waits for a response from any broker. Client.Ping asks them in turn, so a machine that is
// off or frozen would use up the time-out. After a moment ping therefore asks the others, too.
func (t Target) ping(ctx context.Context, client *kgo.Client) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	inTurn, responded := make(chan error, 1), make(chan int, len(t.Brokers))
	go func() { inTurn <- client.Ping(ctx) }()
	select {
	case err := <-inTurn:
		return err
	case <-time.After(min(firstSeedPatience, t.Timeout/4)):
	}
	for i, seed := range client.SeedBrokers()[1:] {
		go func() {
			request := kmsg.NewPtrMetadataRequest()
			request.Topics = []kmsg.MetadataRequestTopic{} // nil would ask for all
			if _, err := seed.Request(ctx, request); err == nil {
				responded <- i + 1
			}
		}()
	}
	select {
	case err := <-inTurn:
		return err
	case i := <-responded:
		if err := client.UpdateSeedBrokers(t.Brokers[i:]...); err != nil {
			return err
		}
		return client.Ping(ctx) // it also gives the client the list of brokers
	}
}
