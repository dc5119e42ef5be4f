package groupinfo_test

import (
	"context"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/kafkatest"
)

func TestACoordinatorIsDownOnlyIfItRefusesTheMember(t *testing.T) {
	address := kafkatest.Start(t).Addrs()[0]
	working := connect(t, []string{address})
	wait.ForNoError(t, "a coordinator", func() error {
		return groupinfo.PingCoordinator(t.Context(), working, working.Raw, "g").Err
	})
	// failing returns a client whose dials to one address fail. Its seed is another name of the broker.
	const seed = "seed.test:9092"
	failing := func(failed string, cause error) *client.Cluster {
		dial := func(ctx context.Context, network, to string) (net.Conn, error) {
			if to == failed {
				return nil, &net.OpError{Op: "dial", Addr: new(net.TCPAddr), Err: cause}
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		}
		return connect(t, []string{seed}, kgo.Dialer(dial), kgo.RetryBackoffFn(func(int) time.Duration { return time.Millisecond }))
	}
	refused := os.NewSyscallError("connect", syscall.ECONNREFUSED)
	for _, c := range []struct {
		name          string
		admin, member *client.Cluster
		fails, isDown bool
	}{
		{"both are refused", failing(address, refused), failing(address, refused), true, true},
		{"only new connections are refused", failing(address, refused), working, false, false},
		{"the search for the coordinator is refused", failing(seed, refused), working, true, false},
		{"the name server fails", failing(address, &net.DNSError{Err: "server misbehaving"}), working, true, false},
		{"the link is slow", failing(address, os.ErrDeadlineExceeded), working, true, false},
		{"the connection is closed", failing(address, io.EOF), working, true, false},
	} {
		ping := groupinfo.PingCoordinator(t.Context(), c.admin, c.member.Raw, "g")
		if (ping.Err != nil) != c.fails || ping.IsDown != c.isDown {
			t.Errorf("%s: got %+v", c.name, ping)
		}
	}
}

func TestAMissingCoordinatorIsDown(t *testing.T) {
	cluster := kafkatest.Start(t)
	cluster.Fail(kafkatest.FindCoordinator, "COORDINATOR_NOT_AVAILABLE")
	cl := connect(t, cluster.Addrs(), kgo.RequestRetries(0))
	if ping := groupinfo.PingCoordinator(t.Context(), cl, cl.Raw, "g"); !ping.IsDown {
		t.Errorf("got %+v", ping)
	}
}
