package client_test

import (
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/stall"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/testing/wait"
)

// listenWithoutAccepting returns an address at which nobody responds. With drops, no dial succeeds either.
func listenWithoutAccepting(t *testing.T, drops bool) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	if !drops {
		return l.Addr().String()
	}
	raw, err := l.(*net.TCPListener).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	_ = raw.Control(func(fd uintptr) { _ = syscall.Listen(int(fd), 0) })
	wait.For(t, "a full queue", func() bool { // the kernel then drops further attempts
		conn, err := net.DialTimeout("tcp", l.Addr().String(), 200*time.Millisecond)
		if err == nil {
			t.Cleanup(func() { _ = conn.Close() })
		}
		return err != nil
	})
	return l.Addr().String()
}

func TestOnlyATimeoutDuringADialNamesTheAddress(t *testing.T) {
	for drops, want := range map[bool]client.Kind{true: client.Unreachable, false: client.Timeout} {
		address, monitor := listenWithoutAccepting(t, drops), stall.NewMonitor(time.Minute, false)
		kc, err := kgo.NewClient(append(monitor.Options(), kgo.SeedBrokers(address), kgo.Dialer(monitor.Dial))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(kc.Close)
		cluster := &client.Cluster{Client: kadm.NewClient(kc), Raw: kc, Timeout: 2 * time.Second}
		_, err = cluster.Observer().Ask(t.Context(), observe.Query{})
		if got := client.Classify(err); got.Kind != want || strings.Contains(got.Message, address) != drops {
			t.Errorf("dropped packets: %v; error: %v", drops, got)
		}
	}
}
