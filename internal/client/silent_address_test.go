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

// listen returns a listener that never accepts a connection by itself, like that of a frozen broker.
func listen(t *testing.T) *net.TCPListener {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// dropPackets fills the queue of a listener. The kernel then drops further attempts to connect.
func dropPackets(t *testing.T, l *net.TCPListener) {
	raw, err := l.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	_ = raw.Control(func(fd uintptr) { _ = syscall.Listen(int(fd), 0) })
	wait.For(t, "a full queue", func() bool {
		conn, err := net.DialTimeout("tcp", l.Addr().String(), 200*time.Millisecond)
		if err == nil {
			t.Cleanup(func() { _ = conn.Close() })
		}
		return err != nil
	})
}

// beginResponse sends the first byte of a response on the first connection, and then stalls.
func beginResponse(t *testing.T, l *net.TCPListener) {
	go func() {
		if conn, err := l.Accept(); err == nil {
			defer conn.Close()
			_, _ = conn.Write([]byte{0})
			<-t.Context().Done()
		}
	}()
}

func TestATimeoutNamesTheAddressIfNothingHasComeFromIt(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*testing.T, *net.TCPListener)
		want    client.Kind
	}{
		"dropped packets": {dropPackets, client.Unreachable},
		"frozen broker":   {func(*testing.T, *net.TCPListener) {}, client.Unreachable},
		"slow broker":     {beginResponse, client.Timeout},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l, monitor := listen(t), stall.NewMonitor(time.Minute, false)
			c.prepare(t, l)
			kc, err := kgo.NewClient(append(monitor.Options(), kgo.SeedBrokers(l.Addr().String()), kgo.Dialer(monitor.Dial))...)
			if err != nil {
				t.Fatal(err)
			}
			defer kc.Close()
			cluster := &client.Cluster{Client: kadm.NewClient(kc), Raw: kc, Timeout: 2 * time.Second}
			_, err = cluster.Observer().Ask(t.Context(), observe.Query{})
			if got := client.Classify(err); got.Kind != c.want || strings.Contains(got.Message, l.Addr().String()) != (c.want == client.Unreachable) {
				t.Errorf("error: %v", got)
			}
		})
	}
}
