package peer

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/testing/wait"
)

// boundPort returns a socket with a port of its own, which refuses connections.
func boundPort(t *testing.T) (fd int, address string) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Close(fd) })
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	name, _ := syscall.Getsockname(fd)
	return fd, fmt.Sprint("127.0.0.1:", name.(*syscall.SockaddrInet4).Port)
}

// offered gives r an offer, and returns the end of the offering node.
func offered(t *testing.T, r *Reverse) net.Conn {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	far, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = far.Close() })
	near, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	r.Hold(near)
	return far
}

func TestAnOfferReplacesAPortThatDropsPackets(t *testing.T) {
	fd, address := boundPort(t)
	if err := syscall.Listen(fd, 0); err != nil {
		t.Fatal(err)
	}
	// The kernel drops further attempts to connect when the queue of a listener is full.
	wait.For(t, "a full queue", func() bool {
		conn, err := net.DialTimeout("tcp", address, 50*time.Millisecond)
		if err == nil {
			t.Cleanup(func() { _ = conn.Close() })
		}
		return err != nil
	})
	blocked := 0
	d := Dialer{Reverse: NewReverse(func(bool) { blocked++ })}
	for range 2 {
		far := offered(t, d.Reverse)
		go func() {
			if socket, err := NewReverse(nil).Offer(far); err == nil {
				_, _ = socket.Write([]byte("hello"))
			}
			_ = far.Close()
		}()
		conn, err := d.Dial(t.Context(), address, wait.Limit, giveUpEarly)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(conn); string(got) != "hello" {
			t.Errorf("read %q, %v", got, err)
		}
		_ = conn.Close()
	}
	if blocked != 1 {
		t.Errorf("the blocked port was reported %d times", blocked)
	}
}

// A refusal makes the controller fence a broker at once.
func TestTheOfferOfAnEndedProcessHidesNoRefusal(t *testing.T) {
	_, address := boundPort(t)
	d := Dialer{Reverse: NewReverse(func(bool) { t.Error("the port counts as blocked") })}
	_ = offered(t, d.Reverse).Close()
	if _, err := d.Dial(t.Context(), address, wait.Limit, nil); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("got %v", err)
	}
}

type countingConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countingConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

func TestRarePingsKeepOffersAndFindABlockedAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pings, blocked, ended atomic.Int64
		onBlocked := func(bool) { blocked.Add(1) }
		nodes := []*Reverse{NewReverse(onBlocked), NewReverse(onBlocked)}
		var last net.Conn
		for i, r := range nodes {
			near, far := net.Pipe()
			last = far
			r.Hold(countingConn{near, &pings})
			go r.Watch(t.Context(), func() int { return 30 })
			go func() {
				_, _ = nodes[1-i].Offer(far)
				ended.Add(1)
			}()
			time.Sleep(pingEvery / 3)
		}
		time.Sleep(100 * time.Second)
		if pings.Load() > 22 || blocked.Load() > 0 || ended.Load() > 0 {
			t.Errorf("%d pings, %d blocked addresses, %d ended offers", pings.Load(), blocked.Load(), ended.Load())
		}
		_ = last.Close()
		time.Sleep((maxPingPause + missedPings) * pingEvery)
		if blocked.Load() != 1 {
			t.Errorf("%d blocked addresses after the loss of one direction", blocked.Load())
		}
	})
}
