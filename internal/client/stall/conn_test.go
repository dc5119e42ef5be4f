package stall

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	testwait "github.com/millrace/millrace/internal/testing/wait"
)

var nameServerDelay atomic.Int64

// The resolver is replaced only once, because an abandoned dial outlives its test and may still read it.
func init() {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		time.AfterFunc(time.Duration(nameServerDelay.Load()), func() { respondToQuery(server) })
		return client, nil
	}}
}

// useSlowNameServer resolves each name to 127.0.0.1 after a delay.
func useSlowNameServer(t *testing.T, delay time.Duration) {
	nameServerDelay.Store(int64(delay))
	t.Cleanup(func() { nameServerDelay.Store(0) })
}

// respondToQuery responds to one DNS query in the framing of TCP.
func respondToQuery(conn net.Conn) {
	defer conn.Close()
	var size uint16
	_ = binary.Read(conn, binary.BigEndian, &size) // the next check fails, too
	message := make([]byte, size)
	if _, err := io.ReadFull(conn, message); err != nil || size == 0 {
		return
	}
	end := 12
	for message[end] != 0 {
		end += 1 + int(message[end])
	}
	message = message[:end+5] // the header and the question
	copy(message[2:], []byte{0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0})
	if isIPv4 := message[end+2] == 1; isIPv4 {
		message[7] = 1
		message = append(message, 0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 127, 0, 0, 1)
	}
	_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(message))), message...)) // the dial fails, too
}

func TestASlowLookupIsNoSilenceOfTheBroker(t *testing.T) {
	const lookup = time.Second
	useSlowNameServer(t, lookup)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	named := kgo.BrokerMetadata{Host: "slow.test.", Port: int32(listener.Addr().(*net.TCPAddr).Port)}
	m := NewMonitor(time.Minute, true)
	m.silence = lookup / 4
	m.noteLookup("127.0.0.1:0", time.Microsecond)
	m.OnBrokerConnect(kgo.BrokerMetadata{Host: "127.0.0.1"}, time.Millisecond, nil, nil)
	dial := func() (net.Conn, error) { return m.Dial(t.Context(), "tcp", joinAddress(named.Host, named.Port)) }
	first, err := dial()
	for attempts := 1; errors.Is(err, os.ErrDeadlineExceeded) && attempts < 20; attempts++ { // they share the first lookup
		first, err = dial()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	began := time.Now()
	conn, err := dial()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	took := time.Since(began)
	m.OnBrokerConnect(named, took, conn, nil)
	if m.slowestConnect > max(took-lookup, time.Millisecond) {
		t.Errorf("the lookup delays the failover: the connection has taken %s of %s", m.slowestConnect, took)
	}
}

// The client cancels the context of a dial as soon as Dial has returned.
func TestASlowLookupOutlastsItsDial(t *testing.T) {
	useSlowNameServer(t, time.Second)
	m := NewMonitor(time.Minute, true)
	m.silence = 100 * time.Millisecond
	m.noteLookup("127.0.0.1:0", time.Microsecond)
	m.OnBrokerConnect(kgo.BrokerMetadata{Host: "127.0.0.1"}, time.Millisecond, nil, nil)
	ctx, cancel := context.WithCancel(t.Context())
	_, _ = m.Dial(ctx, "tcp", "abandoned.test.:0") // it gives up, or fails at port 0
	cancel()
	testwait.For(t, "the end of the lookup", func() bool {
		m.mu.Lock()
		defer m.mu.Unlock()
		return m.slowestLookup > 0
	})
}

func TestALookupEndsWhenItsDialIsCancelled(t *testing.T) {
	useSlowNameServer(t, time.Hour)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := NewMonitor(time.Hour, true).Dial(ctx, "tcp", "broker.test.:9092"); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

func TestALookupEndsWithTheTimeout(t *testing.T) {
	useSlowNameServer(t, time.Hour)
	_, err := NewMonitor(100*time.Millisecond, true).Dial(t.Context(), "tcp", "broker.test.:9092")
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error(err)
	}
}

func TestANameThatHangsLeavesTimeForOtherBrokers(t *testing.T) {
	useSlowNameServer(t, time.Hour)
	for _, connected := range []string{"other.test", "127.0.0.1"} {
		m := NewMonitor(time.Hour, true)
		m.silence = 100 * time.Millisecond
		m.noteLookup(joinAddress(connected, 9092), time.Millisecond)
		m.OnBrokerConnect(kgo.BrokerMetadata{Host: connected, Port: 9092}, 2*time.Millisecond, nil, nil)
		_, err := m.Dial(t.Context(), "tcp", "broker.test.:9092")
		if _, isFromResolver := errors.AsType[*net.DNSError](err); isFromResolver || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("after a connection to %s: %v", connected, err)
		}
	}
}
