package client_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/kafkatest"
)

// franz-go asks for metadata at most every 5 s by default, so a command would continue that late after a restart.
func TestAClientLooksForANewLeaderSoon(t *testing.T) {
	kc, err := client.Target{Brokers: kafkatest.Start(t).Addrs(), Timeout: time.Minute, Security: new(client.Security)}.Connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer kc.Close()
	if age := kc.OptValue(kgo.MetadataMinAge).(time.Duration); age > 250*time.Millisecond {
		t.Errorf("the client keeps its metadata for %v", age)
	}
}

func TestAFrozenSeedDelaysNoLaterRequest(t *testing.T) {
	frozen, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Close()
	seeds := []string{kafkatest.Start(t, kafkatest.Brokers(2)).Addrs()[0], frozen.Addr().String()}
	kc, err := client.Target{Brokers: seeds, Timeout: time.Hour, Security: new(client.Security)}.Connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer kc.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for range 8 { // the client sends every third request to the next seed
		if _, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, kc); err != nil {
			t.Fatal(err)
		}
	}
}

// startDeadProxy returns the address of a proxy whose broker has stopped.
func startDeadProxy(t *testing.T, resets bool) string {
	proxy, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { proxy.Close() })
	go func() {
		for {
			conn, err := proxy.AcceptTCP()
			if err != nil {
				return
			}
			if resets {
				_, _ = conn.Read(make([]byte, 1)) // Close sends a reset, because the rest is unread
			} else {
				_ = conn.CloseWrite()
				_, _ = io.Copy(io.Discard, conn)
			}
			conn.Close()
		}
	}()
	return proxy.Addr().String()
}

func TestAProxyWithoutItsBrokerFailsNoLaterRequest(t *testing.T) {
	up := kafkatest.Start(t).Addrs()[0]
	closing, resetting := startDeadProxy(t, false), startDeadProxy(t, true)
	for _, seeds := range [][]string{{up, closing}, {closing, up}, {up, resetting}, {resetting, up}} {
		kc, err := client.Target{Brokers: seeds, Timeout: time.Minute, Security: new(client.Security)}.Connect(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer kc.Close()
		cl := &client.Cluster{Client: kadm.NewClient(kc), Raw: kc, Timeout: time.Minute}
		for range 4 {
			if _, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), kc); err != nil {
				t.Errorf("metadata with the seeds %v: %v", seeds, err)
			}
		}
		for i := range 4 {
			if _, err := groupinfo.Committed(t.Context(), cl, fmt.Sprint("group-", i)); err != nil {
				t.Errorf("offsets with the seeds %v: %v", seeds, err)
			}
		}
	}
}

func TestOnlyARequestToASeedIsRepeatedAfterAFailedDial(t *testing.T) {
	for broker, want := range map[int32]int{-1: 2, 3: 1} {
		failed := kadm.ShardError{Broker: kgo.BrokerMetadata{NodeID: broker}, Err: &net.OpError{Op: "dial", Err: &net.DNSError{IsNotFound: true}}}
		attempts := 0
		_, err := client.RetryUntilReady(t.Context(), &client.Cluster{Timeout: time.Minute}, func(ctx context.Context) (bool, error) {
			attempts++
			return false, &kadm.ShardErrors{Errs: []kadm.ShardError{failed}}
		})
		if err == nil || attempts != want {
			t.Errorf("broker %d: %d attempts, error %v", broker, attempts, err)
		}
	}
}

// The name of a stopped container no longer resolves, and the client library does not retry such a dial.
func TestASeedWithAnUnknownNameFailsNoLaterRequest(t *testing.T) {
	const gone = "gone.test:9092"
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if address == gone {
			return nil, &net.OpError{Op: "dial", Err: &net.DNSError{IsNotFound: true}}
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	target := client.Target{Brokers: []string{gone, kafkatest.Start(t).Addrs()[0]}, Timeout: time.Minute, Security: new(client.Security)}
	kc, err := target.Connect(t.Context(), kgo.Dialer(dial))
	if err != nil {
		t.Fatal(err)
	}
	defer kc.Close()
	askEightCoordinators(t, kc, target.Brokers)
}

func askEightCoordinators(t *testing.T, kc *kgo.Client, seeds []string) {
	t.Helper()
	cl := &client.Cluster{Client: kadm.NewClient(kc), Raw: kc, Timeout: time.Minute}
	for i := range 8 {
		if _, err := groupinfo.Committed(t.Context(), cl, fmt.Sprint("group-", i)); err != nil {
			t.Errorf("with the seeds %v: %v", seeds, err)
		}
	}
}

// The client library sends every second lookup of a coordinator to the next seed.
func TestASeedThatIsDownFailsNoLaterRequest(t *testing.T) {
	up := kafkatest.Start(t).Addrs()[0]
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	down := listener.Addr().String()
	listener.Close()
	for _, seeds := range [][]string{{up, down}, {down, up}} {
		kc, err := client.Target{Brokers: seeds, Timeout: time.Minute, Security: new(client.Security)}.Connect(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer kc.Close()
		askEightCoordinators(t, kc, seeds)
	}
}
